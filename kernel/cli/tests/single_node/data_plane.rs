//! Test of the data plane's processes: they serve an Ingress and DNS while agents end and start, are replaced without
//! closing a connection, return after a crash, and end with the node.
mod gateway;

use crate::multi_node::steady_clients::{Steady, lookups, on};
use harness::{
    cluster::{Cluster, SLEEP},
    leftovers,
    network::{Network, possible},
    test_server::TIMEOUT,
    tools::have,
};
use rustix::{
    process::{Pid, Signal, kill_process},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use rustls::{ClientConnection, StreamOwned, pki_types::CertificateDer};
use serde_json::json;
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::fd::AsFd,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

const HTTPS: &str = "127.0.0.1:443";
const HOST: &str = "shop.example";
const NAME: &str = "web.default.svc.cluster.local";

/// Added to the time between two requests of a client, since handshakes are expensive without optimisation.
const REQUEST_DELAY: Duration = Duration::from_millis(50);

/// Two web servers, each of which answers with its name.
const SERVERS: &str = "for name in first second; do busybox mkdir /$name; echo -n $name >/$name/index.html; done; \
    httpd -p 8080 -h /first; httpd -p 8081 -h /second";

/// Adds a CGI program to the second server, which answers with the number of bytes that it has read.
const COUNTER: &str = r#"busybox mkdir /second/cgi-bin; cd /second/cgi-bin; busybox cat >count <<'END'
#!/bin/sh
read=`busybox head -c ${CONTENT_LENGTH:-0} | busybox wc -c`
busybox printf 'Content-Length: %s\r\n\r\n%s' ${#read} $read
END
busybox chmod +x count"#;

/// A connection to the Ingress.
struct Connection(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl Connection {
    fn open(certificate: &CertificateDer<'static>) -> io::Result<Self> {
        Connection::open_at(HTTPS, certificate)
    }

    /// Accepts only one certificate. It resumes no session, so the server must show it.
    fn open_at(address: &str, certificate: &CertificateDer<'static>) -> io::Result<Self> {
        let config = sampan_tls::trusting(vec![certificate.clone()]).unwrap();
        let session = ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap();
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection(BufReader::new(StreamOwned::new(session, stream))))
    }

    /// Returns the body of a response with the status 200.
    fn get(&mut self) -> io::Result<String> {
        self.send(&format!("GET / HTTP/1.1\r\nHost: {HOST}\r\n\r\n"))
    }

    fn send(&mut self, request: &str) -> io::Result<String> {
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && self.0.read_line(&mut head)? > 0 {}
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
        let length = length.filter(|_| head.split(' ').nth(1) == Some("200"));
        let mut body = vec![0; length.ok_or_else(|| io::Error::other(format!("answered {head:?}")))?];
        self.0.read_exact(&mut body)?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }
}

/// A cluster in a network namespace of its own, with a pod behind a Service and an Ingress.
struct Site {
    cluster: Cluster,
    certificate: CertificateDer<'static>,
    /// The network namespaces of the node and of the pod.
    node: File,
    pod: File,
    dns: SocketAddr,
}

impl Site {
    /// Moves the calling thread to the node's namespace.
    fn start(node: File) -> Self {
        move_into_link_name_space(node.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
        cluster.load_busybox("busybox:1");
        let labels = json!({"app": "web"});
        let container = json!({"name": "c", "image": "busybox:1", "command": ["sh", "-c", format!("{SERVERS}; {COUNTER}; {SLEEP}")]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": labels},
            "spec": {"containers": [container]}});
        let ports = json!([{"name": "first", "port": 8080}, {"name": "second", "port": 8081}]);
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
            "spec": {"selector": labels, "ports": ports}});
        let list = json!({"apiVersion": "v1", "kind": "List", "items": [pod, service]});
        let applied = cluster.feed("apply -f -", &list.to_string());
        assert_eq!(applied.code, 0, "{applied:?}");
        let issued = rcgen::generate_simple_self_signed([HOST.to_owned()]).unwrap();
        let certificate = cluster.file("shop.crt", &issued.cert.pem());
        let key = cluster.file("shop.key", &issued.signing_key.serialize_pem());
        cluster.ok(&format!("create secret tls shop --cert={certificate} --key={key}"));
        cluster.ok(&format!("create ingress shop --rule={HOST}/*=web:8080,tls=shop"));
        cluster.ok("wait pod/web --for=condition=Ready --timeout=60s");
        cluster.note();
        let (_, containers) = cluster.processes(&cluster.list("pods")).remove(0);
        let address = cluster.ok("get pod web -o jsonpath={.status.podIP}");
        let [a, b, c, _] = address.parse::<Ipv4Addr>().unwrap().octets();
        Site {
            certificate: issued.cert.der().clone(),
            node,
            pod: File::open(format!("/proc/{}/ns/net", containers[0])).unwrap(),
            dns: SocketAddr::from(([a, b, c, 1], 53)),
            cluster,
        }
    }

    /// Waits until a new connection gets a page, and a name resolves.
    #[track_caller]
    fn serves(&self, page: &str) {
        let get = || Connection::open(&self.certificate)?.get();
        test_support::until!(let answer = get(); answer.as_ref().is_ok_and(|body| body == page),
            within TIMEOUT, every 50 ms, "the Ingress does not serve {page}: {answer:?}")
        .unwrap();
        on(&self.pod, lookups(self.dns, NAME)).join().unwrap().unwrap();
    }

    /// Returns each supervisor with its worker.
    fn processes(&self) -> Vec<(i32, i32)> {
        let (all, mut pairs) = (leftovers::data_plane(&self.cluster.data()), Vec::new());
        for supervisor in &all {
            let workers = leftovers::children(*supervisor)
                .into_iter()
                .filter(|child| all.contains(child));
            pairs.extend(workers.map(|worker| (*supervisor, worker)));
        }
        pairs
    }

    /// Waits until only one data plane runs, whose worker is not this one, and returns its processes.
    #[track_caller]
    fn successor_of(&self, worker: i32) -> (i32, i32) {
        let all = test_support::until!(let all = self.processes(); all.len() == 1 && all[0].1 != worker,
            within TIMEOUT, every 50 ms, "no successor of {worker} runs alone: {all:?}");
        all[0]
    }

    /// Starts clients that use the kept connection, new connections, and DNS.
    fn clients(&self, kept: &Arc<Mutex<Connection>>) -> [Steady; 3] {
        let (kept, certificate) = (kept.clone(), self.certificate.clone());
        let clients = [
            client(&self.node, "one connection", move || {
                kept.lock().unwrap().get().map(drop)
            }),
            client(&self.node, "new connections", move || {
                Connection::open(&certificate)?.get().map(drop)
            }),
            client(&self.pod, "DNS", lookups(self.dns, NAME)),
        ];
        go_on(&clients, "at first");
        clients
    }
}

fn client(network: &File, what: &str, ask: impl Fn() -> io::Result<()> + Send + 'static) -> Steady {
    Steady::begin(network, what, move || {
        thread::sleep(REQUEST_DELAY);
        ask()
    })
}

/// Waits for further answers to each client, and checks that no request has failed.
#[track_caller]
fn go_on(clients: &[Steady], when: &str) {
    for client in clients {
        let before = client.tally().done;
        let tally = test_support::until!(let tally = client.tally(); tally.done > before + 2 || !tally.failed.is_empty(),
            within TIMEOUT, every 20 ms, "no answers {when}");
        assert!(tally.failed.is_empty(), "{when}: {tally:?}");
    }
}

fn kill(pid: i32) {
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
}

fn has_no_privileges(worker: i32) {
    for thread in fs::read_dir(format!("/proc/{worker}/task")).unwrap().flatten() {
        // The thread may have ended.
        let Ok(status) = fs::read_to_string(thread.path().join("status")) else {
            continue;
        };
        for line in [
            "Uid:\t65521\t65521\t65521\t65521",
            "Gid:\t65521\t65521\t65521\t65521",
            "CapPrm:\t0000000000000000",
            "CapEff:\t0000000000000000",
            "NoNewPrivs:\t1",
            "Seccomp:\t2",
        ] {
            assert!(status.contains(line), "no {line} in {status}");
        }
    }
}

/// Returns the processes of the upgraded data plane.
fn no_request_fails_at_restarts_and_an_upgrade(site: &mut Site) -> (i32, i32) {
    let first = site.processes();
    assert_eq!(first.len(), 1, "{first:?}");
    has_no_privileges(first[0].1);
    let kept = Arc::new(Mutex::new(Connection::open(&site.certificate).unwrap()));
    let clients = site.clients(&kept);

    site.cluster.kill();
    go_on(&clients, "after SIGKILL");
    site.cluster.args.retain(|arg| arg != "--stop-pods");
    site.cluster.again();
    go_on(&clients, "with the next agent");
    // The agent after this one finds an invalid key, and must keep the valid one.
    site.cluster
        .ok(r#"patch secret shop -p {"data":{"tls.key":"bm8ga2V5"}}"#);
    assert_eq!(site.cluster.stop(), 0);
    go_on(&clients, "after SIGTERM");
    assert_eq!(site.processes(), first);

    // Another log filter needs another data plane, as another binary does.
    site.cluster.env = vec![("RUST_LOG", "warn,sampan_network=info".to_owned())];
    let log = site.cluster.dir.path().join("log");
    site.cluster.again_with(|up| up.stderr(File::create(&log).unwrap()));
    let text = || fs::read_to_string(&log).unwrap();
    test_support::until!(site.processes().len() == 2, within TIMEOUT, every 50 ms, "no data plane takes over: {}", text());
    test_support::until!(text().contains("the certificate in the Secret default/shop cannot be used: tls.key"),
        within TIMEOUT, every 50 ms, "the invalid key is not reported: {}", text());
    go_on(&clients, "after the upgrade");
    let port = "/spec/rules/0/http/paths/0/backend/service/port/number";
    let patch = json!([{"op": "replace", "path": port, "value": 8081}]);
    site.cluster.ok(&format!("patch ingress shop --type=json -p {patch}"));
    site.serves("second");
    let get = || kept.lock().unwrap().get().unwrap();
    test_support::until!(get() == "second", within TIMEOUT, every 50 ms, "the kept connection has the former route");
    clients.into_iter().for_each(|client| client.end_well(1));
    assert!(site.processes().contains(&first[0]));
    drop(kept);
    let upgraded = site.successor_of(first[0].1);
    test_support::until!(!leftovers::data_plane(&site.cluster.data()).contains(&first[0].0),
        within TIMEOUT, every 50 ms, "the former supervisor stays: {}", text());
    upgraded
}

fn it_returns_after_crashes(site: &mut Site, (supervisor, worker): (i32, i32)) {
    assert_eq!(site.cluster.stop(), 0);
    kill(worker);
    let (same, worker) = site.successor_of(worker);
    assert_eq!(same, supervisor);
    site.serves("second");
    has_no_privileges(worker);

    site.cluster.again();
    assert_eq!(site.processes(), [(supervisor, worker)]);
    kill(supervisor);
    assert_ne!(site.successor_of(worker).0, supervisor);
    site.serves("second");
}

/// The body is too large for the memory, so the confined worker must write to the node's disk.
fn an_upload_without_a_length_arrives_whole(site: &Site) {
    let size = 17 << 20;
    let head = format!("POST /cgi-bin/count HTTP/1.1\r\nHost: {HOST}\r\nTransfer-Encoding: chunked\r\n\r\n");
    let request = format!("{head}{size:x}\r\n{}\r\n0\r\n\r\n", "x".repeat(size));
    let answer = Connection::open(&site.certificate).unwrap().send(&request);
    assert_eq!(answer.unwrap(), size.to_string());
}

fn it_ends_with_its_node(mut cluster: Cluster) {
    let (data, dir) = (cluster.data(), cluster.dir.path().display().to_string());
    assert_eq!(cluster.stop(), 0);
    assert_eq!(leftovers::data_plane(&data).len(), 2, "the node has a pod");
    let line = format!("uninstall --config-file {dir}/none.yaml --data-dir {}", data.display());
    let done = cluster.run_with(
        &Vec::from_iter(line.split(' ')),
        "",
        &[("SYSTEMD_UNIT_PATH", dir.as_str())],
    );
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(leftovers::data_plane(&data), [0; 0]);

    cluster.args.push("--stop-pods".to_owned());
    cluster.again();
    test_support::until!(leftovers::data_plane(&data).len() == 2, within TIMEOUT, every 50 ms, "no data plane starts");
    // This checks that no process is left.
    cluster.finish();
}

fn play() {
    let network = Network::new(1);
    let mut site = Site::start(network.of(0));
    site.serves("first");
    let upgraded = no_request_fails_at_restarts_and_an_upgrade(&mut site);
    it_returns_after_crashes(&mut site, upgraded);
    an_upload_without_a_length_arrives_whole(&site);
    site.cluster.ok("delete ingress shop");
    test_support::until!(TcpListener::bind(HTTPS).is_ok(), within TIMEOUT, every 50 ms, "the port outlasts the last Ingress");
    drop(site.pod);
    it_ends_with_its_node(site.cluster);
}

#[test]
fn the_data_plane_serves_through_restarts_and_ends_with_its_node() {
    if !have(&["busybox"]) || !possible() {
        return;
    }
    // The test moves its thread to another namespace for good, so this uses a new one.
    let played = thread::spawn(play).join();
    played.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}
