//! Follows the pods of a workload: says when a version answers or why it does not, and passes local connections on to it.
use crate::{
    commands::port_forward::{ForwardTarget, carry},
    time_limit::within,
};
use anyhow::{Context, Result};
use sampan_api::rpc;
use sampan_manifests::doc::{Doc, list, text};
use sampan_output::terminal;
use sampan_printers::columns::pod_is_ready;
use sampan_session::{Session, WatchEvent, failure};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::{net::TcpListener, sync::watch};

/// The label of all that `dev` makes. Its value is the id of the run.
pub const LABEL: &str = "sampan.dev/dev";

/// The port of a component whose container names none.
const DEFAULT_PORT: u16 = 8080;

/// The time for which a connection waits for a ready pod, and the end of the command for the end of all pods.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The reasons of a container that waits for nothing unusual.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

pub struct Version {
    pub image: String,
    /// When its compiler ended.
    pub built: Instant,
}

#[derive(Default)]
struct State {
    pods: BTreeMap<String, Doc>,
    expected: Option<Version>,
    /// The pod that was last said to answer.
    announced: String,
    /// The problems that were printed since the last version.
    reported: BTreeSet<String>,
}

pub struct Pods {
    pub run: String,
    session: Session,
    address: SocketAddr,
    state: RefCell<State>,
    has_none: Cell<bool>,
    /// The pod that gets connections, and its port.
    serving: watch::Sender<Option<(String, u16)>>,
}

impl Pods {
    pub fn new(id: &str, session: &Session, address: SocketAddr) -> Self {
        Pods {
            run: format!("run-{id}"),
            session: session.clone(),
            address,
            state: RefCell::default(),
            has_none: Cell::new(true),
            serving: watch::Sender::new(None),
        }
    }

    pub fn selector(&self) -> String {
        format!("{LABEL}={}", self.run)
    }

    fn selection(&self) -> rpc::Selection {
        rpc::Selection::within("pods", &self.session.namespace).with_labels(self.selector())
    }

    pub fn expect(&self, version: Version) {
        let mut state = self.state.borrow_mut();
        state.expected = Some(version);
        state.reported.clear();
        self.review(&mut state);
    }

    pub fn contains(&self, name: &str) -> bool {
        self.state.borrow().pods.contains_key(name)
    }

    pub fn expected_image(&self) -> String {
        let state = self.state.borrow();
        state
            .expected
            .as_ref()
            .map(|version| version.image.clone())
            .unwrap_or_default()
    }

    pub async fn watch(&self) -> Result<()> {
        let mut watcher = self.session.watch(self.selection(), 0);
        loop {
            let event = watcher.next().await?;
            let mut state = self.state.borrow_mut();
            match event {
                WatchEvent::Added(pod) | WatchEvent::Modified(pod) => {
                    drop(state.pods.insert(pod.name().to_owned(), pod))
                }
                WatchEvent::Deleted(pod) => drop(state.pods.remove(pod.name())),
                WatchEvent::Restarted => state.pods.clear(),
                WatchEvent::Synced(_) => {}
            }
            self.review(&mut state);
        }
    }

    /// Chooses the pod that gets connections, and prints what is new.
    fn review(&self, state: &mut State) {
        let Some(expected) = &state.expected else { return };
        self.has_none.set(state.pods.is_empty());
        let repository = expected.image.split_inclusive(':').next().unwrap_or_default();
        let live = || {
            state
                .pods
                .values()
                .filter(|pod| pod.at("/metadata/deletionTimestamp").is_null())
        };
        let ready = live().filter(|pod| pod_is_ready(&pod.value)).filter_map(|pod| {
            let mut containers = list(&pod.value, "/spec/containers").iter();
            Some((
                pod,
                containers.find(|container| text(container, "/image").starts_with(repository))?,
            ))
        });
        let is_expected = |container| text(container, "/image") == expected.image;
        let chosen = ready.max_by_key(|(pod, container)| {
            (
                is_expected(container),
                pod.text("/metadata/creationTimestamp"),
                pod.name() == state.announced,
            )
        });
        self.serving.send_replace(chosen.map(|(pod, container)| {
            let port = container
                .pointer("/ports/0/containerPort")
                .and_then(|port| u16::try_from(port.as_u64()?).ok());
            (pod.name().to_owned(), port.unwrap_or(DEFAULT_PORT))
        }));
        for problem in live()
            .filter_map(problem)
            .filter(|problem| state.reported.insert(problem.clone()))
        {
            terminal::warn(&problem);
        }
        if let Some((pod, _)) =
            chosen.filter(|(pod, container)| is_expected(container) && pod.name() != state.announced)
        {
            let (name, after) = (repository.trim_end_matches(':'), expected.built.elapsed().as_secs_f64());
            println!(
                "{name} answers at http://{}, {after:.2} s after its build",
                self.address
            );
            pod.name().clone_into(&mut state.announced);
        }
    }

    pub async fn forward(&self, listener: &TcpListener) -> Result<()> {
        loop {
            let (stream, _) = listener.accept().await.context("cannot accept a connection")?;
            let (mut serving, session) = (self.serving.subscribe(), self.session.clone());
            sampan_tasks::spawn(async move {
                let found = within(TIMEOUT, serving.wait_for(Option::is_some)).await;
                let Some((pod, port)) = found.ok().and_then(Result::ok).and_then(|found| found.clone()) else {
                    return;
                };
                let namespace = session.namespace.clone();
                if let Err(error) = carry(
                    stream,
                    port,
                    &ForwardTarget {
                        session,
                        namespace,
                        pod,
                    },
                )
                .await
                {
                    terminal::warn(&format!("a connection has failed: {}", failure::words(&error)));
                }
            });
        }
    }

    /// Waits until the run has a pod.
    pub async fn until_some(&self) {
        // Each change of a pod sends a value.
        let _ = self.serving.subscribe().wait_for(|_| !self.has_none.get()).await;
    }

    /// Waits until the run has no pods.
    pub async fn until_none(&self) -> Result<()> {
        let listed = self.session.list(&self.selection()).await?;
        let mut left = BTreeSet::from_iter(listed.objects.iter().map(|pod| pod.name().to_owned()));
        let mut watcher = self.session.watch(self.selection(), listed.revision);
        let waiting = async {
            while !left.is_empty() {
                if let WatchEvent::Deleted(pod) = watcher.next().await? {
                    left.remove(pod.name());
                }
            }
            Ok(())
        };
        within(TIMEOUT, waiting).await.context("some pods do not end")?
    }
}

/// Returns the words for why a pod does not run.
fn problem(pod: &Doc) -> Option<String> {
    let scheduled = pod.condition("PodScheduled");
    let statuses = ["/status/initContainerStatuses", "/status/containerStatuses"].map(|field| list(&pod.value, field));
    let mut waits = statuses.into_iter().flatten().map(|status| &status["state"]["waiting"]);
    let cause = waits.find(|waiting| waiting.is_object() && !STARTING.contains(&text(waiting, "/reason")));
    let cause = cause.or((scheduled["status"] == "False").then_some(scheduled))?;
    Some(format!(
        "the pod {} waits: {}: {}",
        pod.name(),
        text(cause, "/reason"),
        text(cause, "/message")
    ))
}
