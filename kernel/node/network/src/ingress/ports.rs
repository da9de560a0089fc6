//! Decides which of its ports the ingress holds. It leaves a port to a Service or a pod that has it already, and to the
//! pod that replaces this one. `occupied` has the ports that others use without declaring them.
//!
//! For load balancers the plugin `load-balancer` decides once for all nodes, and records the port in the Service's status.
//! That record also wins against an ingress that took the port at the same time.
//!
//! Keeps the invariant N13 of `docs/internals/networking.md`.
mod occupied;

use crate::{config::IngressAddresses, datapath::Listener, host_ports, local_pod::HostPort};
use k8s_openapi::api::core::v1::Pod;
use occupied::OccupiedPorts;
use sampan_api::{
    Key, Object,
    ingress_references::INGRESSES,
    pod_model,
    views::{Condition, IngressSpec, List, PodSpec, PodStatus, ServicePort, ServiceSpec, ServiceStatus},
};
use sampan_client::{NodeEvent, ObjectReference};
use sampan_data_plane::sockets;
use sampan_node_plugins::{
    ObjectChange, ObjectIndex,
    ingress::HostName,
    network::{Bounds, PodKey, Protocol},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

/// The type of a Service's condition for a TCP port of the nodes, without the number.
const RECORDED_PORT: &str = "ports.sampan.dev/TCP-";

/// Time for which the ports of a pod that has ended wait for the next pod of its controller.
const REPLACEMENT_TIME: Duration = Duration::from_secs(30);

/// The request of a Service or a pod for a TCP port.
#[derive(Default)]
struct Claim {
    port: u16,
    /// None: all addresses of the node.
    address: Option<IpAddr>,
    is_recorded: bool,
    /// The pod has `hostNetwork`, so it binds the port itself.
    is_bound: bool,
    /// The pod has a controller, which may replace it.
    is_controlled: bool,
}

impl Claim {
    fn conflicts_with(&self, socket: SocketAddr) -> bool {
        let at = socket.ip();
        let is_there = self.address.is_none_or(|address| address == at);
        let overlaps = if self.is_bound {
            is_there || at.is_unspecified()
        } else {
            // No connection to a loopback address is redirected.
            is_there && !at.is_loopback()
        };
        self.port == socket.port() && overlaps
    }
}

/// The claim of a pod that has ended, and may be replaced.
struct FormerClaim {
    pod: Key,
    claim: Claim,
    /// None until the next [`IngressPorts::settle`].
    expires: Option<Instant>,
}

#[derive(Default)]
pub struct IngressPorts {
    configured: BTreeSet<u16>,
    /// The ingress' sockets, while an Ingress names a host.
    wanted: Vec<SocketAddr>,
    /// The ports that the ingress holds. None: the previous agent stored no ports, so it held all that it wanted.
    held: Option<BTreeSet<u16>>,
    /// The claims for configured ports.
    claims: BTreeMap<Key, Vec<Claim>>,
    former_claims: Vec<FormerClaim>,
    occupied: OccupiedPorts,
    /// `held` is still as the previous agent stored it.
    is_resuming: bool,
    /// The time of a failed bind that [`IngressPorts::settle`] has not handled yet.
    failed_at: Option<Instant>,
    /// The wanted ports that others have.
    holders: BTreeMap<u16, Key>,
    /// The Ingresses or the holders have changed since the last events.
    stale: bool,
    /// The uids of Ingresses with the messages that they got.
    reported: BTreeSet<(String, String)>,
}

impl IngressPorts {
    /// `held` are the ports that the previous agent stored.
    pub fn new(addresses: &IngressAddresses, held: Option<BTreeSet<u16>>) -> Self {
        let configured: BTreeSet<u16> = addresses.ports().collect();
        IngressPorts {
            // After a change of the configured ports, a missing one says nothing about its holder.
            is_resuming: held.as_ref().is_some_and(|held| held.is_subset(&configured)),
            configured,
            held,
            ..Self::default()
        }
    }

    /// Applies a change of an object of any resource. `bounds` must have it already.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange, bounds: &Bounds) {
        let is_here = || {
            let namespace = key.namespace.to_string();
            let name = key.name.to_string();
            bounds.pods.contains(&PodKey { namespace, name })
        };
        let mut claims = match (&*key.resource, object.as_deref()) {
            ("services", Some(service)) => of_service(service),
            ("pods", pod) => {
                let on_host = pod.is_some_and(|pod| is_on_host(pod, &bounds.node));
                let pod = pod.filter(|pod| (on_host || is_here()) && !has_ended(pod));
                self.occupied.set_pod(key, pod.filter(|_| on_host));
                pod.map(|pod| of_pod(pod, on_host)).unwrap_or_default()
            }
            _ => Vec::new(),
        };

        claims.retain(|claim| self.configured.contains(&claim.port));
        if claims.is_empty() {
            let before = self.claims.remove(key).into_iter().flatten();
            let former = before.filter(|claim| claim.is_controlled).map(|claim| FormerClaim {
                pod: key.clone(),
                claim,
                expires: None,
            });
            self.former_claims.extend(former);
        } else {
            self.claims.insert(key.clone(), claims);
        }
    }

    /// Sets the sockets that the ingress needs, and releases all other ports.
    pub fn want(&mut self, sockets: Vec<SocketAddr>) {
        let ports: BTreeSet<u16> = sockets.iter().map(SocketAddr::port).collect();
        self.held = Some(self.held.as_ref().map_or_else(|| ports.clone(), |held| held & &ports));
        self.occupied.retain(|port| ports.contains(&port));
        self.wanted = sockets;
        self.stale = true;
    }

    /// Returns whether an Ingress names a host.
    pub fn are_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    pub fn held(&self) -> Option<&BTreeSet<u16>> {
        self.held.as_ref()
    }

    /// Records that another socket has a held port. If that may be a pod's, the next [`IngressPorts::settle`] releases the
    /// port. Otherwise it stays held, and the caller tries again.
    pub fn bind_failed(&mut self, port: u16) {
        let is_held = self.held.as_ref().is_some_and(|held| held.contains(&port));
        if is_held && self.occupied.has_pods() {
            self.occupied.insert(port, true);
            self.failed_at = Some(Instant::now());
        }
    }

    /// Returns the wanted ports that are not held because a program uses them, or did lately, that no object names.
    pub fn withheld(&self) -> BTreeSet<u16> {
        self.occupied.in_use()
    }

    /// Returns the time at which [`IngressPorts::settle`] must run again.
    pub fn due(&self) -> Option<Instant> {
        let expiries = self.former_claims.iter().filter_map(|former| former.expires);
        expiries.chain(self.failed_at).chain(self.occupied.due()).min()
    }

    /// Takes the wanted ports that are free, once Services and pods are known. Returns the sockets at the held ports.
    pub fn settle(&mut self, objects: &ObjectIndex) -> Vec<Listener> {
        self.settle_at(objects, Instant::now(), sockets::is_in_use)
    }

    fn settle_at(
        &mut self,
        objects: &ObjectIndex,
        now: Instant,
        is_in_use: impl Fn(SocketAddr) -> bool,
    ) -> Vec<Listener> {
        self.failed_at = None;
        self.former_claims
            .retain_mut(|former| now < *former.expires.get_or_insert(now + REPLACEMENT_TIME));
        let Some(held) = &mut self.held else { return Vec::new() };

        let wanted = self.wanted.iter().map(SocketAddr::port);
        if std::mem::take(&mut self.is_resuming) {
            // The previous agent left these ports to others, whose pods may be restarting now.
            for port in wanted.clone().filter(|port| !held.contains(port)) {
                self.occupied.insert(port, false);
            }
        }
        held.retain(|port| !self.occupied.contains(*port));

        let mut holders = BTreeMap::new();
        for socket in &self.wanted {
            let wins =
                |claim: &Claim| claim.conflicts_with(*socket) && (claim.is_recorded || !held.contains(&claim.port));
            let present = self.claims.iter().find(|(_, claims)| claims.iter().any(wins));
            let former = self.former_claims.iter().find(|former| wins(&former.claim));
            let holder = present.map(|(key, _)| key).or(former.map(|former| &former.pod));
            holders.extend(holder.map(|key| (socket.port(), key.clone())));
        }
        self.occupied.retain(|port| !holders.contains_key(&port));

        if objects.is_synced("services") && objects.is_synced("pods") {
            let is_taken = |port: u16| self.wanted.iter().any(|at| at.port() == port && is_in_use(*at));
            self.occupied.release(now, is_taken);
            held.extend(wanted.filter(|port| !self.occupied.contains(*port)));
        }
        held.retain(|port| !holders.contains_key(port));

        self.stale |= holders != self.holders;
        self.holders = holders;
        let sockets = self.wanted.iter().filter(|socket| held.contains(&socket.port()));
        sockets.map(|socket| (*socket, Protocol::Tcp)).collect()
    }

    /// Returns the new warnings for the Ingresses of the hosts that are served.
    pub fn events(&mut self, objects: &ObjectIndex, is_served: impl Fn(&HostName) -> bool) -> Vec<NodeEvent> {
        if !std::mem::take(&mut self.stale) {
            return Vec::new();
        }

        let before = std::mem::take(&mut self.reported);
        let mut events = Vec::new();
        for (port, holder) in &self.holders {
            let kind = if &*holder.resource == "pods" { "pod" } else { "Service" };
            let message = format!(
                "requests to port {port}/TCP do not reach the Ingress, because the {kind} {}/{} has that port: set \
                 ingressClassName to the class of the controller behind it, or start the nodes with other ports \
                 (--ingress-http, --ingress-https)",
                holder.namespace, holder.name
            );
            for (key, ingress) in objects
                .of(INGRESSES)
                .filter(|(_, ingress)| hosts(ingress).iter().any(&is_served))
            {
                let report = (ingress.metadata.uid.clone(), message.clone());
                events.extend((!before.contains(&report)).then(|| event(key, &report)));
                self.reported.insert(report);
            }
        }
        events
    }
}

fn hosts(ingress: &Object) -> Vec<HostName> {
    let spec = ingress.field_value("spec");
    let spec = IngressSpec::new(&spec);
    let of_rules = spec.rules().iter().map(|rule| HostName::of_rule(rule.host()));
    of_rules
        .chain(spec.default_backend().is_set().then_some(HostName::Any))
        .collect()
}

fn event(key: &Key, (uid, message): &(String, String)) -> NodeEvent {
    NodeEvent::warning(ObjectReference::ingress(key, uid), "PortConflict", message.clone())
}

fn of_service(service: &Object) -> Vec<Claim> {
    let spec = service.field_value("spec");
    let spec = ServiceSpec::new(&spec);
    let is_balancer = spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER;
    let status = if is_balancer {
        service.field_value("status")
    } else {
        Value::Null
    };
    let status = ServiceStatus::new(&status);

    let balanced = status.load_balancer().ingress().iter().map(|one| one.ip());
    let addresses = spec.external_ips().iter().chain(balanced);
    let addresses: Vec<IpAddr> = addresses.filter_map(|address| address.parse().ok()).collect();
    let conditions = List::<Condition<'_>>::new(status.conditions());

    let mut claims = Vec::new();
    let mut claim = |number: i64, address, is_recorded| {
        if let Ok(port @ 1..) = u16::try_from(number) {
            claims.push(Claim {
                port,
                address,
                is_recorded,
                ..Claim::default()
            });
        }
    };
    let is_tcp = |port: &ServicePort<'_>| port.protocol() == ServicePort::PROTOCOL_TCP;
    for port in spec.ports().iter().filter(is_tcp) {
        let record = format!("{RECORDED_PORT}{}", port.port());
        if conditions.iter().any(|condition| condition.type_() == record) {
            claim(port.port(), None, true);
        }
        for address in &addresses {
            claim(port.port(), Some(*address), false);
        }
        claim(port.node_port(), None, false);
    }
    claims
}

/// Returns whether a pod has `hostNetwork` and is on this node.
fn is_on_host(pod: &Object, node: &str) -> bool {
    // All pods of the cluster pass here.
    if !pod.may_mention("spec", "hostNetwork") {
        return false;
    }
    let spec = pod.field_value("spec");
    let spec = PodSpec::new(&spec);
    spec.host_network() && spec.node_name() == node
}

fn has_ended(pod: &Object) -> bool {
    pod_model::is_finished(PodStatus::new(&pod.field_value("status")).phase())
}

/// With `hostNetwork`, the server makes each `containerPort` a `hostPort`.
fn of_pod(pod: &Object, on_host: bool) -> Vec<Claim> {
    let ports = host_ports::of(&Pod {
        spec: pod.field("spec").ok(),
        ..Pod::default()
    });
    let ports = ports.into_iter().filter(|port| port.protocol == Protocol::Tcp);
    let claim = |port: HostPort| Claim {
        port: port.number,
        address: port.address,
        is_recorded: false,
        is_bound: on_host,
        is_controlled: pod.metadata.controller().is_some(),
    };
    ports.map(claim).collect()
}

#[cfg(test)]
#[path = "ports_tests.rs"]
mod tests;
