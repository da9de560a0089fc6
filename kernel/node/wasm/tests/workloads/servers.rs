//! Tests servers: a new instance handles each request, whatever other requests do.
use crate::process;
use harness::guests;
use sampan_wasm::{RequestCounts, WorkloadSpec};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::Child,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

pub struct Running {
    pub child: Child,
    pub address: SocketAddr,
    _file: tempfile::NamedTempFile,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn start(spec: WorkloadSpec) -> Running {
    start_with(spec, &[])
}

/// Returns the specification of a guest that is compiled once for all tests.
pub fn cached(name: &str) -> WorkloadSpec {
    static COMPILING: Mutex<()> = Mutex::new(());
    let (module, cache) = (
        guests::workload(name),
        Path::new(env!("CARGO_TARGET_TMPDIR")).join("workloads"),
    );
    let digest = sampan_sandbox::digest_of(&std::fs::read(&module).unwrap());
    let _alone = COMPILING.lock();
    sampan_wasm::precompile(&Default::default(), &module, Some(&digest), &cache, "").unwrap();
    WorkloadSpec {
        module,
        digest: Some(digest),
        cache: Some(cache),
        ..WorkloadSpec::default()
    }
}

/// Starts the server for WASI 0.2 in a process that has these variables.
fn start_with(spec: WorkloadSpec, env: &[(&str, &Path)]) -> Running {
    let WorkloadSpec {
        module, digest, cache, ..
    } = cached("http");
    let cache = spec.cache.clone().or(cache);
    launch(
        WorkloadSpec {
            module,
            digest,
            cache,
            ..spec
        },
        env,
    )
}

pub fn launch(spec: WorkloadSpec, env: &[(&str, &Path)]) -> Running {
    let address = test_support::ports::reserve().unwrap();
    let spec = WorkloadSpec {
        listen: vec![address],
        ..spec
    };
    let (mut command, file) = process(&spec);
    let running = Running {
        child: command.envs(env.iter().copied()).spawn().unwrap(),
        address,
        _file: file,
    };
    test_support::until!(TcpStream::connect(address).is_ok(),
        within Duration::from_secs(60), every 10 ms, "it does not listen");
    running
}

impl Running {
    pub fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    /// Status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        read(self.send(&format!(
            "GET {path} HTTP/1.1\r\nhost: pod\r\nconnection: close\r\n\r\n"
        )))
    }

    fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn stderr(&mut self) -> String {
        let _ = self.child.kill();
        let mut text = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut text).unwrap();
        text
    }
}

pub fn read(mut stream: TcpStream) -> (u16, String) {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let status = text
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok())
        .unwrap_or(0);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    (
        status,
        if head.contains("chunked") {
            unchunk(body)
        } else {
            body.to_owned()
        },
    )
}

fn unchunk(mut body: &str) -> String {
    let mut whole = String::new();
    while let Some((size, rest)) = body.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).unwrap();
        whole.push_str(&rest[..size]);
        body = rest.get(size + 2..).unwrap_or("");
    }
    whole
}

#[test]
fn it_answers_with_a_fresh_instance_each_time() {
    let server = start(WorkloadSpec {
        env: vec!["NAME=value".to_owned()],
        ..WorkloadSpec::default()
    });
    assert_eq!(server.get("/hello"), (200, "hello".to_owned()));
    assert_eq!(server.get("/env"), (200, "value".to_owned()));
    assert_eq!(server.get("/nothing").0, 404);
    (0..3).for_each(|_| assert_eq!(server.get("/count"), (200, "1".to_owned())));
}

#[test]
fn it_counts_its_requests() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("requests");
    let server = start(WorkloadSpec {
        counts: Some(file.clone()),
        ..WorkloadSpec::default()
    });
    let paths = ["/hello", "/hello", "/nothing", "/trap"];
    assert_eq!(paths.map(|path| server.get(path).0), [200, 200, 404, 500]);
    let is_whole = |counts: RequestCounts| counts.responses() == [0, 2, 0, 1, 1] && counts.errors() == 1;
    test_support::until!(let counts = RequestCounts::read(&file); counts.is_some_and(is_whole),
        within Duration::from_secs(60), every 50 ms, "the counts are {counts:?}");
}

#[test]
fn an_instance_is_reused_if_the_pod_says_so() {
    let server = start(WorkloadSpec {
        requests_per_instance: Some(2),
        concurrency: 1,
        ..WorkloadSpec::default()
    });
    let count = || server.get("/count").1;
    // An instance also ends after an idle second, which a busy machine can cause.
    let use_up =
        || test_support::until!(count() == "2", within Duration::from_secs(60), every 1 ms, "each instance is new");
    use_up();
    assert_eq!(count(), "1");
    for path in ["/trap", "/forget"] {
        use_up();
        assert_eq!(server.get(path).0, 500);
        assert_eq!(count(), "1", "{path}");
    }
}

#[test]
fn a_failed_request_harms_no_other() {
    let spec = WorkloadSpec {
        deadline_ms: Some(3000),
        memory_limit: Some(32 << 20),
        ..WorkloadSpec::default()
    };
    let mut server = start(spec);
    std::thread::scope(|scope| {
        for (path, status, words) in [
            ("/trap", 500, "trapped"),
            ("/silent", 500, "ended without a response"),
            ("/fail", 500, "the component failed"),
            ("/loop", 504, "in time"),
            ("/sleep", 504, "in time"),
            ("/memory", 500, "out of memory"),
        ] {
            let server = &server;
            scope.spawn(move || {
                let (found, body) = server.get(path);
                assert!(found == status && body.contains(words), "{path}: {found} {body}");
            });
        }
        (0..20).for_each(|_| assert_eq!(server.get("/hello"), (200, "hello".to_owned())));
    });
    assert_eq!(server.get("/hello").0, 200);
    let log = server.stderr();
    for words in [
        "GET /trap: it trapped",
        "GET /memory: it needed more than the 32 MiB",
        "GET /loop: it did not end within 3000 ms",
    ] {
        assert!(log.contains(words), "{words}: {log}");
    }
}

#[test]
fn bodies_flow_while_they_are_made() {
    let server = start(WorkloadSpec::default());
    let stream = server.send("POST /echo HTTP/1.1\r\nhost: pod\r\ntransfer-encoding: chunked\r\n\r\n");
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        reader.read_line(&mut line).unwrap();
    }
    // Each piece comes back before the next is sent.
    for piece in ["first", "second"] {
        (&stream)
            .write_all(format!("{:x}\r\n{piece}\r\n", piece.len()).as_bytes())
            .unwrap();
        let mut echoed = String::new();
        while !echoed.contains(piece) {
            assert!(reader.read_line(&mut echoed).unwrap() > 0);
        }
    }
    drop(stream);
    let large = "x".repeat(3 << 20);
    let head = format!(
        "POST /echo HTTP/1.1\r\nhost: pod\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        large.len()
    );
    let stream = server.send(&head);
    let mut writer = stream.try_clone().unwrap();
    let sent = large.clone();
    std::thread::spawn(move || writer.write_all(sent.as_bytes()));
    assert!(read(stream) == (200, large));
}

#[test]
fn connections_are_reused_and_invalid_requests_are_answered() {
    let server = start(WorkloadSpec::default());
    let request = "GET /hello HTTP/1.1\r\nhost: pod\r\n\r\n";
    let last = "GET /hello HTTP/1.1\r\nhost: pod\r\nconnection: close\r\n\r\n";
    let mut text = String::new();
    server
        .send(&format!("{request}{request}{last}"))
        .read_to_string(&mut text)
        .unwrap();
    assert_eq!(text.matches("200 OK").count(), 3);
    assert_eq!(read(server.send("rubbish\r\n\r\n")).0, 400);
    assert_eq!(
        read(server.send("GET /hello HTTP/1.1\r\nconnection: close\r\n\r\n")).0,
        400
    );
    let large = format!("GET /hello HTTP/1.1\r\nhost: pod\r\nx: {}\r\n\r\n", "x".repeat(2 << 20));
    let stream = TcpStream::connect(server.address).unwrap();
    let _ = (&stream).write_all(large.as_bytes());
    let mut status = [0; 12];
    if (&stream).read_exact(&mut status).is_ok() {
        assert_eq!(&status, b"HTTP/1.1 431");
    }
    assert_eq!(server.get("/hello").0, 200);
}

#[test]
fn more_than_it_works_on_at_a_time_waits() {
    let server = start(WorkloadSpec {
        concurrency: 2,
        ..WorkloadSpec::default()
    });
    std::thread::scope(|scope| {
        let asked: Vec<_> = (0..6).map(|_| scope.spawn(|| server.get("/slow"))).collect();
        asked
            .into_iter()
            .for_each(|asked| assert_eq!(asked.join().unwrap(), (200, "slow".to_owned())));
    });
}

#[test]
fn it_sends_requests_of_its_own() {
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = outside.local_addr().unwrap();
    let peer = std::thread::spawn(move || {
        let (stream, _) = outside.accept().unwrap();
        let mut line = String::new();
        let mut reader = BufReader::new(&stream);
        reader.read_line(&mut line).unwrap();
        let mut header = String::new();
        while header != "\r\n" {
            header.clear();
            reader.read_line(&mut header).unwrap();
        }
        (&stream)
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 12\r\n\r\nfrom outside")
            .unwrap();
        line
    });
    let server = start(WorkloadSpec::default());
    assert_eq!(
        server.get(&format!("/fetch?http://{address}")),
        (200, "from outside".to_owned())
    );
    assert_eq!(peer.join().unwrap(), "GET /from-outside HTTP/1.1\r\n");
    let (status, body) = server.get(&format!("/fetch?http://{}", test_support::ports::reserve().unwrap()));
    assert!(status == 502 && body.contains("ConnectionRefused"), "{body}");
}

#[test]
fn it_sends_https_to_servers_that_the_node_trusts() {
    let [trusted, other_name, unknown] = ["127.0.0.1", "other.example", "127.0.0.1"]
        .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
    let roots = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(roots.path(), trusted.cert.pem() + &other_name.cert.pem()).unwrap();
    let server = start_with(WorkloadSpec::default(), &[("SSL_CERT_FILE", roots.path())]);
    for (peer, expected) in [
        (trusted, "secret"),
        (other_name, "TlsCertificateError"),
        (unknown, "TlsCertificateError"),
    ] {
        let key = peer.signing_key.serialize_der().try_into().unwrap();
        let config = rustls::ServerConfig::builder_with_provider(sampan_tls::provider());
        let config = config
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config = config.with_single_cert(vec![peer.cert.der().clone()], key).unwrap();
        let outside = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = outside.local_addr().unwrap();
        std::thread::spawn(move || {
            let session = rustls::ServerConnection::new(Arc::new(config)).unwrap();
            let mut stream = rustls::StreamOwned::new(session, outside.accept().unwrap().0);
            if BufReader::new(&mut stream)
                .lines()
                .map_while(Result::ok)
                .any(|line| line.is_empty())
            {
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nsecret")
                    .unwrap();
            }
        });
        let (_, body) = server.get(&format!("/fetch?https://{address}"));
        assert!(body.ends_with(expected), "{body}");
    }
}

#[test]
fn it_stops_on_request_and_lets_requests_end() {
    let mut server = start(WorkloadSpec::default());
    let idle = TcpStream::connect(server.address).unwrap();
    let slow = server.send("GET /slow HTTP/1.1\r\nhost: pod\r\n\r\n");
    std::thread::sleep(Duration::from_millis(200));
    // These connections are still in the listener's queue when the signal arrives.
    server.signal(rustix::process::Signal::STOP);
    let queued: Vec<_> = (0..100)
        .map(|_| server.send("GET /hello HTTP/1.1\r\nhost: pod\r\n\r\n"))
        .collect();
    server.signal(rustix::process::Signal::TERM);
    server.signal(rustix::process::Signal::CONT);
    queued.into_iter().for_each(|stream| assert_eq!(read(stream).0, 200));
    assert_eq!(read(slow), (200, "slow".to_owned()));
    assert_eq!(server.child.wait().unwrap().code(), Some(0));
    drop(idle);
    assert!(TcpStream::connect(server.address).is_err());
}

#[test]
fn a_port_in_use_is_reported() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = vec![taken.local_addr().unwrap()];
    let (code, _, err) = crate::output(&WorkloadSpec {
        module: guests::workload("http"),
        listen,
        ..WorkloadSpec::default()
    });
    assert!(
        code == 126 && err.contains("cannot listen on 127.0.0.1:") && err.contains("in use"),
        "{err}"
    );
}

/// Prints figures: `cargo test -- --ignored --nocapture`.
#[test]
#[ignore = "prints figures"]
fn figures() {
    let home = tempfile::tempdir().unwrap();
    let server = start(WorkloadSpec {
        cache: Some(home.path().to_owned()),
        ..WorkloadSpec::default()
    });
    // The second start uses the cache.
    drop(server);
    let started = Instant::now();
    let server = start(WorkloadSpec {
        cache: Some(home.path().to_owned()),
        ..WorkloadSpec::default()
    });
    println!("start to listening: {:?}", started.elapsed());
    let memory = || {
        let rollup = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", server.child.id())).unwrap();
        rollup
            .lines()
            .filter(|line| {
                ["Rss:", "Pss:", "Private_Dirty:"]
                    .iter()
                    .any(|name| line.starts_with(name))
            })
            .collect::<Vec<_>>()
            .join(", ")
    };
    println!("idle: {}", memory());
    let request = "GET /hello HTTP/1.1\r\nhost: pod\r\n\r\n";
    let stream = server.send("");
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let started = Instant::now();
    for _ in 0..5000 {
        (&stream).write_all(request.as_bytes()).unwrap();
        let mut line = String::new();
        // A chunked body ends with an empty chunk.
        while line != "0\r\n" {
            line.clear();
            reader.read_line(&mut line).unwrap();
        }
        reader.read_line(&mut line).unwrap();
    }
    println!("a request on one connection: {:?}", started.elapsed() / 5000);
    println!("after: {}", memory());
}
