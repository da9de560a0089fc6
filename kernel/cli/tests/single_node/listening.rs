//! Test of a machine that is both server and node: its own ports are never redirected to Services.
use harness::{
    network::{Network, ip, possible},
    paths::share_cache,
    test_server::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::Path,
    process::{Child, Command},
    thread,
    time::Duration,
};

/// The greeting of the server behind all Services here.
const GREETING: &str = "a server of the test";

/// The first host, with a cluster of its own.
struct Machine {
    network: Network,
    dir: tempfile::TempDir,
    up: Child,
}

impl Machine {
    /// Starts a cluster whose server listens at a port of the host's address.
    fn start(network: Network, port: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        share_cache(&dir.path().join("data"));
        let up = up(&network, dir.path(), port);
        let machine = Machine { network, dir, up };
        machine.is_ready(port);
        machine
    }

    /// Stops the cluster, and starts it with its server at another port.
    fn move_to(&mut self, port: u16) {
        kill_process(Pid::from_child(&self.up), Signal::TERM).unwrap();
        assert!(self.up.wait().unwrap().success(), "{}", self.log());
        self.up = up(&self.network, self.dir.path(), port);
        self.is_ready(port);
    }

    fn is_ready(&self, port: u16) {
        let ready = format!("is ready on https://{}:{port}", ip(0));
        until("it is ready", self, || self.log().contains(&ready));
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("up.log")).unwrap_or_default()
    }

    /// Runs a command on the machine and returns its output.
    #[track_caller]
    fn ok(&self, args: &str) -> String {
        let output = command(&self.network, self.dir.path(), args).output().unwrap();
        assert!(output.status.success(), "sampan {args}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn apply(&self, object: &Value) {
        let file = self.dir.path().join("object.json");
        fs::write(&file, object.to_string()).unwrap();
        self.ok(&format!("apply -f {}", file.display()));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.up.kill();
        let _ = self.up.wait();
    }
}

fn command(network: &Network, dir: &Path, args: &str) -> Command {
    let mut command = network.command(0, env!("CARGO_BIN_EXE_sampan").as_ref());
    let words = args.split_whitespace();
    command.args(words).env("SAMPAN_CONFIG", dir.join("config"));
    command.env("NO_COLOR", "1");
    command
}

fn up(network: &Network, dir: &Path, port: u16) -> Child {
    let output = File::options()
        .create(true)
        .append(true)
        .open(dir.join("up.log"))
        .unwrap();
    let (at, data) = (ip(0), dir.join("data"));
    let args = format!("up --name n1 --listen {at}:{port} --data-dir {}", data.display());
    let mut command = command(network, dir, &args);
    command
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap()
}

/// Runs a TCP server outside the machine until the test ends.
fn serve() -> SocketAddr {
    let way = UdpSocket::bind("0.0.0.0:0").unwrap();
    way.connect((ip(0), 1)).unwrap();
    let listener = TcpListener::bind((way.local_addr().unwrap().ip(), 0)).unwrap();
    let at = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = (&stream).write_all(GREETING.as_bytes());
        }
    });
    at
}

/// Returns the greeting at a port of the machine, if there is one.
fn greeting(port: u16) -> Option<String> {
    let at = format!("{}:{port}", ip(0)).parse().unwrap();
    let mut stream = TcpStream::connect_timeout(&at, Duration::from_secs(1)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    let mut received = [0; GREETING.len()];
    stream.read_exact(&mut received).ok()?;
    Some(String::from_utf8_lossy(&received).into_owned())
}

fn is_served(port: u16) -> bool {
    greeting(port).is_some_and(|text| text == GREETING)
}

#[track_caller]
fn until(what: &str, machine: &Machine, done: impl Fn() -> bool) {
    test_support::until!(done(), within TIMEOUT / 2, every 50 ms, "{what}: {}", machine.log());
}

/// Applies a Service without a selector whose endpoint is the test's server.
fn apply(machine: &Machine, name: &str, mut spec: Value, backend: SocketAddr) {
    let ports = spec["ports"].as_array_mut().unwrap();
    for port in ports.iter_mut() {
        port["name"] = format!("p{}", port["port"]).into();
    }
    let behind = |port: &Value| json!({"name": port["name"], "port": backend.port(), "protocol": "TCP"});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "ports": ports.iter().map(behind).collect::<Vec<_>>(), "endpoints": [{"addresses": [backend.ip()]}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
    machine.apply(&json!({"apiVersion": "v1", "kind": "List", "items": [slice, service]}));
}

fn balanced(machine: &Machine, name: &str, port: u16, backend: SocketAddr) {
    apply(
        machine,
        name,
        json!({"type": "LoadBalancer", "ports": [{"port": port}]}),
        backend,
    );
}

/// Returns the load balancer's addresses.
fn addresses(machine: &Machine, name: &str) -> Vec<String> {
    let service: Value = serde_json::from_str(&machine.ok(&format!("get service {name} -o json"))).unwrap();
    let all = service
        .pointer("/status/loadBalancer/ingress")
        .and_then(Value::as_array);
    let all = all.into_iter().flatten();
    all.map(|one| one["ip"].as_str().unwrap().to_owned()).collect()
}

/// Waits until an event names the port's owner, and until the Service has no address.
#[track_caller]
fn is_refused(machine: &Machine, name: &str, port: u16, part: &str) {
    until("an event says why", machine, || {
        let events: Value = serde_json::from_str(&machine.ok("get events -o json")).unwrap();
        let conflict = format!("port {port}/TCP of node n1 is used by its {part}");
        events["items"].as_array().unwrap().iter().any(|event| {
            event["involvedObject"]["name"] == name
                && event["reason"] == "AllocationFailed"
                && event["message"].as_str().unwrap().contains(&conflict)
        })
    });
    until("it has no address", machine, || addresses(machine, name).is_empty());
}

#[test]
fn no_service_takes_a_port_that_the_machine_listens_on() {
    if !possible() {
        return;
    }
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = thread::spawn(|| play(Machine::start(Network::new(1), 7443))).join();
    played.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

fn play(mut machine: Machine) {
    until("it says where Services are reached", &machine, || {
        machine.log().contains("and node ports at 10.42.0.1 or")
    });
    let backend = serve();
    // A load balancer and an external address, both at the machine's address. The Service's other port is redirected.
    balanced(&machine, "balanced", 7443, backend);
    machine.ok(&format!(
        "annotate namespace default sampan.dev/allowed-external-ips={}",
        ip(0)
    ));
    let external = json!({"externalIPs": [ip(0)], "ports": [{"port": 7443}, {"port": 7500}]});
    apply(&machine, "external", external, backend);
    until("the other port is served", &machine, || is_served(7500));
    assert!(!is_served(7443), "the API is not redirected");
    is_refused(&machine, "balanced", 7443, "API");
    is_refused(&machine, "external", 7443, "API");

    // A Service keeps port 80 when an Ingress comes, and the Ingress keeps port 443 when a Service comes.
    balanced(&machine, "web", 80, backend);
    until("port 80 is served", &machine, || is_served(80));
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}});
    machine.apply(
        &json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web"},
            "spec": {"rules": [{"host": "web.example", "http": {"paths": [path]}}]}}),
    );
    until("the Ingress is warned", &machine, || {
        machine
            .ok("get events -o json")
            .contains("port 80/TCP do not reach the Ingress")
    });
    until("the node lists the other port", &machine, || {
        machine.ok("get node n1 -o json").contains(r#""name": "ingress""#)
    });
    balanced(&machine, "secure", 443, backend);
    is_refused(&machine, "secure", 443, "ingress");
    assert!(is_served(80) && !is_served(443));

    // The server starts on a port that a Service already has in the cluster's state, in the node's saved state and in
    // the kernel's rules.
    balanced(&machine, "before", 7600, backend);
    until("port 7600 is served", &machine, || is_served(7600));
    assert_eq!(addresses(&machine, "before"), [ip(0)]);
    machine.move_to(7600);
    is_refused(&machine, "before", 7600, "API");
    until("the restart leaves port 80 with the Service", &machine, || {
        is_served(80)
    });
    assert_eq!(addresses(&machine, "secure"), [""; 0]);
    machine.ok("delete ingress web");
    until("the waiting Service gets port 443", &machine, || is_served(443));
    machine.ok("delete service balanced external web before");
}
