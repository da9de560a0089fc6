//! Tests that the node repairs its interface, and when it replaces its table.
use super::*;
use crate::{
    overlay::share_identity,
    testing::{TestDataPlane, credentials, in_namespace},
};
use sampan_api::{dual_stack::DualStackRange, ranges};
use sampan_sandbox::Compiler;

/// Runs a test with a started network in a namespace of its own.
pub fn with_network(test: impl FnOnce(HostNetwork, HealthReporter, &DataPlane) + Send + 'static) {
    in_namespace(|| {
        if crate::datapath::available().is_err() || std::fs::File::open("/dev/net/tun").is_err() {
            return test_support::skip!("needs nf_tables and /dev/net/tun");
        }
        let data = tempfile::tempdir().unwrap();
        let config = NetworkConfig {
            name: "here".to_owned(),
            data: data.path().to_owned(),
            cache: data.path().to_owned(),
            compiler: Compiler::Here(Default::default()),
            data_plane: None,
            ranges: ClusterRanges {
                pods: DualStackRange::of_v4("10.42.0.0/16".parse().unwrap()),
                services: DualStackRange::of_v4(ranges::SERVICES),
            },
            overlay: "127.0.0.1:0".parse().unwrap(),
            ingress: Default::default(),
            trusted_networks: tokio::sync::watch::Sender::default().subscribe(),
            acme_challenges: tokio::sync::watch::Sender::default().subscribe(),
            ingress_limits: tokio::sync::watch::Sender::default().subscribe(),
            is_rootless: false,
            ingress_settings: Default::default(),
            stores_secrets: false,
        };
        let (health, range): (_, PodCidr) = (HealthReporter::default(), "10.42.1.0/24".parse().unwrap());
        let data_plane = TestDataPlane::with_settings(crate::network::settings(&config, range));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _runtime = runtime.enter();
        let _identity = share_identity(&data_plane, &credentials());
        let mut network = HostNetwork::start(&config, range, &data_plane, health.clone());
        network.settle(&[], Datapath::default);
        assert_eq!(health.subscribe().borrow().lacking(), None);
        test(network, health, &data_plane);
    });
}

#[test]
fn the_overlays_interface_gets_its_address_and_routes_back() {
    if !test_support::programs::have(&["ip"]) {
        return;
    }
    with_network(|mut network, health, _| {
        let ip = |arguments: &str| {
            let output = test_support::programs::command("ip")
                .args(arguments.split(' '))
                .output()
                .unwrap();
            assert!(output.status.success(), "{arguments}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let (interface, before) = (network.overlay.interface.clone(), ip("-4 route show table all"));
        for damage in ["link set down dev", "-4 address flush dev", "route flush dev"] {
            ip(&format!("{damage} {interface}"));
            assert_ne!(ip("-4 route show table all"), before, "{damage}");
            network.verify();
            assert_eq!(ip("-4 route show table all"), before, "{damage}");
        }
        assert_eq!(health.subscribe().borrow().lacking(), None);
    });
}

/// Applies operations, and returns whether that has replaced the whole table.
fn replaces(network: &mut HostNetwork, ops: &[Op]) -> bool {
    let mut has_replaced = false;
    network.settle(ops, || {
        has_replaced = true;
        Datapath::default()
    });
    assert!(!network.has_pending_work());
    has_replaced
}

#[test]
fn unknown_rules_replace_the_table_only_if_there_are_pods() {
    with_network(|mut network, _, _| {
        let pod = LocalPod {
            uid: "a".into(),
            namespace: "default".into(),
            name: "a".into(),
            interface: "sp-a".into(),
            addresses: interfaces::Addresses {
                v4: [10, 42, 1, 2].into(),
                v6: None,
            },
            host_ports: Vec::new(),
        };
        let other = PodKey {
            namespace: "default".into(),
            name: "b".into(),
        };
        network.set_closed(true);
        assert!(!replaces(&mut network, &[Op::Set(deny_all(&other))]));
        network.pod_up(pod.clone());
        assert!(replaces(&mut network, &[]), "the first pod is closed");
        network.pod_down(&pod.uid);
        assert!(replaces(&mut network, &[]), "the rules of the last pod go");
        network.set_closed(false);
        assert!(!replaces(&mut network, &[]));
        network.pod_up(pod);
        for is_closed in [true, false] {
            network.set_closed(is_closed);
            assert!(replaces(&mut network, &[]));
        }
    });
}
