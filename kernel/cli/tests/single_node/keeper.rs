//! Tests of the keeper of dormant pods, by its protocol and without a cluster.
use harness::{cluster::is_root, guests};
use rustix::{
    mount::{MountFlags, UnmountFlags, mount, unmount},
    process::{Pid, Signal, kill_process},
};
use sampan_keeper::protocol::{Activity, Call, Message, PodSpec, Request};
use sampan_shim::{ContainerSpec, ContainerState, Limits, Log, Outcome, Reason, Reply, Request as ShimRequest, client};
use sampan_wasm::{Dormant, RequestCounts, WorkloadSpec};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::Child,
    thread,
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(60);

struct Keeper {
    child: Child,
    cgroup: Option<String>,
    workload: WorkloadSpec,
    /// Keeps it alive without pods.
    agent: Option<UnixStream>,
    dir: tempfile::TempDir,
}

impl Drop for Keeper {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = self.cgroup.as_deref().map(sampan_shim::sweep_cgroups);
        let _ = unmount(self.dir.path(), UnmountFlags::DETACH);
    }
}

impl Keeper {
    fn launch(name: &str) -> Keeper {
        let (module, cache) = (
            guests::workload("http"),
            Path::new(env!("CARGO_TARGET_TMPDIR")).join("workloads"),
        );
        let digest = Some(sampan_images::Digest::of(&fs::read(&module).unwrap()).to_string());
        sampan_wasm::precompile(&Default::default(), &module, digest.as_deref(), &cache, "").unwrap();
        let dir = tempfile::tempdir().unwrap();
        if is_root() {
            mount("tmpfs", dir.path(), "tmpfs", MountFlags::empty(), c"size=1m").unwrap();
        }
        let cgroup = is_root().then(|| format!("sampan-keeper-{}-{name}", std::process::id()));
        fs::write(
            dir.path().join("pod.json"),
            serde_json::json!({"cgroup": cgroup}).to_string(),
        )
        .unwrap();
        let command = sampan_keeper::command(Path::new(env!("CARGO_BIN_EXE_sampan")), dir.path(), &cache);
        let mut keeper = Keeper {
            child: command.unwrap().spawn().unwrap(),
            cgroup,
            workload: WorkloadSpec {
                module,
                digest,
                ..WorkloadSpec::default()
            },
            agent: None,
            dir,
        };
        client::parse_ready(&std::io::read_to_string(keeper.child.stdout.take().unwrap()).unwrap()).unwrap();
        keeper.agent = Some(client::connect(keeper.dir.path()).unwrap());
        keeper
    }

    fn file(&self, pod: &str, name: &str) -> PathBuf {
        self.dir.path().join(pod).join(name)
    }

    /// Each call has a new connection, as that of the next agent.
    fn call(&self, pod: &str, request: Request) -> (Reply, Activity) {
        let (mut stream, pod) = (client::connect(self.dir.path()).unwrap(), pod.to_owned());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        writeln!(
            stream,
            "{}",
            serde_json::to_string(&Call { id: 1, pod, request }).unwrap()
        )
        .unwrap();
        let mut last = Activity::default();
        for line in BufReader::new(stream).lines() {
            match serde_json::from_str(&line.unwrap()).unwrap() {
                Message::Activity { activity, .. } => last = activity,
                Message::Reply {
                    result: Outcome::Ok(reply),
                    ..
                } => return (reply, last),
                other => panic!("{other:?}"),
            }
        }
        panic!("{:?}", fs::read_to_string(self.file("", "shim.log")));
    }

    fn start(&self, pod: &str, idle_ms: u64) -> SocketAddr {
        self.call(
            pod,
            Request::Add(PodSpec {
                dir: self.file(pod, ""),
                grace_period: 60_000,
            }),
        );
        let workload = WorkloadSpec {
            env: vec![format!("NAME={pod}")],
            user: is_root().then_some(1234),
            counts: Some(self.file(pod, "counts")),
            dormant: Some(Dormant {
                idle_ms,
                ..Dormant::default()
            }),
            ..self.workload.clone()
        };
        fs::write(self.file(pod, "spec"), serde_json::to_vec(&workload).unwrap()).unwrap();
        let spec = Box::new(ContainerSpec {
            name: "web".to_owned(),
            args: vec![self.file(pod, "spec").display().to_string()],
            capabilities: vec!["CAP_SETUID".to_owned()],
            oom_score_adj: 1000,
            limits: Limits {
                memory: is_root().then_some(16 << 20),
                ..Limits::default()
            },
            log: Some(Log {
                path: self.file(pod, "log"),
                max_size: 0,
                max_files: 0,
            }),
            ..ContainerSpec::default()
        });
        let address = test_support::ports::reserve().unwrap();
        self.call(
            pod,
            Request::Start {
                spec,
                listen: vec![address],
            },
        );
        address
    }

    fn asleep(&self, pod: &str) -> Activity {
        let found = test_support::until!(let found = self.call(pod, Request::Shim(ShimRequest::Watch)); found.1.asleep,
            within TIMEOUT, every 10 ms, "{found:?} {:?}", fs::read_to_string(self.file(pod, "log")));
        found.1
    }

    fn exit(&self, pod: &str) -> ContainerState {
        let exit = test_support::until!(let exit = sampan_shim::read_exit(&self.file(pod, ""), "web").unwrap(); exit.is_some(),
            within TIMEOUT, every 10 ms, "{pod} runs");
        exit.unwrap()
    }

    /// Returns its children with this word in their command line.
    fn children(&self, word: &str) -> Vec<i32> {
        let all = fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.child.id())).unwrap();
        let has = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(word));
        all.split_whitespace()
            .map(|pid| pid.parse().unwrap())
            .filter(has)
            .collect()
    }

    fn ends(&mut self) {
        test_support::until!(self.child.try_wait().unwrap().is_some(), within TIMEOUT, every 10 ms, "the keeper runs");
        assert!(self.child.wait().unwrap().success());
        assert!(!self.cgroup.as_deref().is_some_and(has_cgroup));
    }
}

fn has_cgroup(name: &str) -> bool {
    sampan_shim::CgroupMeter::detect().threads(name).is_some()
}

fn send(address: SocketAddr, path: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nhost: pod\r\n{headers}\r\n\r\n").as_bytes())
        .unwrap();
    stream
}

fn answer(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream
        .read_to_string(&mut text)
        .map_or_else(|error| error.to_string(), |_| text)
}

fn get(address: SocketAddr, path: &str) -> String {
    answer(send(address, path, "connection: close"))
}

#[test]
fn sleep_loses_no_request() {
    let mut keeper = Keeper::launch("sleep");
    let pods: Vec<String> = (0..24).map(|number| format!("pod-{number:02}")).collect();
    let addresses: Vec<SocketAddr> = pods.iter().map(|pod| keeper.start(pod, 2)).collect();
    pods.iter().for_each(|pod| assert_eq!(keeper.asleep(pod).wakes, 0));
    if let Some(cgroup) = &keeper.cgroup {
        test_support::until!(!has_cgroup(&format!("{cgroup}/1")), within TIMEOUT, every 10 ms, "a sleeper has a cgroup");
    }

    // More wake than there are spares.
    let sent: Vec<TcpStream> = addresses
        .iter()
        .map(|to| send(*to, "/env", "connection: keep-alive"))
        .collect();
    for (pod, stream) in pods.iter().zip(sent) {
        let text = answer(stream);
        assert!(text.contains(pod) && text.contains("connection: close"), "{text}");
    }

    // Connections arrive at all stages of falling asleep.
    let before = keeper.asleep(&pods[0]);
    for step in 0..100 {
        assert!(get(addresses[0], "/hello").contains("hello"), "{step}");
        thread::sleep(Duration::from_micros(step * 150));
    }
    assert!(get(addresses[0], "/trap").contains("500"));
    let after = keeper.asleep(&pods[0]);
    assert!(after.wakes > before.wakes && (after.cpu_micros > before.cpu_micros || !is_root()));
    let counts = RequestCounts::read(&keeper.file(&pods[0], "counts")).unwrap();
    assert_eq!(counts.responses(), [0, 101, 0, 0, 1]);
    assert!(
        fs::read_to_string(keeper.file(&pods[0], "log"))
            .unwrap()
            .contains("GET /trap")
    );

    let probed = keeper.start("probed", 3_600_000);
    // The answer ends when the idle runner closes the connection.
    assert!(answer(send(probed, "/hello", "user-agent: kube-probe/1")).contains("hello"));
    keeper.asleep("probed");

    // A body that arrives after its response leaves the connection usable.
    let mut kept = send(probed, "/hello", "content-length: 1");
    kept.peek(&mut [0]).unwrap();
    assert!(get(probed, "/hello").contains("hello"));
    let next = b"xGET /hello HTTP/1.1\r\nhost: pod\r\nconnection: close\r\n\r\n";
    kept.write_all(next).unwrap();
    assert_eq!(answer(kept).matches("200 OK").count(), 2);

    keeper.agent = None;
    for pod in pods.iter().map(String::as_str).chain(["probed"]) {
        keeper.call(pod, Request::Shim(ShimRequest::Shutdown));
    }
    keeper.ends();
}

#[test]
fn a_container_ends_by_a_failure_or_a_stop() {
    let mut keeper = Keeper::launch("ends");
    let [killed, busy] = ["killed", "busy"].map(|pod| keeper.start(pod, 3_600_000));
    let [broken, greedy, _] = ["broken", "greedy", "sleeper"].map(|pod| keeper.start(pod, 2));
    assert!(get(killed, "/hello").contains("hello") && get(busy, "/hello").contains("hello"));
    let runner = keeper.children("killed")[0];
    let status = fs::read_to_string(format!("/proc/{runner}/status")).unwrap();
    assert!(
        status.contains("Seccomp:\t2") && status.contains("CapEff:\t0000000000000000"),
        "{status}"
    );
    kill_process(Pid::from_raw(runner).unwrap(), Signal::KILL).unwrap();
    assert_eq!(keeper.exit("killed").exit_code, Some(137));

    // No pod depends on the template or on a spare.
    for pod in ["broken", "greedy", "sleeper"] {
        keeper.asleep(pod);
    }
    let gone = || {
        let pids = keeper.children("__keeper");
        for pid in &pids {
            let _ = kill_process(Pid::from_raw(*pid).unwrap(), Signal::KILL);
        }
        pids.is_empty() && keeper.children("").len() == 1
    };
    test_support::until!(gone(), within TIMEOUT, every 50 ms, "they live");
    assert!(get(greedy, "/hello").contains("hello"));
    if is_root() {
        get(greedy, "/memory");
        assert_eq!(keeper.exit("greedy").reason, Some(Reason::OomKilled));
    }

    fs::remove_file(keeper.file("broken", "spec")).unwrap();
    let _waking = TcpStream::connect(broken);
    assert_eq!(keeper.exit("broken").exit_code, Some(128));
    assert!(
        fs::read_to_string(keeper.file("broken", "log"))
            .unwrap()
            .contains("cannot wake the pod: cannot read")
    );
    assert!(TcpStream::connect(broken).is_err());

    let slow = send(busy, "/slow", "connection: close");
    kill_process(Pid::from_child(&keeper.child), Signal::TERM).unwrap();
    assert!(answer(slow).contains("slow"));
    for exit in ["busy", "sleeper"].map(|pod| keeper.exit(pod)) {
        assert_eq!((exit.exit_code, exit.interrupted), (Some(0), true));
    }
    keeper.ends();
}

#[test]
fn a_runner_has_nothing_of_its_warm_up() {
    let keeper = Keeper::launch("warm");
    let address = keeper.start("web", 3_600_000);
    keeper.asleep("web");
    // A spare installs its filter after its warm-up.
    let read = |pid: i32, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let spares = test_support::until!(let spares = keeper.children("spare");
        spares.iter().filter(|pid| read(**pid, "status").contains("NoNewPrivs:\t1")).count() == 2,
        within TIMEOUT, every 10 ms, "{:?}", fs::read_to_string(keeper.file("", "shim.log")));
    assert!(get(address, "/hello").contains("hello"));
    let runner = keeper.children("web/spec")[0];
    assert!(spares.contains(&runner));
    assert!(!read(runner, "maps").contains(&sampan_images::Digest::of(sampan_builtin::HELLO).hex()));
    let descriptors = fs::read_dir(format!("/proc/{runner}/fd")).unwrap().flatten();
    for file in descriptors.flat_map(|entry| fs::read_link(entry.path())) {
        assert!(!file.starts_with("/proc") || file.ends_with("pagemap"), "{file:?}");
    }
}

#[test]
fn pods_wake_and_stop_on_a_full_disk() {
    if !is_root() {
        test_support::skip!("needs root");
        return;
    }
    let mut keeper = Keeper::launch("full");
    let (address, filler) = (keeper.start("web", 2), keeper.file("", "filler"));
    let fill = || fs::write(&filler, vec![1; 1 << 20]).unwrap_err();
    let log_of_a_wake = || {
        assert!(get(address, "/trap").contains("trapped"));
        keeper.asleep("web");
        fs::read_to_string(keeper.file("web", "log")).unwrap()
    };
    keeper.asleep("web");
    fill();
    assert_eq!([log_of_a_wake(), log_of_a_wake()], ["", ""]);
    fs::remove_file(&filler).unwrap();
    let log = log_of_a_wake();
    assert!(log.contains("output were lost") && log.contains("GET /trap"), "{log}");

    // Neither the exit code can be written, nor the keeper's message about that.
    fill();
    keeper.call("web", Request::Shim(ShimRequest::Shutdown));
    keeper.agent = None;
    keeper.ends();
}
