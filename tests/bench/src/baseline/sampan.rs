//! Runs Sampan's servers as processes without nodes, with a client for them.
use super::{Client, Store, TIMEOUT, ports, until};
use crate::process::Process;
use anyhow::{Result, bail, ensure};
use sampan_api::rpc::{self, objects_client::ObjectsClient};
use sampan_session::{
    PAGE, Session, Writer,
    contexts::{Access, Contexts},
    credentials,
};
use sampan_tls::Tcp;
use std::{path::PathBuf, process::Command, sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tonic::transport::Channel;

/// A group of Sampan servers.
pub struct Sampan {
    pub home: tempfile::TempDir,
    binary: PathBuf,
    addresses: Vec<String>,
    processes: Vec<Process>,
    access: Access,
}

impl Sampan {
    fn command(&self, member: usize) -> Command {
        let home = self.home.path().join(format!("s{member}"));
        let mut command = Command::new(&self.binary);
        command.env("HOME", &home).env("SAMPAN_CONFIG", home.join("config"));
        command
    }

    fn server(&self, member: usize, verb: &[&str]) -> Result<Process> {
        let home = self.home.path().join(format!("s{member}"));
        std::fs::create_dir_all(&home)?;
        let mut command = self.command(member);
        command
            .args(verb)
            .args([
                "--no-agent",
                "--name",
                &format!("s{member}"),
                "--listen",
                &self.addresses[member],
                // Nodes have no agents here, and must not count as lost.
                "--node-monitor-grace-period",
                "86400",
            ])
            .arg("--data-dir")
            .arg(home.join("data"));
        Process::start(&mut command, &home.join("output.log"))
    }

    /// Runs a `sampan` command and returns its output.
    pub fn run(&self, args: &[&str]) -> Result<String> {
        let output = self.command(0).args(args).output()?;
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "sampan {args:?}: {errors}");
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Waits until the servers are idle: after their first start child processes compile the built-in plugins.
    pub async fn rests(&self) -> Result<()> {
        const POLL_INTERVAL: Duration = Duration::from_millis(200);
        let cpu = || self.processes.iter().map(Process::cpu).sum::<Result<f64>>();
        let alone = || {
            self.processes
                .iter()
                .all(|process| process.is_childless().unwrap_or(false))
        };
        let rests = || async {
            let before = cpu().unwrap_or_default();
            let compiles = !alone();
            tokio::time::sleep(POLL_INTERVAL).await;
            !compiles && alone() && cpu().is_ok_and(|after| after - before < POLL_INTERVAL.as_secs_f64() / 20.0)
        };
        until("the servers are idle", rests).await?;
        Ok(())
    }

    async fn status(&self, member: usize) -> Result<rpc::StatusResponse> {
        let session = self.session(member)?;
        let answer = session.cluster().status(rpc::StatusRequest { here: true }).await?;
        Ok(answer.into_inner())
    }

    /// Returns the processor time and the memory of the first member.
    pub fn usage(&self) -> Result<(f64, f64)> {
        self.processes[0].usage()
    }

    /// Starts a cluster of one again with a value of `--kube-api`, and returns its anonymous memory once it is idle.
    pub async fn idle_memory(&mut self, kube_api: &str) -> Result<f64> {
        self.processes[0].stop()?;
        self.processes[0] = self.server(0, &["up", "--kube-api", kube_api])?;
        until("the server has started", || async { self.status(0).await.is_ok() }).await?;
        self.rests().await?;
        self.processes[0].anonymous_memory()
    }

    /// Returns an HTTP/2 connection to the Kubernetes API of the first member.
    pub async fn kube_api(&self) -> Result<Channel> {
        let served = self
            .session(0)?
            .objects()
            .discover(rpc::DiscoverRequest::default())
            .await?;
        let dialer = credentials(&self.access)?.dialer(Tcp(served.into_inner().kube_api), "localhost")?;
        Ok(super::rest_endpoint().connect_with_connector_lazy(dialer))
    }

    /// Opens a session with a member, as `sampan` commands do.
    pub fn session(&self, member: usize) -> Result<Session> {
        let access = Access {
            server: format!("https://{}", self.addresses[member]),
            ..self.access.clone()
        };
        Session::open(&access, TIMEOUT)
    }
}

impl Store for Sampan {
    type Client = Connection;
    const NAME: &'static str = "sampan";
    const MAX_BATCH: usize = 500;

    async fn start(members: usize) -> Result<Self> {
        let mut store = Sampan {
            home: tempfile::tempdir()?,
            binary: crate::testbed::binary()?,
            addresses: ports(members)?.iter().map(|port| format!("127.0.0.1:{port}")).collect(),
            processes: Vec::new(),
            access: Access::default(),
        };
        let first = store.server(0, &["up"])?;
        store.processes.push(first);
        let config = store.home.path().join("s0/config");
        until("the first server has started", || async { config.exists() }).await?;
        store.access = Contexts::load(&config)?.access(None)?;
        for member in 1..members {
            let token = store.run(&["token", "create", "--role", "server"])?;
            let join = ["join", &store.addresses[0], "--token", &token, "--role", "server"];
            let process = store.server(member, &join)?;
            store.processes.push(process);
        }
        let all_vote = || async {
            let status = store.status(0).await.map(|status| status.members).unwrap_or_default();
            status.len() == members && status.iter().all(|member| member.role != "learner")
        };
        until("all servers are voters", all_vote).await?;
        store.rests().await?;
        Ok(store)
    }

    fn client(&self, member: usize) -> Result<Connection> {
        let session = self.session(member)?;
        Ok(Connection {
            writer: session.writer(),
            session: Arc::new(session),
        })
    }

    async fn leader(&self) -> Result<usize> {
        for member in 0..self.addresses.len() {
            let Ok(status) = self.status(member).await else {
                continue;
            };
            let leader = status.members.iter().find(|member| member.role == "leader");
            let number = leader.and_then(|leader| leader.name.strip_prefix('s')?.parse().ok());
            if let Some(leader) = number {
                return Ok(leader);
            }
        }
        bail!("there is no leader")
    }

    fn process(&mut self, member: usize) -> &mut Process {
        &mut self.processes[member]
    }

    fn again(&mut self, member: usize) -> Result<()> {
        self.processes[member] = self.server(member, &["up"])?;
        Ok(())
    }
}

fn create(name: &str, value: &str) -> rpc::Write {
    let json = format!(
        r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{name}","namespace":"default"}},"data":{{"value":"{value}"}}}}"#
    );
    rpc::Write {
        key: Some(key(name)),
        expect: 0,
        operation: Some(rpc::write::Operation::Create(json.into())),
    }
}

fn key(name: &str) -> rpc::Key {
    rpc::Key {
        resource: "configmaps".to_owned(),
        namespace: "default".to_owned(),
        name: name.to_owned(),
    }
}

fn all() -> rpc::Selection {
    rpc::Selection {
        resource: "configmaps".to_owned(),
        namespace: "default".to_owned(),
        field_selector: "metadata.name!=kube-root-ca.crt".to_owned(),
        ..rpc::Selection::default()
    }
}

fn plan(writes: Vec<rpc::Write>) -> rpc::Plan {
    rpc::Plan { writes }
}

/// A client. Clones share a connection, and concurrent writes are sent in one request.
#[derive(Clone)]
pub struct Connection {
    session: Arc<Session>,
    writer: Writer,
}

impl Connection {
    fn objects(&self) -> ObjectsClient<sampan_session::Connection> {
        self.session.objects()
    }
}

impl Client for Connection {
    async fn put(&self, name: &str, value: &str) -> Result<()> {
        self.writer.commit(plan(vec![create(name, value)])).await?;
        Ok(())
    }

    async fn put_alone(&self, name: &str, value: &str) -> Result<()> {
        let request = rpc::CommitRequest {
            plans: vec![plan(vec![create(name, value)])],
            ..rpc::CommitRequest::default()
        };
        let mut results = self.objects().commit(request).await?.into_inner().results;
        match results.pop().and_then(|result| result.result) {
            Some(rpc::plan_result::Result::Committed(_)) => Ok(()),
            other => bail!("the put of {name} has failed: {other:?}"),
        }
    }

    async fn fill(&self, names: Vec<String>, value: &str) -> Result<()> {
        let writes = plan(names.iter().map(|name| create(name, value)).collect());
        self.writer.commit(writes).await?;
        Ok(())
    }

    async fn get(&self, name: &str) -> Result<()> {
        let request = rpc::GetRequest {
            key: Some(key(name)),
            stale: false,
            ..rpc::GetRequest::default()
        };
        self.objects().get(request).await?;
        Ok(())
    }

    async fn list(&self) -> Result<usize> {
        // In pages, as `sampan get` lists objects.
        let request = rpc::ListRequest {
            selection: Some(all()),
            limit: PAGE,
            ..rpc::ListRequest::default()
        };
        let (mut pages, mut count) = (self.session.pages(request).await?, 0);
        while let Some(page) = pages.next().await? {
            count += page.objects.len();
        }
        Ok(count)
    }

    async fn watch(&self, seen: mpsc::UnboundedSender<String>) -> Result<()> {
        let list = rpc::ListRequest {
            selection: Some(all()),
            limit: 1,
            ..rpc::ListRequest::default()
        };
        let revision = self.objects().list(list).await?.into_inner().revision;
        let request = rpc::WatchRequest {
            selection: Some(all()),
            revision,
            ..Default::default()
        };
        let mut events = self.objects().watch(request).await?.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(event)) = events.message().await {
                let Some(key) = event.object.and_then(|object| object.key) else {
                    continue;
                };
                if seen.send(key.name).is_err() {
                    return;
                }
            }
        });
        Ok(())
    }
}
