//! Tests that the node repairs its interface.
use super::*;
use crate::testing::{credentials, in_namespace};
use sampan_api::ranges;
use sampan_sandbox::Compiler;

/// Runs a test with a started network in a namespace of its own.
pub fn with_network(test: impl FnOnce(HostNetwork, HealthReporter) + Send + 'static) {
    in_namespace(|| {
        if crate::datapath::available().is_err() || std::fs::File::open("/dev/net/tun").is_err() {
            return skips::skip!("needs nf_tables and /dev/net/tun");
        }
        let data = tempfile::tempdir().unwrap();
        let config = NetworkConfig {
            name: "here".to_owned(),
            data: data.path().to_owned(),
            cache: data.path().to_owned(),
            compiler: Compiler::Here(Default::default()),
            ranges: ClusterRanges {
                pods: DualStackRange::of_v4("10.42.0.0/16".parse().unwrap()),
                services: DualStackRange::of_v4(ranges::SERVICES),
            },
            overlay: "127.0.0.1:0".parse().unwrap(),
            ingress: Default::default(),
            trusted_proxies: Vec::new(),
            stores_secrets: false,
        };
        let health = HealthReporter::default();
        let mut network = HostNetwork::start(&config, "10.42.1.0/24".parse().unwrap(), credentials(), health.clone());
        network.settle(&[], Datapath::default);
        assert_eq!(health.subscribe().borrow().lacking(), None);
        test(network, health);
    });
}

#[test]
fn the_overlays_interface_gets_its_address_and_routes_back() {
    if !skips::programs::have(&["ip"]) {
        return;
    }
    with_network(|mut network, health| {
        let ip = |arguments: &str| {
            let output = skips::programs::command("ip")
                .args(arguments.split(' '))
                .output()
                .unwrap();
            assert!(output.status.success(), "{arguments}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let (interface, before) = (
            network.overlay_instance.config.tun.clone(),
            ip("-4 route show table all"),
        );
        for damage in ["link set down dev", "-4 address flush dev", "route flush dev"] {
            ip(&format!("{damage} {interface}"));
            assert_ne!(ip("-4 route show table all"), before, "{damage}");
            network.verify();
            assert_eq!(ip("-4 route show table all"), before, "{damage}");
        }
        assert_eq!(health.subscribe().borrow().lacking(), None);
    });
}
