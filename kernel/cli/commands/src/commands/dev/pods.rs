//! Follows the pods of a workload: says when a version answers or why it does not, and passes local connections on to it.
use crate::{
    commands::port_forward::{ForwardTarget, carry},
    time_limit::within,
};
use anyhow::{Context, Result};
use sampan_api::{
    rpc,
    views::{Container, ObjectMeta, Pod},
};
use sampan_manifests::doc::Doc;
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

/// The label of all objects that `sampan dev` makes. Its value is the id of the run.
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

        let pods = state.pods.values().map(|pod| Pod::new(&pod.value));
        let live = pods.filter(|pod| !pod.metadata().has(ObjectMeta::DELETION_TIMESTAMP));
        let repository = expected.image.split_inclusive(':').next().unwrap_or_default();
        let ready = live.clone().filter(|pod| pod_is_ready(pod.json())).filter_map(|pod| {
            let mut containers = pod.spec().containers().iter();
            let own = containers.find(|container| container.image().starts_with(repository))?;
            Some((pod.metadata(), own))
        });

        let is_expected = |container: &Container<'_>| container.image() == expected.image;
        let chosen = ready.max_by_key(|(pod, container)| {
            (
                is_expected(container),
                pod.creation_timestamp(),
                pod.name() == state.announced,
            )
        });
        self.serving.send_replace(chosen.map(|(pod, container)| {
            let port = container.ports().first();
            let port = port.and_then(|port| u16::try_from(port.container_port()).ok());
            (pod.name().to_owned(), port.unwrap_or(DEFAULT_PORT))
        }));

        for problem in live
            .filter_map(problem)
            .filter(|problem| state.reported.insert(problem.clone()))
        {
            terminal::warn(&problem);
        }

        if let Some((pod, _)) =
            chosen.filter(|(pod, container)| is_expected(container) && pod.name() != state.announced)
        {
            let name = repository.trim_end_matches(':');
            let after = expected.built.elapsed().as_secs_f64();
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
            let mut serving = self.serving.subscribe();
            let session = self.session.clone();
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
        let pods = Vec::from_iter(listed.objects.iter().map(Doc::key));
        let waited = sampan_health::wait(&pods, TIMEOUT, &self.session, waiting).await;
        waited.map_err(|late| late.error("some pods do not end"))?
    }
}

/// Returns the words for why a pod does not run.
fn problem(pod: Pod<'_>) -> Option<String> {
    let status = pod.status();
    let words = |reason, message| format!("the pod {} waits: {reason}: {message}", pod.metadata().name());

    let containers = status
        .init_container_statuses()
        .iter()
        .chain(status.container_statuses());
    let mut waits = containers.map(|container| container.state().waiting());
    if let Some(waiting) = waits.find(|waiting| waiting.is_set() && !STARTING.contains(&waiting.reason())) {
        return Some(words(waiting.reason(), waiting.message()));
    }

    let scheduled = status.conditions().iter().find(|one| one.type_() == "PodScheduled")?;
    (scheduled.status() == "False").then(|| words(scheduled.reason(), scheduled.message()))
}
