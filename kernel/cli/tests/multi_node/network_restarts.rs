//! Tests that a node's start widens no access, and that the node says which parts of its network have not started.
use crate::multi_node::{
    endpoint_churn::{dns_of, of_app, set_up_on},
    group::{Group, NODES, SERVERS, TIMEOUT, with_group},
    nodes::{ended_on, is_ready, until},
    steady_clients::{Steady, address, lookups, of_pod, on, page, page_of, pages},
};
use harness::{network::ip, tools::have};
use std::{
    fs, io,
    net::{SocketAddr, TcpListener, UdpSocket},
    os::unix::fs::FileExt,
    time::Duration,
};

const HOST: usize = NODES[0];

pub const POLICY: &str =
    "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}";

fn ingress_answers(status: &str) -> bool {
    let answer = page_of(
        "shop",
        format!("{}:80", ip(HOST)).parse().unwrap(),
        Duration::from_secs(5),
    );
    answer
        .unwrap_or_else(|error| error.to_string())
        .contains(&format!("HTTP/1.0 {status}"))
}

fn node_says(group: &Group, words: &str) -> bool {
    group.run(0, &format!("get node n{HOST} -o json")).out.contains(words)
}

/// Succeeds if a request gets no answer.
pub fn is_denied(address: SocketAddr) -> io::Result<()> {
    page(address, Duration::from_millis(200)).map_or(Ok(()), |()| Err(io::Error::other("a request has passed")))
}

/// Waits until some further requests were denied, and checks that none has passed.
pub async fn stays_closed(group: &Group, client: &Steady) {
    let before = client.tally().done;
    until(group, "further requests are denied", || {
        client.tally().done > before + 4
    })
    .await;
    assert!(client.tally().failed.is_empty(), "{:?}", client.tally());
}

#[test]
fn a_crash_opens_nothing_and_taken_ports_are_reported() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up_on(group, &[HOST]).await;
        let (client, dns) = (of_pod(group, &clients[0]), dns_of(group, HOST));
        let web = SocketAddr::new(address(&of_app(group, "web", HOST)[0]), 8080);
        let passes = |seconds| {
            on(&client, move || page(web, Duration::from_secs(seconds)))
                .join()
                .unwrap()
                .is_ok()
        };
        let resolves = || {
            on(&client, lookups(dns, "web.default.svc.cluster.local"))
                .join()
                .unwrap()
                .is_ok()
        };
        group.ok(0, "create ingress shop --rule=shop/*=web:80");
        until(group, "all is open", || ingress_answers("200") && passes(1)).await;
        let annotated = group.run(0, "annotate ingress shop nginx.ingress.kubernetes.io/auth-type=basic");
        assert!(annotated.err.contains("status 403"), "{}", annotated.err);
        let file = group.home(0).join("policy.yaml");
        fs::write(&file, format!("---\n{POLICY}")).unwrap();
        group.ok(0, &format!("apply -f {}", file.display()));
        until(group, "all is closed", || ingress_answers("403") && !passes(2)).await;

        let denied = Steady::begin(&client, "denied", move || is_denied(web));
        denied.answered();
        group.kill_with_data_plane(HOST);
        (0..SERVERS).for_each(|server| group.kill(server));
        group.launch_node(HOST);
        until(group, "the ingress is back", || {
            assert!(!ingress_answers("200"));
            ingress_answers("403")
        })
        .await;
        stays_closed(group, &denied).await;

        group.kill_with_data_plane(HOST);
        fs::write(group.data(HOST).join("node/network.json"), "damaged").unwrap();
        let take = || {
            let bind = || io::Result::Ok((UdpSocket::bind("0.0.0.0:53")?, TcpListener::bind("0.0.0.0:80")?));
            test_support::until!(let taken = bind(); taken.is_ok(), within TIMEOUT, every 20 ms, "{taken:?}").unwrap()
        };
        let (name_server, web_server) = on(&group.network.of(HOST), take).join().unwrap();
        assert!(group.run(HOST, "doctor").out.contains("cannot have port 53"));
        let before = group.output(HOST).len();
        group.launch_node(HOST);
        group
            .wait_for_output(HOST, before, "cannot read the stored network state")
            .await;
        stays_closed(group, &denied).await;
        group.start_all().await;
        until(group, "the node names both ports", || {
            node_says(group, "DNS cannot listen") && node_says(group, "IngressUnavailable")
        })
        .await;
        assert!(!is_ready(group, HOST));
        assert!(denied.end().failed.is_empty());
        drop(name_server);
        until(group, "the node is ready", || is_ready(group, HOST) && resolves()).await;
        drop(web_server);
        until(group, "the ingress is open", || {
            ingress_answers("403") && node_says(group, "NetworkIsComplete")
        })
        .await;
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended_on(group, &[HOST]).await;
    });
}

/// Returns whether the writable memory of a process has a text.
fn has_in_memory(pid: i32, text: &str) -> bool {
    let (memory, maps) = (
        fs::File::open(format!("/proc/{pid}/mem")).unwrap(),
        fs::read_to_string(format!("/proc/{pid}/maps")).unwrap(),
    );
    maps.lines().filter(|line| line.contains(" rw-p ")).any(|line| {
        let range = line
            .split([' ', '-'])
            .take(2)
            .map(|hex| u64::from_str_radix(hex, 16).unwrap());
        let [start, end] = Vec::from_iter(range)[..] else {
            unreachable!()
        };
        // The allocator reserves a gigabyte, and uses its beginning.
        let mut bytes = vec![0; (end - start).min(128 << 20) as usize];
        let _ = memory.read_exact_at(&mut bytes, start);
        let used = Vec::from_iter(bytes.chunks(4096).filter(|page| **page != [0; 4096])).concat();
        String::from_utf8_lossy(&used).contains(text)
    })
}

fn pair(group: &Group, file: &str) -> sampan_tls::KeyPair {
    sampan_tls::files::read_pair(&group.data(HOST).join(file))
        .unwrap()
        .unwrap()
}

fn data_plane_holds(group: &Group, pair: &sampan_tls::KeyPair) -> bool {
    let mut processes = harness::leftovers::data_plane(&group.data(HOST)).into_iter();
    processes.any(|pid| has_in_memory(pid, pair.key_pem.lines().nth(2).unwrap()))
}

/// Checks that the data plane has the overlay's key and not the node's, and that the servers refuse the overlay's.
fn data_plane_reads_no_secret(group: &Group) {
    let (node, overlay) = (pair(group, "node.pem"), pair(group, "node/overlay.pem"));
    assert!(data_plane_holds(group, &overlay) && !data_plane_holds(group, &node));
    for (user, pair, is_accepted) in [("node", node, true), ("overlay", overlay, false)] {
        let [certificate, key] = ["crt", "key"].map(|extension| group.home(0).join(user).with_extension(extension));
        fs::write(&certificate, pair.cert_pem).unwrap();
        fs::write(&key, pair.key_pem).unwrap();
        for port in [6443, 7443] {
            let mut curl = group.network.command(HOST, "curl".as_ref());
            curl.args([
                "-ksS",
                "--noproxy",
                "*",
                "-m",
                "20",
                &format!("https://{}:{port}/version", ip(0)),
            ]);
            let answer = curl
                .arg("--cert")
                .arg(&certificate)
                .arg("--key")
                .arg(&key)
                .output()
                .unwrap();
            assert_eq!(answer.status.success(), is_accepted, "{user} at {port}: {answer:?}");
        }
    }
}

/// A full disk costs the node its files, while the table in Linux is newer than any file.
#[test]
fn a_start_without_file_and_servers_keeps_the_table_and_no_key_of_the_node() {
    if !have(&["busybox", "nsenter", "curl"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up_on(group, &[HOST]).await;
        data_plane_reads_no_secret(group);
        let service = format!("{}:80", group.ok(0, "get service web -o jsonpath={.spec.clusterIP}"));
        let client = Steady::begin(&of_pod(group, &clients[0]), "Service", pages(service.parse().unwrap()));
        client.answered();
        (0..SERVERS).chain([HOST]).for_each(|host| group.kill(host));
        fs::remove_file(group.data(HOST).join("node/network.json")).unwrap();
        let before = group.output(HOST).len();
        group.launch_node(HOST);
        group.wait_for_output(HOST, before, "keeps its pods running").await;
        let before = client.tally().done;
        until(group, "further requests are made", || client.tally().done > before + 10).await;
        group.start_all().await;
        until(group, "the plans are stored again", || {
            group.data(HOST).join("node/network.json").exists()
        })
        .await;
        (0..SERVERS).chain([HOST]).for_each(|host| group.kill(host));
        fs::remove_file(group.data(HOST).join("node/overlay.pem")).unwrap();
        let before = group.output(HOST).len();
        group.launch_node(HOST);
        group.wait_for_output(HOST, before, "keeps its pods running").await;
        assert!(!data_plane_holds(group, &pair(group, "node.pem")));
        assert!(group.output(HOST)[before..].contains("overlay.pem is missing"));
        group.start_all().await;
        let tally = client.end();
        assert!(tally.failed.is_empty(), "{tally:?}");
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended_on(group, &[HOST]).await;
    });
}
