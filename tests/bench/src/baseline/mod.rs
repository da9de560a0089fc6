//! A common interface to `sampan` and Debian's etcd, which run as processes. Sampan's clients use mutual TLS, as its
//! users do; etcd's use none, which favours etcd.
pub mod etcd;
pub mod kubernetes;
pub mod sampan;

use crate::footprint::{cpu_ticks, sum_of, with_data_plane};
use anyhow::{Context, Result, ensure};
use std::{
    collections::BTreeMap,
    fs,
    future::Future,
    net::TcpListener,
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

/// Limit of everything that a benchmark waits for.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Size of the stored values in bytes.
pub const VALUE: usize = 1000;

/// A client of a store. Clones share a connection.
pub trait Client: Clone + Send + Sync + 'static {
    /// Creates an object.
    fn put(&self, name: &str, value: &str) -> impl Future<Output = Result<()>> + Send;

    /// Creates an object in a call of its own, also where [`Client::put`] joins concurrent ones.
    fn put_alone(&self, name: &str, value: &str) -> impl Future<Output = Result<()>> + Send {
        self.put(name, value)
    }

    /// Creates several objects in one request.
    fn fill(&self, names: Vec<String>, value: &str) -> impl Future<Output = Result<()>> + Send;

    /// Reads an object linearizably.
    fn get(&self, name: &str) -> impl Future<Output = Result<()>> + Send;

    /// Lists all objects and returns their number.
    fn list(&self) -> impl Future<Output = Result<usize>> + Send;

    /// Watches all objects, and sends the name of each changed one. Returns when the watch is established.
    fn watch(&self, seen: mpsc::UnboundedSender<String>) -> impl Future<Output = Result<()>> + Send;
}

/// A running store with one or more members.
pub trait Store: Sized + Send {
    type Client: Client;
    const NAME: &'static str;

    /// Maximum number of objects in one request.
    const MAX_BATCH: usize;

    fn start(members: usize) -> impl Future<Output = Result<Self>> + Send;

    /// Opens a new connection to a member.
    fn client(&self, member: usize) -> Result<Self::Client>;

    fn leader(&self) -> impl Future<Output = Result<usize>> + Send;

    /// Returns the process of a member.
    fn process(&mut self, member: usize) -> &mut Process;

    /// Starts a member again with its data.
    fn again(&mut self, member: usize) -> Result<()>;
}

/// A process that is killed when it is dropped. The memory and the processor time of a node include its data plane.
pub struct Process(Child);

impl Process {
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let log = fs::OpenOptions::new().create(true).append(true).open(log)?;
        let errors = log.try_clone()?;
        let child = command.stdin(Stdio::null()).stdout(log).stderr(errors).spawn();
        child
            .map(Process)
            .with_context(|| format!("{} cannot start", command.get_program().display()))
    }

    /// Starts a process whose output the caller reads.
    pub fn piped(command: &mut Command) -> Result<(Self, ChildStdout)> {
        let mut process = Process(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?);
        let output = process.0.stdout.take().context("no output")?;
        Ok((process, output))
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    pub fn kill(&mut self) -> Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits until the process ends.
    pub fn stop(&mut self) -> Result<()> {
        let pid = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        self.0.wait()?;
        Ok(())
    }

    /// Returns the process's proportional set size (PSS) in bytes.
    pub fn memory(&self) -> Result<f64> {
        self.mapped("Pss:")
    }

    /// Returns the bytes of its heap and stacks, which do not depend on other processes of the same binary.
    pub fn anonymous_memory(&self) -> Result<f64> {
        self.mapped("Anonymous:")
    }

    fn mapped(&self, field: &str) -> Result<f64> {
        Ok(sum_of(&with_data_plane(self.id()), field)? * 1e6)
    }

    /// Returns the processor time of the process in seconds.
    pub fn cpu(&self) -> Result<f64> {
        let ticks = with_data_plane(self.id()).into_iter().map(cpu_ticks);
        Ok(ticks.sum::<Result<u64>>()? as f64 / rustix::param::clock_ticks_per_second() as f64)
    }
}

impl Process {
    /// Returns the processor time in seconds and the memory in bytes.
    pub fn usage(&self) -> Result<(f64, f64)> {
        Ok((self.cpu()?, self.memory()?))
    }

    /// Returns whether the process has no children.
    pub fn is_childless(&self) -> Result<bool> {
        let own = self.0.id().to_string();
        for process in fs::read_dir("/proc")? {
            // A process may have ended meanwhile, and other entries of /proc have no such file.
            let Ok(stat) = fs::read_to_string(process?.path().join("stat")) else {
                continue;
            };
            let parent = stat
                .rsplit_once(')')
                .and_then(|(_, rest)| rest.split_whitespace().nth(1));
            if parent == Some(&*own) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the processor time of each thread in seconds, by the thread's name.
    pub fn threads(&self) -> Result<BTreeMap<String, f64>> {
        let mut threads = BTreeMap::new();
        for task in fs::read_dir(format!("/proc/{}/task", self.0.id()))? {
            let task = task?.path();
            // The thread may have ended meanwhile.
            let (Ok(name), Ok(stat)) = (
                fs::read_to_string(task.join("comm")),
                fs::read_to_string(task.join("schedstat")),
            ) else {
                continue;
            };
            let nanoseconds: f64 = stat.split_whitespace().next().context("no schedstat")?.parse()?;
            *threads.entry(name.trim().to_owned()).or_default() += nanoseconds / 1e9;
        }
        Ok(threads)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns whether a program is installed.
pub fn have(program: &str) -> bool {
    // Not `version`: wireguard-go would make a device of that name.
    Command::new(program).arg("--version").output().is_ok()
}

/// Returns an HTTP/2 client with the windows of Go's, which Kubernetes' clients use.
fn rest_endpoint() -> tonic::transport::Endpoint {
    tonic::transport::Endpoint::from_static("http://localhost")
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(1 << 30)
}

/// Returns unused ports.
pub fn ports(count: usize) -> Result<Vec<u16>> {
    let listeners: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<std::io::Result<_>>()?;
    listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.port()))
        .collect()
}

/// Waits until a condition holds.
pub async fn until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) -> Result<Duration> {
    let began = Instant::now();
    while !holds().await {
        ensure!(began.elapsed() < 5 * TIMEOUT, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(began.elapsed())
}

/// Stores objects, with several requests at a time.
pub async fn fill<S: Store>(store: &S, objects: usize) -> Result<Duration> {
    const SIDE_BY_SIDE: usize = 8;
    let began = Instant::now();
    let value = "x".repeat(VALUE);
    let requests = objects.div_ceil(S::MAX_BATCH);
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..SIDE_BY_SIDE {
        let (client, value) = (store.client(0)?, value.clone());
        tasks.spawn(async move {
            for request in (task..requests).step_by(SIDE_BY_SIDE) {
                let last = objects.min((request + 1) * S::MAX_BATCH);
                let names = (request * S::MAX_BATCH..last)
                    .map(|n| format!("object-{n:08}"))
                    .collect();
                client.fill(names, &value).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(began.elapsed())
}
