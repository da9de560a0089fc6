//! Metrics of this node's network in Prometheus' text format: peers, Services, DNS, Ingresses, and failures of plugins.
use sampan_overlay::{Drops, PeerStatus};
use sampan_sandbox::network::{Datapath, Entry, Frontend, FrontendKey};
use std::{collections::BTreeMap, fmt::Write as _};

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
    /// The ingress' own counters, by name.
    pub ingress: Vec<(&'static str, u64)>,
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

/// Text in Prometheus' format, which requires that all series of a metric are consecutive.
#[derive(Default)]
struct PrometheusText(String);

impl PrometheusText {
    fn kind(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn line(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        let escape = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let pairs: Vec<String> = labels
            .iter()
            .map(|(name, value)| format!("{name}=\"{}\"", escape(value)))
            .collect();
        let braces = if pairs.is_empty() {
            String::new()
        } else {
            format!("{{{}}}", pairs.join(","))
        };
        let _ = writeln!(self.0, "{name}{braces} {value}");
    }

    fn family<T>(&mut self, (name, kind, help): (&str, &str, &str), of: &[T], lines: impl Fn(&mut Self, &str, &T)) {
        if !of.is_empty() {
            self.kind(name, kind, help);
            of.iter().for_each(|one| lines(self, name, one));
        }
    }
}

type ServiceMetric = (&'static str, &'static str, fn(&Service) -> u64);
type PeerMetric = (&'static str, &'static str, &'static str, fn(&PeerStatus) -> Option<f64>);

/// Metrics of each peer. Values that are unknown while a peer is disconnected are left out.
const PEERS: &[PeerMetric] = &[
    (
        "sampan_peer_connected",
        "gauge",
        "Whether there is a connection to the node.",
        |peer| Some(f64::from(u8::from(peer.connected.is_some()))),
    ),
    (
        "sampan_peer_rtt_seconds",
        "gauge",
        "Round-trip time to the node.",
        |peer| peer.connected.map(|connected| connected.rtt.as_secs_f64()),
    ),
    (
        "sampan_peer_path_mtu_bytes",
        "gauge",
        "Largest UDP payload on the path to the node.",
        |peer| peer.connected.map(|connected| f64::from(connected.path_mtu)),
    ),
    (
        "sampan_peer_quic_packets_sent_total",
        "counter",
        "QUIC packets sent on the current connection.",
        |peer| peer.connected.map(|connected| connected.sent as f64),
    ),
    (
        "sampan_peer_quic_packets_lost_total",
        "counter",
        "QUIC packets lost on the current connection.",
        |peer| peer.connected.map(|connected| connected.lost as f64),
    ),
    (
        "sampan_peer_received_bytes_total",
        "counter",
        "Bytes of pod packets received from the node.",
        |peer| Some(peer.received.bytes as f64),
    ),
    (
        "sampan_peer_received_packets_total",
        "counter",
        "Pod packets received from the node.",
        |peer| Some(peer.received.packets as f64),
    ),
    (
        "sampan_peer_sent_bytes_total",
        "counter",
        "Bytes of pod packets sent to the node.",
        |peer| Some(peer.sent.bytes as f64),
    ),
    (
        "sampan_peer_sent_packets_total",
        "counter",
        "Pod packets sent to the node.",
        |peer| Some(peer.sent.packets as f64),
    ),
];

impl NetworkMetrics {
    /// Returns all metrics. `dns` are the counters of the DNS server, by name.
    pub fn text(&self, dns: &[(&'static str, u64)]) -> String {
        let mut text = PrometheusText::default();
        for (name, kind, help, value) in PEERS {
            text.family((name, kind, help), &self.peers, |text, name, peer| {
                if let Some(value) = value(peer) {
                    text.line(name, &[("peer", &peer.name)], value);
                }
            });
        }
        let name = "sampan_overlay_dropped_packets_total";
        text.kind(
            name,
            "counter",
            "Dropped pod packets, by reason; the label peer is empty if they belong to no peer.",
        );
        for (reason, count) in self.drops.iter() {
            text.line(name, &[("peer", ""), ("reason", &reason.to_string())], count as f64);
        }
        for peer in &self.peers {
            for (reason, count) in peer.drops.iter() {
                text.line(
                    name,
                    &[("peer", &peer.name), ("reason", &reason.to_string())],
                    count as f64,
                );
            }
        }
        self.services_text(&mut text);
        let failures: Vec<_> = self.failures.iter().collect();
        let what = (
            "sampan_network_plugin_failures_total",
            "counter",
            "Failures of network plugins on this node.",
        );
        text.family(what, &failures, |text, name, (plugin, count)| {
            text.line(name, &[("plugin", plugin)], **count as f64);
        });
        for counters in [dns, &self.ingress] {
            counted(&mut text, counters);
        }
        text.0
    }

    fn services_text(&self, text: &mut PrometheusText) {
        let services: Vec<_> = self.services.iter().collect();
        let columns: [ServiceMetric; 3] = [
            (
                "sampan_service_frontends",
                "Addresses and ports at which the datapath serves a Service's port.",
                |one| one.frontends,
            ),
            (
                "sampan_service_endpoints",
                "Endpoints of a Service's port that get new connections.",
                |one| one.endpoints,
            ),
            (
                "sampan_service_terminating_endpoints",
                "Terminating endpoints of a Service's port.",
                |one| one.terminating,
            ),
        ];
        for (name, help, value) in columns {
            text.family((name, "gauge", help), &services, |text, name, (service, one)| {
                text.line(name, &[("service", service)], value(one) as f64);
            });
        }
        let connections: Vec<_> = self.connections.iter().collect();
        let what = (
            "sampan_service_connections_total",
            "counter",
            "Connections from an address of a Service's port to an endpoint; for UDP, client ports.",
        );
        text.family(what, &connections, |text, name, ((service, frontend), count)| {
            text.line(name, &[("service", service), ("frontend", frontend)], **count as f64);
        });
    }
}

/// Writes counters whose names contain their labels.
fn counted(text: &mut PrometheusText, counters: &[(&'static str, u64)]) {
    let mut last = "";
    for (name, value) in counters {
        let family = name.split('{').next().unwrap_or_default();
        if family != last {
            let kind = if family.ends_with("_total") { "counter" } else { "gauge" };
            let _ = writeln!(text.0, "# TYPE {family} {kind}");
            last = family;
        }
        let _ = writeln!(text.0, "{name} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_overlay::{Connected, Traffic};
    use sampan_sandbox::network::{Backend, Destination, Fallback, Pool, Protocol, Scope};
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
        let metrics = NetworkMetrics {
            peers: vec![peer("a", true), peer("b", false)],
            services: BTreeMap::from([("default/web:http".to_owned(), service)]),
            connections: BTreeMap::from([(("default/web:http".to_owned(), "10.96.0.10:80/tcp".to_owned()), 5)]),
            failures: BTreeMap::from([("mine".to_owned(), 3)]),
            ingress: vec![("sampan_ingress_requests_total{class=\"2xx\"}", 7)],
            ..NetworkMetrics::default()
        };
        let text = metrics.text(&[("sampan_dns_cache_hits_total", 9)]);
        for line in [
            "sampan_peer_connected{peer=\"a\"} 1\nsampan_peer_connected{peer=\"b\"} 0\n",
            "sampan_peer_rtt_seconds{peer=\"a\"} 0.0015\n",
            "sampan_peer_path_mtu_bytes{peer=\"a\"} 1452\n",
            "sampan_peer_quic_packets_lost_total{peer=\"a\"} 1\n",
            "sampan_peer_received_bytes_total{peer=\"b\"} 300\n",
            "sampan_service_endpoints{service=\"default/web:http\"} 3\n",
            "sampan_service_connections_total{service=\"default/web:http\",frontend=\"10.96.0.10:80/tcp\"} 5\n",
            "sampan_network_plugin_failures_total{plugin=\"mine\"} 3\n",
            "# TYPE sampan_dns_cache_hits_total counter\nsampan_dns_cache_hits_total 9\n",
            "sampan_ingress_requests_total{class=\"2xx\"} 7\n",
        ] {
            assert!(text.contains(line), "no {line:?} in {text}");
        }
        assert!(!text.contains("rtt_seconds{peer=\"b\"}"), "{text}");
        let types: Vec<&str> = text.lines().filter(|line| line.starts_with("# TYPE")).collect();
        let unique: std::collections::BTreeSet<&&str> = types.iter().collect();
        assert_eq!(types.len(), unique.len(), "each name once: {types:?}");
    }
}
