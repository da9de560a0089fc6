//! Metrics of this node's network in Prometheus' text format: peers, Services, DNS, Ingresses, and failures of plugins.
use sampan_metrics::{
    Exposition,
    Value::{Counter, FloatGauge, Gauge},
    labels,
};
use sampan_node_plugins::network::{Datapath, Entry, Frontend, FrontendKey};
use sampan_overlay::{Drops, PeerStatus};
use std::collections::BTreeMap;

/// Metrics from the network controller.
#[derive(Default)]
pub struct NetworkMetrics {
    pub peers: Vec<PeerStatus>,
    /// Dropped packets that belong to no peer.
    pub drops: Drops,
    pub services: BTreeMap<String, Service>,
    /// By Service and frontend, as counted by the kernel.
    pub connections: BTreeMap<(String, String), u64>,
    /// By plugin.
    pub failures: BTreeMap<String, u64>,
    /// The metrics of the DNS server and the ingress, as text.
    pub data_plane: String,
}

/// Numbers about a port of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// Addresses and ports at which it is served.
    pub frontends: u64,
    /// Endpoints that get new connections, and terminating ones.
    pub endpoints: u64,
    pub terminating: u64,
}

/// Counts the frontends and endpoints of the wanted datapath, by Service and port. `is_served` returns whether a
/// frontend is in the kernel's datapath; the others are not counted.
pub fn services(datapath: &Datapath, is_served: impl Fn(&FrontendKey) -> bool) -> BTreeMap<String, Service> {
    let mut services: BTreeMap<String, Service> = BTreeMap::new();
    for entry in datapath.entries() {
        let Entry::Frontend(frontend) = entry else { continue };
        let known = services.entry(frontend.service.clone()).or_default();
        let (endpoints, terminating) = endpoints(frontend);
        known.frontends += u64::from(is_served(&frontend.key));
        known.endpoints = known.endpoints.max(endpoints);
        known.terminating = known.terminating.max(terminating);
    }
    services
}

/// Returns the counted connections by Service and frontend.
pub fn connections(datapath: &Datapath, counted: &BTreeMap<FrontendKey, u64>) -> BTreeMap<(String, String), u64> {
    let of_entry = |entry: &Entry| {
        let Entry::Frontend(frontend) = entry else { return None };
        let count = counted.get(&frontend.key)?;
        Some(((frontend.service.clone(), frontend.key.to_string()), *count))
    };
    datapath.entries().filter_map(of_entry).collect()
}

fn endpoints(frontend: &Frontend) -> (u64, u64) {
    let backends = &frontend.inside.backends;
    let terminating = backends.iter().filter(|backend| backend.terminating).count();
    ((backends.len() - terminating) as u64, terminating as u64)
}

impl NetworkMetrics {
    /// Returns all metrics.
    pub fn text(&self) -> String {
        let mut exposition = Exposition::default();
        add_drops(&mut exposition, "", &self.drops);
        for peer in &self.peers {
            add_peer(&mut exposition, peer);
            add_drops(&mut exposition, &peer.name, &peer.drops);
        }
        for (name, service) in &self.services {
            add_service(&mut exposition, name, service);
        }
        for ((service, frontend), count) in &self.connections {
            let help = "Connections from an address of a Service's port to an endpoint; for UDP, client ports.";
            let labels = labels(&[("service", service), ("frontend", frontend)]);
            exposition.add("sampan_service_connections_total", help, labels, Counter(*count));
        }
        for (plugin, count) in &self.failures {
            let help = "Failures of network plugins on this node.";
            let labels = labels(&[("plugin", plugin)]);
            exposition.add("sampan_network_plugin_failures_total", help, labels, Counter(*count));
        }
        exposition.text() + &self.data_plane
    }
}

/// Adds the metrics of a peer. Values that are unknown while it is disconnected are left out.
fn add_peer(exposition: &mut Exposition, peer: &PeerStatus) {
    let mut add = |name, value, help| exposition.add(name, help, labels(&[("peer", &peer.name)]), value);
    let help = "Whether there is a connection to the node.";
    add("sampan_peer_connected", Gauge(peer.connected.is_some().into()), help);
    let help = "Bytes of pod packets received from the node.";
    add("sampan_peer_received_bytes_total", Counter(peer.received.bytes), help);
    let help = "Pod packets received from the node.";
    add(
        "sampan_peer_received_packets_total",
        Counter(peer.received.packets),
        help,
    );
    let help = "Bytes of pod packets sent to the node.";
    add("sampan_peer_sent_bytes_total", Counter(peer.sent.bytes), help);
    let help = "Pod packets sent to the node.";
    add("sampan_peer_sent_packets_total", Counter(peer.sent.packets), help);
    let Some(connected) = peer.connected else { return };
    let help = "Round-trip time to the node.";
    add("sampan_peer_rtt_seconds", FloatGauge(connected.rtt.as_secs_f64()), help);
    let help = "Largest UDP payload on the path to the node.";
    add("sampan_peer_path_mtu_bytes", Gauge(connected.path_mtu.into()), help);
    let help = "QUIC packets sent on the current connection.";
    add("sampan_peer_quic_packets_sent_total", Counter(connected.sent), help);
    let help = "QUIC packets lost on the current connection.";
    add("sampan_peer_quic_packets_lost_total", Counter(connected.lost), help);
}

fn add_drops(exposition: &mut Exposition, peer: &str, drops: &Drops) {
    let help = "Dropped pod packets, by reason; the label peer is empty if they belong to no peer.";
    for (reason, count) in drops.iter() {
        let labels = labels(&[("peer", peer), ("reason", &reason.to_string())]);
        exposition.add("sampan_overlay_dropped_packets_total", help, labels, Counter(count));
    }
}

fn add_service(exposition: &mut Exposition, port: &str, service: &Service) {
    let mut add = |name, value, help| exposition.add(name, help, labels(&[("service", port)]), Gauge(value));
    let help = "Addresses and ports at which the datapath serves a Service's port.";
    add("sampan_service_frontends", service.frontends, help);
    let help = "Endpoints of a Service's port that get new connections.";
    add("sampan_service_endpoints", service.endpoints, help);
    let help = "Terminating endpoints of a Service's port.";
    add("sampan_service_terminating_endpoints", service.terminating, help);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDataPlane;
    use sampan_data_plane::{Changes, sockets, tables::IngressSockets};
    use sampan_node_plugins::network::{Backend, Destination, Fallback, Pool, Protocol, Scope};
    use sampan_overlay::{Connected, Traffic};
    use std::{net::IpAddr, time::Duration};

    fn peer(name: &str, connected: bool) -> PeerStatus {
        let address = "192.0.2.1:7444".parse().unwrap();
        PeerStatus {
            name: name.to_owned(),
            address,
            connected: connected.then_some(Connected {
                address,
                lasting: Duration::from_secs(5),
                rtt: Duration::from_micros(1500),
                sent: 10,
                lost: 1,
                path_mtu: 1452,
            }),
            received: Traffic { packets: 3, bytes: 300 },
            sent: Traffic { packets: 4, bytes: 400 },
            drops: Drops::default(),
        }
    }

    #[test]
    fn only_frontends_in_the_datapath_count() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap().into();
        let key = |at: &str| FrontendKey {
            destination: Destination::Address(address(at)),
            port: 80,
            protocol: Protocol::Tcp,
        };
        let frontend = |at: &str| {
            let backend = Backend {
                address: address("10.42.0.2"),
                port: 8080,
                weight: 1,
                local: true,
                terminating: false,
            };
            Entry::Frontend(Frontend {
                key: key(at),
                scope: Scope::External,
                service: "default/web:http".to_owned(),
                affinity_seconds: 0,
                sources: Vec::new(),
                inside: Pool {
                    backends: vec![backend],
                    otherwise: Fallback::Reject,
                },
                outside: None,
            })
        };
        let datapath = Datapath::with(["10.96.0.10", "192.0.2.1"].map(frontend));
        // The node itself listens at its address.
        let services = services(&datapath, |asked| *asked != key("192.0.2.1"));
        let expected = Service {
            frontends: 1,
            endpoints: 1,
            terminating: 0,
        };
        assert_eq!(services, BTreeMap::from([("default/web:http".to_owned(), expected)]));
    }

    #[test]
    fn figures_become_text_with_the_series_of_a_name_together() {
        let service = Service {
            frontends: 2,
            endpoints: 3,
            terminating: 1,
        };
        let (data_plane, mut changes) = (TestDataPlane::start(), Changes::default());
        let address = test_support::ports::reserve().unwrap();
        changes.set_with::<IngressSockets>(&address, &false, sockets::listen(address).unwrap().into());
        data_plane.commit(changes);
        data_plane.settle();
        let metrics = NetworkMetrics {
            peers: vec![peer("a", true), peer("b", false)],
            services: BTreeMap::from([("default/web:http".to_owned(), service)]),
            connections: BTreeMap::from([(("default/web:http".to_owned(), "10.96.0.10:80/tcp".to_owned()), 5)]),
            failures: BTreeMap::from([("mine".to_owned(), 3)]),
            data_plane: data_plane.metrics(),
            ..NetworkMetrics::default()
        };
        let text = metrics.text();
        for line in [
            "sampan_peer_connected{peer=\"a\"} 1\nsampan_peer_connected{peer=\"b\"} 0\n",
            "sampan_peer_rtt_seconds{peer=\"a\"} 0.0015\n",
            "sampan_peer_path_mtu_bytes{peer=\"a\"} 1452\n",
            "sampan_peer_quic_packets_lost_total{peer=\"a\"} 1\n",
            "sampan_peer_received_bytes_total{peer=\"b\"} 300\n",
            "sampan_service_endpoints{service=\"default/web:http\"} 3\n",
            "sampan_service_connections_total{service=\"default/web:http\",frontend=\"10.96.0.10:80/tcp\"} 5\n",
            "sampan_network_plugin_failures_total{plugin=\"mine\"} 3\n",
            "# TYPE sampan_dns_cache_hits_total counter\nsampan_dns_cache_hits_total 0\n",
            "sampan_ingress_requests_total{class=\"2xx\"} 0\n",
        ] {
            assert!(text.contains(line), "no {line:?} in {text}");
        }
        assert!(!text.contains("rtt_seconds{peer=\"b\"}"), "{text}");
        let types: Vec<&str> = text.lines().filter(|line| line.starts_with("# TYPE")).collect();
        let unique: std::collections::BTreeSet<&&str> = types.iter().collect();
        assert_eq!(types.len(), unique.len(), "each name once: {types:?}");
    }
}
