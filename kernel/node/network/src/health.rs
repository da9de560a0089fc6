//! The parts of the node's network that do not work now, for the conditions of the `Node` object.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};
use tokio::sync::watch;

/// Limit of the problems in one message.
const MAX_SHOWN: usize = 8;

/// A part that can fail. Pods need those before `Ingress`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Overlay,
    Datapath,
    Dns,
    DataPlane,
    Ingress,
    /// The data plane of an earlier version still serves.
    Upgrade,
    Plugins,
    Peers,
    Endpoints,
    PolicyRules,
    /// The table that closes pods while the main table is missing.
    Guard,
    /// The queue for connections to workloads without replicas.
    Waking,
    /// The ingress at the addresses of the second IP family.
    IngressFamily,
    Gateways,
    DirectRoutes,
    Port(SocketAddr),
}

/// The state of the network.
#[derive(Clone, Debug, Default)]
pub struct NetworkHealth {
    /// True once there are plans of plugins, now or from before the last start.
    pub is_established: bool,
    /// The nodes to which the packets of pods go without encryption.
    pub direct_peers: BTreeSet<String>,
    problems: BTreeMap<Part, String>,
}

impl NetworkHealth {
    pub fn is_ready(&self) -> bool {
        self.is_established && self.lacking().is_none()
    }

    /// Returns why pods have no network, or only part of it.
    pub fn lacking(&self) -> Option<String> {
        message(self.problems.range(..Part::Ingress))
    }

    /// Returns the reason and the message of failures that pods can run with. One object may cause these on all nodes at
    /// once, so they must not lead to evictions.
    pub fn degraded(&self) -> Option<(&'static str, String)> {
        let problems = self.problems.range(Part::Ingress..);
        let reason = match problems.clone().next()?.0 {
            // The plugin `load-balancer` reads this reason.
            Part::Ingress => "IngressUnavailable",
            Part::Gateways => "GatewayUnavailable",
            Part::Endpoints => "TooManyEndpoints",
            Part::PolicyRules => "TooManyRules",
            Part::Guard => "GuardUnavailable",
            Part::Waking => "WakingUnavailable",
            Part::Peers => "PeerUnreachable",
            Part::DirectRoutes => "DirectRoutesUnavailable",
            Part::Upgrade => "DataPlaneOutdated",
            Part::Plugins => "PluginFailed",
            _ => "PortUnavailable",
        };
        Some((reason, message(problems)?))
    }
}

fn message<'a>(problems: impl Iterator<Item = (&'a Part, &'a String)>) -> Option<String> {
    let shown = Vec::from_iter(problems.take(MAX_SHOWN).map(|(_, problem)| problem.as_str()));
    (!shown.is_empty()).then(|| shown.join("; "))
}

/// Collects the reports of the parts. Copies share the state.
#[derive(Clone, Default)]
pub struct HealthReporter(watch::Sender<NetworkHealth>);

impl HealthReporter {
    pub fn subscribe(&self) -> watch::Receiver<NetworkHealth> {
        self.0.subscribe()
    }

    pub fn is_established(&self) -> bool {
        self.0.borrow().is_established
    }

    pub fn establish(&self) {
        self.0
            .send_if_modified(|health| !std::mem::replace(&mut health.is_established, true));
    }

    pub fn direct_peers(&self) -> BTreeSet<String> {
        self.0.borrow().direct_peers.clone()
    }

    pub fn set_direct_peers(&self, peers: BTreeSet<String>) {
        self.0
            .send_if_modified(|health| std::mem::replace(&mut health.direct_peers, peers) != health.direct_peers);
    }

    /// Sets or clears the problem of a part, and logs a change.
    pub fn set(&self, part: Part, problem: Option<String>) {
        let has_changed = self.0.send_if_modified(|health| match &problem {
            Some(text) => health.problems.insert(part, text.clone()) != problem,
            None => health.problems.remove(&part).is_some(),
        });
        match problem {
            _ if !has_changed => {}
            Some(problem) => tracing::error!(problem, "the node's network is incomplete"),
            None => tracing::info!(?part, "a problem of the node's network has ended"),
        }
    }
}
