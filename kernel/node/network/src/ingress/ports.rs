//! Decides which of its ports the ingress holds. It leaves a port to a Service or a pod that has it already: the datapath
//! then redirects connections before they reach the ingress' socket.
//!
//! For load balancers the plugin `load-balancer` decides once for all nodes, and records the port in the Service's status.
//! That record also wins against an ingress that took the port at the same time.
//!
//! Keeps the invariant N13 of `docs/internals/networking.md`.
use super::options::IngressOptions;
use crate::{config::IngressAddresses, datapath::Listener, host_ports, local_pod::HostPort};
use k8s_openapi::api::core::v1::Pod;
use sampan_api::{Key, Object};
use sampan_client::{NodeEvent, ObjectReference};
use sampan_node_plugins::{
    ObjectChange, ObjectIndex,
    ingress::HostName,
    network::{Bounds, PodKey, Protocol},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The type of a Service's condition for a TCP port of the nodes, without the number.
const RECORDED_PORT: &str = "ports.sampan.dev/TCP-";

/// The request of a Service or a pod for a TCP port.
struct Claim {
    port: u16,
    /// None: all addresses of the node.
    address: Option<IpAddr>,
    is_recorded: bool,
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
        IngressPorts {
            configured: addresses.ports().collect(),
            held,
            ..Self::default()
        }
    }

    /// Applies a change of an object of any resource. `bounds` must have it already.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange, bounds: &Bounds) {
        let is_here = || {
            let (namespace, name) = (key.namespace.to_string(), key.name.to_string());
            bounds.pods.contains(&PodKey { namespace, name })
        };
        let mut claims = match (&*key.resource, object) {
            ("services", Some(service)) => of_service(service),
            ("pods", Some(pod)) if is_here() => of_pod(pod),
            _ => Vec::new(),
        };
        claims.retain(|claim| self.configured.contains(&claim.port));
        if claims.is_empty() {
            self.claims.remove(key);
        } else {
            self.claims.insert(key.clone(), claims);
        }
    }

    /// Sets the sockets that the ingress needs, and releases all other ports.
    pub fn want(&mut self, sockets: Vec<SocketAddr>) {
        let ports: BTreeSet<u16> = sockets.iter().map(SocketAddr::port).collect();
        self.held = Some(self.held.as_ref().map_or_else(|| ports.clone(), |held| held & &ports));
        (self.wanted, self.stale) = (sockets, true);
    }

    /// Returns whether an Ingress names a host.
    pub fn are_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    pub fn held(&self) -> Option<&BTreeSet<u16>> {
        self.held.as_ref()
    }

    /// Takes the wanted ports that are free, once Services and pods are known. Returns the sockets at the held ports.
    pub fn settle(&mut self, objects: &ObjectIndex) -> Vec<Listener> {
        let Some(held) = &mut self.held else { return Vec::new() };
        let mut holders = BTreeMap::new();
        // No connection to a loopback address is redirected.
        for socket in self.wanted.iter().filter(|socket| !socket.ip().is_loopback()) {
            let wins = |claim: &Claim| {
                let is_there = claim.address.is_none_or(|address| address == socket.ip());
                claim.port == socket.port() && is_there && (claim.is_recorded || !held.contains(&claim.port))
            };
            let holder = self.claims.iter().find(|(_, claims)| claims.iter().any(wins));
            holders.extend(holder.map(|(key, _)| (socket.port(), key.clone())));
        }
        if objects.is_synced("services") && objects.is_synced("pods") {
            held.extend(self.wanted.iter().map(SocketAddr::port));
        }
        held.retain(|port| !holders.contains_key(port));
        self.stale |= holders != self.holders;
        self.holders = holders;
        let sockets = self.wanted.iter().filter(|socket| held.contains(&socket.port()));
        sockets.map(|socket| (*socket, Protocol::Tcp)).collect()
    }

    /// Returns the new warnings for the Ingresses of the hosts that are served.
    pub fn events(
        &mut self,
        objects: &ObjectIndex,
        ingresses: &IngressOptions,
        is_served: impl Fn(&HostName) -> bool,
    ) -> Vec<NodeEvent> {
        if !std::mem::take(&mut self.stale) {
            return Vec::new();
        }
        let (before, mut events) = (std::mem::take(&mut self.reported), Vec::new());
        for (port, holder) in &self.holders {
            let kind = if &*holder.resource == "pods" { "pod" } else { "Service" };
            let message = format!(
                "requests to port {port}/TCP do not reach the Ingress, because the {kind} {}/{} has that port: set \
                 ingressClassName to the class of the controller behind it, or start the nodes with other ports \
                 (--ingress-http, --ingress-https)",
                holder.namespace, holder.name
            );
            for key in ingresses.with_host(&is_served) {
                let Some(ingress) = objects.get(key) else { continue };
                let report = (ingress.metadata.uid.clone(), message.clone());
                events.extend((!before.contains(&report)).then(|| event(key, &report)));
                self.reported.insert(report);
            }
        }
        events
    }
}

fn event(key: &Key, (uid, message): &(String, String)) -> NodeEvent {
    NodeEvent::warning(ObjectReference::ingress(key, uid), "PortConflict", message.clone())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn of_service(service: &Object) -> Vec<Claim> {
    let (spec, mut status) = (service.field_value("spec"), service.field_value("status"));
    if spec["type"] != "LoadBalancer" {
        status = Value::Null;
    }
    let balanced = items(&status["loadBalancer"]["ingress"]).map(|one| &one["ip"]);
    let addresses = items(&spec["externalIPs"]).chain(balanced);
    let addresses: Vec<IpAddr> = addresses.filter_map(|address| address.as_str()?.parse().ok()).collect();
    let mut claims = Vec::new();
    for port in items(&spec["ports"]).filter(|port| port["protocol"].as_str().is_none_or(|by| by == "TCP")) {
        let mut claim = |field: &str, address, is_recorded| {
            let number = port[field].as_u64().and_then(|number| u16::try_from(number).ok());
            claims.extend(number.map(|port| Claim {
                port,
                address,
                is_recorded,
            }));
        };
        let record = format!("{RECORDED_PORT}{}", port["port"]);
        if items(&status["conditions"]).any(|condition| condition["type"] == record) {
            claim("port", None, true);
        }
        addresses
            .iter()
            .for_each(|address| claim("port", Some(*address), false));
        claim("nodePort", None, false);
    }
    claims
}

fn of_pod(pod: &Object) -> Vec<Claim> {
    let has_ended = matches!(
        pod.field_value("status")["phase"].as_str(),
        Some("Succeeded" | "Failed")
    );
    let ports = host_ports::of(&Pod {
        spec: pod.field("spec").ok(),
        ..Pod::default()
    });
    let ports = ports
        .into_iter()
        .filter(|port| port.protocol == Protocol::Tcp && !has_ended);
    let claim = |port: HostPort| Claim {
        port: port.number,
        address: port.address,
        is_recorded: false,
    };
    ports.map(claim).collect()
}

#[cfg(test)]
#[path = "ports_tests.rs"]
mod tests;
