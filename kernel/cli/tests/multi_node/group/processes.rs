//! The `sampan` processes of a group: commands that run to their end, and the servers and nodes.
use super::{FAKETIME, Group, METRICS, PORT, SERVERS, TIMEOUT};
use harness::{leftovers, network::ip};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, OpenOptions},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// The exit code and the output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Group {
    /// Returns the output of a host's processes.
    pub fn output(&self, host: usize) -> String {
        let bytes = fs::read(self.home(host).join("output")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns the same output without its first `length` bytes.
    pub fn output_since(&self, host: usize, length: usize) -> String {
        self.output(host).get(length..).unwrap_or_default().to_owned()
    }

    /// Returns a `sampan` command that runs on a host with that host's contexts. The machine's cgroups stay visible.
    pub fn command(&self, host: usize, args: &str) -> Command {
        let mut command = self.network.command(host, &self.binaries[host]);
        if let Some(offset) = self.clocks[host] {
            // Only the wall clock is wrong; the monotonic clock is not.
            command
                .env("LD_PRELOAD", harness::tools::find(FAKETIME).unwrap())
                .env("FAKETIME", offset)
                .env("DONT_FAKE_MONOTONIC", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        let socket = self.notify_socket(host);
        if socket.exists() {
            command.env("NOTIFY_SOCKET", socket);
        }
        command
            .args(args.split_whitespace())
            .envs(self.variables[host].clone())
            .env("SAMPAN_CONFIG", self.home(host).join("config"))
            .env("RUST_LOG", "warn,sampan_server=info,sampan_objects=info,sampan_auth=info,sampan_admission=info,sampan_replica=info,sampan_plugin_host=info,sampan_scheduling=info,sampan_network=info")
            .env("NO_COLOR", "1");
        command
    }

    /// Runs a command to its end.
    pub fn run(&self, host: usize, args: &str) -> CommandOutput {
        let output = self.command(host, args).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CommandOutput {
            code: output.status.code(),
            out: text(&output.stdout),
            err: text(&output.stderr),
        }
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn ok(&self, host: usize, args: &str) -> String {
        let done = self.run(host, args);
        assert_eq!(done.code, Some(0), "sampan {args}: {done:?}");
        done.out.trim().to_owned()
    }

    /// Starts a host's server or node, and does not wait until it is ready.
    pub fn spawn(&mut self, host: usize, args: &str) {
        let path = self.home(host).join("output");
        let output = OpenOptions::new().create(true).append(true).open(path).unwrap();
        let mut command = self.command(host, args);
        // Many pods of tests ignore SIGTERM. Older builds have no such flag, and always give them 2 s.
        if args.contains("--stop-pods") && self.binaries[host] == std::path::Path::new(env!("CARGO_BIN_EXE_sampan")) {
            command.arg("--shutdown-grace-period=2s");
        }
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output);
        self.processes[host] = Some(command.spawn().unwrap());
    }

    /// Starts a server with its data, with a node if asked, and does not wait until it is ready.
    pub fn launch(&mut self, host: usize, with_node: bool) {
        let mut args = self.server_args(host);
        if with_node {
            args = args.replace("--no-agent", "--no-agent=false --stop-pods");
        }
        self.spawn(host, &format!("up {args}"));
    }

    /// Waits until a host's process prints a text, after the first `before` bytes of its output. The process must not
    /// end before.
    pub async fn wait_for_output(&mut self, host: usize, before: usize, what: &str) {
        let began = Instant::now();
        while !self.output_since(host, before).contains(what) {
            let ended = self.processes[host].as_mut().unwrap().try_wait().unwrap();
            let may_come = ended.is_none() && began.elapsed() < TIMEOUT;
            assert!(
                may_come,
                "s{host} does not print \"{what}\" ({ended:?}): {}",
                self.output_since(host, before)
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Starts a server with its data, and waits until it is ready.
    pub async fn start(&mut self, host: usize) {
        self.start_process(host, &format!("up {}", self.server_args(host)))
            .await;
    }

    /// Like [`Group::start`], without `--name` and `--listen`: the server uses those with which it joined.
    pub async fn start_without_flags(&mut self, host: usize) {
        let line = format!("up --no-agent --data-dir {}", self.data(host).display());
        self.start_process(host, &line).await;
    }

    /// Joins a host as a server through the server `by`.
    pub async fn join(&mut self, host: usize, token: &str, by: usize) {
        let args = self.server_args(host);
        let line = format!("join {} --token {token} --role server {args}", self.addresses[by]);
        self.start_process(host, &line).await;
    }

    /// Like [`Group::join`], as a standby, which stays a learner.
    pub async fn join_as_standby(&mut self, host: usize, token: &str, by: usize) {
        let args = self.server_args(host);
        let line = format!(
            "join {} --token {token} --role server --learner {args}",
            self.addresses[by]
        );
        self.start_process(host, &line).await;
    }

    /// Joins a host as a node.
    pub async fn join_as_node(&mut self, host: usize, token: &str, by: usize) {
        let data = self.data(host);
        let line = format!(
            "join {} --token {token} --name n{host} --stop-pods --metrics {METRICS} --data-dir {}",
            self.addresses[by],
            data.display()
        );
        self.start_process(host, &line).await;
    }

    /// Starts a node with its data, and does not wait until it is ready.
    pub fn launch_node(&mut self, host: usize) {
        let line = format!("up --stop-pods --data-dir {}", self.data(host).display());
        self.spawn(host, &line);
    }

    /// Like [`Group::launch_node`], and waits until it is ready.
    pub async fn start_node(&mut self, host: usize) {
        let before = self.output(host).len();
        self.launch_node(host);
        self.wait_for_ready(host, before).await;
    }

    /// Starts all servers at once, because none becomes ready without a majority.
    pub async fn start_all(&mut self) {
        let before: Vec<usize> = (0..SERVERS).map(|host| self.output(host).len()).collect();
        for host in 0..SERVERS {
            self.spawn(host, &format!("up {}", self.server_args(host)));
        }
        for (host, before) in before.into_iter().enumerate() {
            self.wait_for_ready(host, before).await;
        }
    }

    /// Sends SIGTERM and waits until the process ends.
    pub async fn stop(&mut self, host: usize) {
        kill_process(self.pid(host), Signal::TERM).unwrap();
        self.wait_for_exit(host).await;
    }

    /// Sends SIGINT, as Ctrl-C does, and returns the exit code.
    pub async fn interrupt(&mut self, host: usize) -> Option<i32> {
        kill_process(self.pid(host), Signal::INT).unwrap();
        self.wait_for_exit(host).await
    }

    /// Waits until a host's process ends, and returns its exit code.
    pub async fn wait_for_exit(&mut self, host: usize) -> Option<i32> {
        let mut child = self.processes[host].take().expect("it runs");
        let began = Instant::now();
        loop {
            if let Some(status) = child.try_wait().unwrap() {
                return status.code();
            }
            if began.elapsed() > TIMEOUT {
                let _ = child.kill().and_then(|()| child.wait());
                panic!("s{host} does not end: {}", self.output(host));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts a server or node with these arguments, and waits until it is ready.
    pub(super) async fn start_process(&mut self, host: usize, line: &str) {
        let before = self.output(host).len();
        self.spawn(host, line);
        self.wait_for_ready(host, before).await;
    }

    async fn wait_for_ready(&mut self, host: usize, before: usize) {
        self.wait_for_output(host, before, "is ready on").await;
    }

    /// Returns the servers to which a node has connections.
    pub fn servers_of(&self, node: usize) -> Vec<usize> {
        let path = format!("/proc/{}/net/tcp", self.pid(node).as_raw_nonzero());
        let text = fs::read_to_string(path).unwrap();
        // The remote address and the state as the kernel prints them; 01 is an established connection.
        let to = |host: &usize| {
            let ip: std::net::Ipv4Addr = ip(*host).parse().unwrap();
            let other = format!("{:08X}:{:04X} 01", u32::from_ne_bytes(ip.octets()), PORT);
            text.lines().any(|line| line.contains(&other))
        };
        (0..SERVERS).filter(to).collect()
    }

    fn pid(&self, host: usize) -> Pid {
        Pid::from_child(self.processes[host].as_ref().expect("it runs"))
    }

    /// Sends SIGKILL. A node's pods and its data plane keep running.
    pub fn kill(&mut self, host: usize) {
        let mut child = self.processes[host].take().expect("it runs");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Also kills the node's data plane, so that the next agent has only its files.
    pub fn kill_with_data_plane(&mut self, host: usize) {
        self.kill(host);
        leftovers::kill_data_plane(&self.data(host));
    }

    /// Sends SIGSTOP.
    pub fn pause(&self, host: usize) {
        kill_process(self.pid(host), Signal::STOP).unwrap();
    }

    /// Sends SIGCONT.
    pub fn resume(&self, host: usize) {
        kill_process(self.pid(host), Signal::CONT).unwrap();
    }
}
