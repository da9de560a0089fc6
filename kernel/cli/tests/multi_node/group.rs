//! A group of `sampan` processes, each on a host and with a data directory of its own.
mod processes;

use harness::{
    leftovers,
    network::{Network, ip, possible},
    paths::share_cache,
    permit::Permit,
};
use rustix::mount::UnmountFlags;
use sampan_session::contexts::{Access, Contexts};
use std::{
    fs,
    path::PathBuf,
    process::{Child, Command},
    time::{Duration, Instant},
};

/// Voters of the group.
pub const SERVERS: usize = 3;
/// A further host, which is not a member of the group.
pub const NON_MEMBER: usize = SERVERS;
/// Hosts that may become nodes.
pub const NODES: [usize; 2] = [SERVERS, SERVERS + 1];

/// A third node, for tests with a node between two others.
pub const HUB: usize = SERVERS + NODES.len();

pub const HOSTS: usize = HUB + 1;

/// Debian's `libfaketime`, which changes the time that a process sees.
pub const FAKETIME: &str = "libfaketimeMT.so.1";

/// Where nodes serve their metrics, each on its own loopback interface.
pub const METRICS: &str = "127.0.0.1:9444";

/// The nodes' grace period where a test sets none.
const GRACE: Duration = Duration::from_secs(3);

/// Limit of everything that a test waits for.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Limit of one request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(2500);

/// The group. Its processes, mounts and namespaces are removed when it is dropped.
pub struct Group {
    pub network: Network,
    pub dir: tempfile::TempDir,
    /// The server or node of each host, while it runs.
    processes: Vec<Option<Child>>,
    /// Where each host listens now.
    pub addresses: Vec<String>,
    /// The binary of each host.
    binaries: Vec<PathBuf>,
    /// The offset of each host's clock, as `faketime` takes it.
    clocks: Vec<Option<&'static str>>,
    /// Further environment variables of each host's processes.
    variables: Vec<Vec<(&'static str, PathBuf)>>,
    mounts: Vec<PathBuf>,
    /// The time without contact after which a node counts as lost.
    grace: Duration,
    pub access: Access,
}

/// Port on which servers listen.
const PORT: u16 = 7443;

/// Returns the address at which a server listens when it first starts.
pub fn address(host: usize) -> String {
    format!("{}:{PORT}", ip(host))
}

/// Creates a group and runs a test on it; `disk` is the size of each server's disk, if it is to be limited.
pub fn with_group(disk: Option<&str>, test: impl AsyncFnOnce(&mut Group) + Send) {
    with_group_args(disk, "", test);
}

/// Like [`with_group`], with further arguments for the first server's `up`.
pub fn with_group_args(disk: Option<&str>, first_args: &str, test: impl AsyncFnOnce(&mut Group) + Send) {
    run_test(disk, first_args, GRACE, test);
}

/// Like [`with_group`], with another grace period of nodes.
pub fn with_group_grace(disk: Option<&str>, grace: Duration, test: impl AsyncFnOnce(&mut Group) + Send) {
    run_test(disk, "", grace, test);
}

fn run_test(disk: Option<&str>, first_args: &str, grace: Duration, test: impl AsyncFnOnce(&mut Group) + Send) {
    if !possible() {
        return;
    }
    let _permit = Permit::acquire();
    // Creating the network moves the thread to another namespace for good, so the test has a thread of its own.
    let result = std::thread::scope(|scope| {
        let run = || {
            let network = Network::new(HOSTS);
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
            runtime.block_on(async {
                let mut group = Group::form(network, disk, first_args, grace).await;
                test(&mut group).await;
            });
        };
        scope.spawn(run).join()
    });
    if let Err(cause) = result {
        std::panic::resume_unwind(cause);
    }
}

impl Group {
    async fn form(network: Network, disk: Option<&str>, first_args: &str, grace: Duration) -> Self {
        let began = Instant::now();
        let mut group = Group {
            network,
            dir: tempfile::tempdir().unwrap(),
            processes: (0..HOSTS).map(|_| None).collect(),
            addresses: (0..HOSTS).map(address).collect(),
            binaries: vec![env!("CARGO_BIN_EXE_sampan").into(); HOSTS],
            clocks: vec![None; HOSTS],
            variables: vec![Vec::new(); HOSTS],
            mounts: Vec::new(),
            grace,
            access: Access::default(),
        };
        for host in 0..HOSTS {
            group.prepare(host, disk.filter(|_| host < SERVERS));
        }
        let first = format!("up {} {first_args}", group.server_args(0));
        group.start_process(0, &first).await;
        let contexts = Contexts::load(&group.home(0).join("config")).unwrap();
        group.access = contexts.access(None).unwrap();
        for host in 1..SERVERS {
            let token = group.ok(0, "token create --role server --single-use --ttl 10m");
            group.join(host, &token, 0).await;
        }
        group.settled().await;
        println!("the group is ready after {:?}", began.elapsed());
        group
    }

    fn prepare(&mut self, host: usize, disk: Option<&str>) {
        let data = self.data(host);
        fs::create_dir_all(data.join("server")).unwrap();
        share_cache(&data);
        if let Some(size) = disk {
            let path = data.join("server");
            let options = format!("size={size},mode=0700");
            let mut mount = Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(&path);
            assert!(mount.status().unwrap().success());
            self.mounts.push(path);
        }
    }

    /// Removes a server from the group. The leader may refuse for a moment after it has reset its record of
    /// active members.
    pub async fn remove(&self, by: usize, host: usize) {
        let began = Instant::now();
        loop {
            let done = self.run(by, &format!("member remove s{host}"));
            if done.code == Some(0) {
                return;
            }
            let is_temporary = done.err.contains("which is not a majority") && began.elapsed() < REQUEST_TIMEOUT;
            assert!(is_temporary, "{done:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Moves a server's data away, so that it starts with an empty directory.
    pub fn move_data_away(&mut self, host: usize) {
        fs::rename(self.data(host), self.home(host).join("old-data")).unwrap();
        self.prepare(host, None);
    }

    /// Returns the directory of a host.
    pub fn home(&self, host: usize) -> PathBuf {
        self.dir.path().join(format!("s{host}"))
    }

    /// Returns the path of the host's systemd notification socket, which its process uses if it exists at its start.
    pub fn notify_socket(&self, host: usize) -> PathBuf {
        self.home(host).join("notify")
    }

    pub fn data(&self, host: usize) -> PathBuf {
        self.home(host).join("data")
    }

    /// Returns the arguments with which a host's server starts.
    pub fn server_args(&self, host: usize) -> String {
        let data = self.data(host);
        format!(
            "--no-agent --name s{host} --listen {} --data-dir {} --node-monitor-grace-period {}",
            self.addresses[host],
            data.display(),
            self.grace.as_secs()
        )
    }

    /// Changes a host's address, and that at which its server listens from its next start on.
    pub fn move_to(&mut self, host: usize, ip: &str) {
        self.network.readdress(host, ip);
        self.addresses[host] = format!("{ip}:{PORT}");
    }

    /// Sets the binary that a host uses from its next start on.
    pub fn install(&mut self, host: usize, binary: PathBuf) {
        self.binaries[host] = binary;
    }

    /// Sets environment variables of a host's processes from its next start on.
    pub fn set_variables(&mut self, host: usize, variables: Vec<(&'static str, PathBuf)>) {
        self.variables[host] = variables;
    }

    /// Sets the offset of a host's clock from its next start on.
    pub fn set_clock(&mut self, host: usize, offset: Option<&'static str>) {
        self.clocks[host] = offset;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.all_output());
        }
        for child in self.processes.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
        leftovers::kill_data_plane(self.dir.path());
        for path in &self.mounts {
            let _ = rustix::mount::unmount(path, UnmountFlags::DETACH);
        }
    }
}
