//! Network policies for the connections of the node's own proxy.
use crate::datapath::{entries::*, lab::*, traffic::*};
use rustix::{process::Uid, thread::set_thread_res_uid};
use sampan_data_plane::{node_sockets, signals};
use sampan_network::datapath::create_guard;
use sampan_node_plugins::network::Protocol;
use std::net::{SocketAddr, TcpStream};

/// Runs a function on the node, as the user of the data plane's worker.
fn as_worker<T: Send>(lab: &Lab, act: impl FnOnce() -> T + Send) -> T {
    lab.node.within(|| {
        let user = Uid::from_raw(signals::USER);
        set_thread_res_uid(user, user, user).unwrap();
        act()
    })
}

pub fn proxy_reaches(lab: &Lab, address: impl ToString, port: u16) -> bool {
    let to = SocketAddr::new(address.to_string().parse().unwrap(), port);
    as_worker(lab, || TcpStream::connect_timeout(&to, NO_RESPONSE_TIMEOUT).is_ok())
}

#[test]
fn the_proxy_needs_a_rule_and_the_rest_of_the_node_does_not() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.servers.start(&lab.node, "node", 9090);
    let (key, closed, open) = (lab.pods[0].key.clone(), lab.pods[0].address(), lab.pods[1].address());
    lab.set(&entries([tcp(pool(&[closed]))]));
    lab.set(&[rules(&key, Some(Vec::new()), None)]);

    assert!(!proxy_reaches(&lab, closed, 8080) && !proxy_reaches(&lab, SERVICE, 80));
    assert!(
        proxy_reaches(&lab, open, 8080) && proxy_reaches(&lab, GATEWAY, 9090) && proxy_reaches(&lab, OUTSIDE, 8080)
    );

    // Probes pass, and so do the connections that the worker forwards from `localhost`.
    assert_eq!(ask(&lab.node, closed, 8080).0, "pod2");
    as_worker(&lab, || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let connect = async { tokio::time::timeout(TIMEOUT, node_sockets::tcp(SocketAddr::new(closed, 8080))).await };
        runtime.block_on(connect).unwrap().unwrap();
    });

    let admit = |port| {
        rules(
            &key,
            Some(vec![allow(Some("proxies"), Some(&[(Protocol::Tcp, port, port)]))]),
            None,
        )
    };
    lab.set(&[peers("proxies", &[host(GATEWAY.into())]), admit(8080)]);
    assert!(proxy_reaches(&lab, closed, 8080));
    lab.set(&[admit(80)]);
    assert!(!proxy_reaches(&lab, closed, 8080));
}

#[test]
fn no_flush_opens_a_pod_to_the_proxy() {
    or_skip!();
    let mut lab = Lab::of(2);
    if lab.listing().is_none() {
        return;
    }
    let policy = [rules(&lab.pods[0].key, Some(Vec::new()), None)];
    let _guard = lab.node.within(|| create_guard(&lab.settings)).unwrap();

    for flushed in [
        "map inet TABLE rules-in4",
        "chain inet TABLE receiving",
        "chain inet TABLE proxying",
        "ruleset",
    ] {
        lab.open();
        let pods = lab.links();
        lab.act(|datapath| datapath.replace_with(&policy, &pods)).unwrap();
        assert!(proxy_reaches(&lab, lab.pods[1].address(), 8080));

        lab.node.nft(&[&format!("flush {}", flushed.replace("TABLE", TABLE))]);
        assert!(!proxy_reaches(&lab, lab.pods[0].address(), 8080), "{flushed}");
        assert_eq!(ask(&lab.node, lab.pods[0].address(), 8080).0, "pod2");
    }
}
