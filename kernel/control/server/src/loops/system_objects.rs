//! Keeps the objects that every Kubernetes cluster has: the namespaces `kube-*`, a ServiceAccount `default` in each
//! namespace, and the Service `kubernetes` with the servers as its endpoints. Also the RuntimeClass of dormant pods.
use super::service_addresses::missing_addresses;
use crate::membership::availability::is_unavailable;
use sampan_api::{
    ApiError, DEFAULT_NAMESPACE, Key, Object, Operation, Plan, Selection, Write, dormant,
    dual_stack::{self, ClusterRanges},
    plan::Deletion,
    pod_model::well_known,
    runtime_class,
    service_account::DEFAULT_ACCOUNT,
    views::{MemberSpec, MemberStatus, ServiceSpec},
};
use sampan_kinds::namespace;
use sampan_objects::admit_controller_plan;
use sampan_replica::{
    leader_loop::{Changed, LeaderLoop},
    peers,
};
use sampan_state::{Event, Snapshot, claims::Claim, features, ranges};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
    time::Duration,
};

const SERVICE: &str = "kubernetes";
const SLICES: &str = "endpointslices.discovery.k8s.io";

/// The label, with its value, of the EndpointSlices that list the servers.
const MANAGED_BY: (&str, &str) = (well_known::SLICE_MANAGED_BY, "servers.sampan.dev");

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "system objects",
    resources: &[
        "namespaces",
        "serviceaccounts",
        "services",
        "endpoints",
        SLICES,
        runtime_class::RESOURCE,
        peers::RESOURCE,
        features::RESOURCE,
    ],
    is_relevant,
    debounce: Duration::from_millis(5),
    plans,
};

fn is_relevant(event: &Event) -> bool {
    match &*event.key.resource {
        "serviceaccounts" => *event.key.name == *DEFAULT_ACCOUNT,
        "services" | "endpoints" | SLICES => event.key.name.starts_with(SERVICE),
        _ => true,
    }
}

/// Returns a plan for each object that is missing or outdated.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot, changed: &Changed) -> Result<Vec<Plan>, ApiError> {
    let mut writes = Vec::new();
    for name in namespace::OF_KUBERNETES {
        let key = Key::new("namespaces", "", name);
        if state.get(&key).is_none() {
            writes.extend([Write::new(key, Operation::Create(namespace::new(name))), account(name)?]);
        }
    }
    for name in active_namespaces(state, changed) {
        if state
            .get(&Key::new("serviceaccounts", &name, DEFAULT_ACCOUNT))
            .is_none()
        {
            writes.push(account(&name)?);
        }
    }
    writes.extend(dormant_class(state)?);

    let stored = state.get(&Key::new("services", DEFAULT_NAMESPACE, SERVICE));
    if stored.is_none() {
        match service(state) {
            Ok(write) => {
                // With its IPAddress, a new cluster needs no further write.
                if let Operation::Create(service) = &write.operation {
                    writes.extend(missing_addresses(&write.key, service, state)?);
                }
                writes.push(write);
            }
            Err(error) => tracing::warn!(%error, "cannot create the Service {SERVICE}"),
        }
    }

    // An older cluster may have a user's Service of this name, whose connections must not go to the servers.
    if stored.is_none_or(|stored| {
        stored
            .metadata
            .labels
            .get("component")
            .is_some_and(|name| name == "apiserver")
    }) {
        writes.extend(endpoints(state)?);
    }
    Ok(writes.into_iter().map(Plan::from).collect())
}

/// Returns the namespaces that have changed or have a changed object, and are not being deleted.
pub(super) fn active_namespaces(state: &Snapshot, changed: &Changed) -> BTreeSet<Arc<str>> {
    let mut names: BTreeSet<Arc<str>> = match changed {
        Changed::All => state
            .list(&Selection::of("namespaces"))
            .map(|(key, _)| key.name)
            .collect(),
        Changed::Keys(keys) => keys
            .iter()
            .map(|key| {
                Arc::clone(if key.resource == "namespaces" {
                    &key.name
                } else {
                    &key.namespace
                })
            })
            .collect(),
    };
    names.retain(|name| {
        let namespace = state.get(&Key::new("namespaces", "", name));
        namespace.is_some_and(|namespace| namespace.metadata.deletion_timestamp.is_none())
    });
    names
}

fn create(manifest: &Value) -> Result<Write, ApiError> {
    let object = Object::from_value(manifest)?;
    Ok(Write::new(object.key()?, Operation::Create(object)))
}

fn account(namespace: &str) -> Result<Write, ApiError> {
    let metadata = json!({"name": DEFAULT_ACCOUNT, "namespace": namespace});
    create(&json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}))
}

fn dormant_class(state: &Snapshot) -> Result<Option<Write>, ApiError> {
    let key = Key::new(runtime_class::RESOURCE, "", dormant::HANDLER);
    if state.get(&key).is_some() {
        return Ok(None);
    }
    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": dormant::HANDLER},
        "handler": dormant::HANDLER});
    create(&class).map(Some)
}

fn first_address(ranges: &ClusterRanges) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(ranges.services.v4.addr()) + 1)
}

/// Returns the names and addresses by which pods reach the Service.
pub fn service_names(ranges: &ClusterRanges, state: &Snapshot) -> impl Iterator<Item = String> {
    let stored = state.get(&Key::new("services", DEFAULT_NAMESPACE, SERVICE));
    let address = stored.and_then(|stored| ServiceSpec::new(&stored.field_value("spec")).cluster_ip().parse().ok());
    let addresses = [first_address(ranges)].into_iter().chain(address);
    let names = ["", ".default", ".default.svc", ".default.svc.cluster.local"].map(|end| format!("{SERVICE}{end}"));
    names.into_iter().chain(addresses.map(|address| address.to_string()))
}

/// Creates the Service at the first address of the range, unless another Service has that.
fn service(state: &Snapshot) -> Result<Write, ApiError> {
    let first = first_address(&ranges::of(state));
    let mut spec = json!({"ports": [{"name": "https", "port": 443, "targetPort": "https"}]});
    if state.holder(&Claim::Address(first.into())).is_none() {
        spec[ServiceSpec::CLUSTER_IP] = json!(first);
    }
    let labels = json!({"component": "apiserver", "provider": "kubernetes"});
    let metadata = json!({"name": SERVICE, "namespace": DEFAULT_NAMESPACE, "labels": labels});
    let mut write = create(&json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))?;
    admit_controller_plan(std::slice::from_mut(&mut write), state)?;
    Ok(write)
}

/// Returns the address that a machine has towards its pods; none if it has no range for pods.
pub fn gateway(pod_cidr: &str) -> Option<Ipv4Addr> {
    let range = dual_stack::of_node(pod_cidr).ok()?;
    Some(Ipv4Addr::from(u32::from(range.v4.addr()) + 1))
}

/// Returns the address at which pods reach a server's Kubernetes API. They cannot reach a loopback address or a name, so for
/// those it is the gateway of the pods on the server's machine.
fn endpoint_of(member: &Object) -> Option<SocketAddrV4> {
    let status = member.field_value("status");
    let (host, port) = MemberStatus::new(&status).kube_api().rsplit_once(':')?;
    let direct = host.parse::<Ipv4Addr>().ok().filter(|ip| !ip.is_loopback());
    let ip = direct.or_else(|| gateway(MemberSpec::new(&member.field_value("spec")).pod_cidr()))?;
    Some(SocketAddrV4::new(ip, port.parse().ok()?))
}

/// Returns the endpoints of the available servers, or of all if none of them is available.
fn servers(state: &Snapshot) -> Vec<SocketAddrV4> {
    let members = Selection::of(peers::RESOURCE);
    let listed = |all: bool| -> Vec<SocketAddrV4> {
        let wanted = state
            .list(&members)
            .filter(|(_, member)| all || !is_unavailable(member));
        wanted.filter_map(|(_, member)| endpoint_of(&member)).collect()
    };
    let available = listed(false);
    if available.is_empty() { listed(true) } else { available }
}

/// Returns the writes for the Endpoints object, and for one EndpointSlice for each port of the servers' Kubernetes API.
fn endpoints(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let mut by_port: BTreeMap<u16, Vec<Ipv4Addr>> = BTreeMap::new();
    for address in servers(state) {
        by_port.entry(address.port()).or_default().push(*address.ip());
    }

    let (label, servers) = MANAGED_BY;
    let mut wanted = Vec::new();
    let mut subsets = Vec::new();
    for (port, ips) in by_port {
        let name = if wanted.is_empty() {
            SERVICE.to_owned()
        } else {
            format!("{SERVICE}-{port}")
        };
        let labels = json!({well_known::SERVICE_NAME: SERVICE, label: servers});
        let ports = json!([{"name": "https", "port": port, "protocol": "TCP"}]);
        let endpoints = Vec::from_iter(
            ips.iter()
                .map(|ip| json!({"addresses": [ip], "conditions": {"ready": true}})),
        );
        subsets.push(json!({"addresses": Vec::from_iter(ips.iter().map(|ip| json!({"ip": ip}))), "ports": ports}));
        wanted.push(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"name": name, "namespace": DEFAULT_NAMESPACE, "labels": labels},
            "addressType": "IPv4", "endpoints": endpoints, "ports": ports,
        }));
    }
    if !subsets.is_empty() {
        let labels = json!({well_known::SKIP_MIRROR: "true", label: servers});
        let metadata = json!({"name": SERVICE, "namespace": DEFAULT_NAMESPACE, "labels": labels});
        wanted.push(json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}));
    }

    let mut unneeded = BTreeSet::new();
    for resource in [SLICES, "endpoints"] {
        let selection = Selection::within(resource, DEFAULT_NAMESPACE);
        let is_ours = |object: &Object| object.metadata.labels.get(label).is_some_and(|by| by == servers);
        unneeded.extend(
            state
                .list(&selection)
                .filter(|(_, object)| is_ours(object))
                .map(|(key, _)| key),
        );
    }

    let mut writes = Vec::new();
    for manifest in &wanted {
        let object = Object::from_value(manifest)?;
        let key = object.key()?;
        unneeded.remove(&key);
        match state.get(&key) {
            None => writes.push(Write::new(key, Operation::Create(object))),
            Some(stored) if stored.fields.same(&object.fields, |_| true) => {}
            Some(_) => writes.push(Write::new(key, Operation::Replace(object))),
        }
    }
    let delete = |key| Write::new(key, Operation::Delete(Deletion::default()));
    writes.extend(unneeded.into_iter().map(delete));
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::{Command, Store};

    #[test]
    fn only_the_namespaces_with_changes_are_visited() {
        let mut store = Store::new("test");
        let mut commit = |write: Write| {
            let command = Command {
                plans: vec![write.into()],
                ..Command::default()
            };
            store.apply(store.applied() + 1, command).results[0].as_ref().unwrap();
            store.snapshot()
        };
        let new = |name: &str| {
            Write::new(
                Key::new("namespaces", "", name),
                Operation::Create(namespace::new(name)),
            )
        };
        commit(new("a"));
        let since = Some(commit(new("b")).revision());
        commit(new("c"));
        let state = commit(account("a").unwrap());
        let visited = |since| Vec::from_iter(active_namespaces(&state, &LOOP.changed(since, &state))).join(",");
        assert_eq!(visited(None), "a,b,c");
        assert_eq!(visited(since), "a,c");
        assert_eq!(visited(Some(state.revision())), "");
    }
}
