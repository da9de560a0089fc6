//! The Services that lose all endpoints, for good or for a while.
use super::finding::Finding;
use crate::planning::trace::{CountChange, SLICES, Trace, ready_endpoints};
use sampan_api::{
    Key, Object, Selection,
    pod_model::well_known::SERVICE_NAME,
    views::{EndpointSlice, IntOrString, ServicePort, ServiceSpec},
};
use sampan_state::Snapshot;
use std::collections::{BTreeSet, HashMap};

pub fn effects(trace: &Trace, state: &Snapshot) -> Vec<Finding> {
    let written = trace.written.iter().filter(|key| key.resource == "services");
    let services: BTreeSet<&Key> = trace.endpoints.keys().chain(written).collect();
    let mut before: HashMap<Key, i64> = HashMap::new();
    for namespace in services.iter().map(|key| &*key.namespace).collect::<BTreeSet<&str>>() {
        for (_, slice) in trace.base.list(&Selection::within(SLICES, namespace)) {
            let service = slice
                .metadata
                .labels
                .get(SERVICE_NAME)
                .map(|name| Key::new("services", namespace, name));
            if let Some(service) = service.filter(|service| services.contains(service)) {
                *before.entry(service).or_default() += ready_endpoints(&slice);
            }
        }
    }

    let effect = |key: &Key| {
        let service = state
            .get(key)
            .filter(|service| service.metadata.deletion_timestamp.is_none())?;
        let CountChange { now, least } = trace.endpoints.get(key).copied().unwrap_or_default();
        let before = before.get(key).copied().unwrap_or(0);
        let selects = !ServiceSpec::new(&service.field_value("spec")).selector().is_empty();
        match (before, before + least, before + now) {
            (1.., _, ..=0) => Some(Finding::harm(key, "NoEndpoints", "no endpoints")),
            (1.., ..=0, _) => Some(Finding::harm(key, "NoEndpoints", "no endpoints for a while")),
            // No client loses anything, and the pods may come from an operator.
            (_, _, ..=0) if selects && trace.written.contains(key) => {
                Some(Finding::note(key, "NoEndpoints", "its selector finds no ready pod"))
            }
            (_, _, 1..) => {
                let what = format!(
                    "no endpoints for the port {}, whose targetPort no pod has",
                    unserved_port(key, &service, state)?
                );
                Some(if before > 0 { Finding::harm } else { Finding::note }(
                    key,
                    "NoEndpoints",
                    what,
                ))
            }
            _ => None,
        }
    };
    services.iter().filter_map(|key| effect(key)).collect()
}

/// Returns the number of a port that no slice of a Service has.
fn unserved_port(key: &Key, service: &Object, state: &Snapshot) -> Option<i64> {
    let spec = service.field_value("spec");
    let has_named_target = |port: &ServicePort<'_>| matches!(port.target_port(), Some(IntOrString::String(_)));
    let mut named = ServiceSpec::new(&spec)
        .ports()
        .iter()
        .filter(has_named_target)
        .peekable();
    named.peek()?;

    let mut served = BTreeSet::new();
    for (_, slice) in state.list(&Selection::within(SLICES, &key.namespace)) {
        let owner = slice.metadata.labels.get(SERVICE_NAME);
        if owner.is_some_and(|name| **name == *key.name) {
            let ports = slice.field_value(EndpointSlice::PORTS.name);
            served.extend(
                EndpointSlice::PORTS
                    .read(&ports)
                    .iter()
                    .map(|port| port.name().to_owned()),
            );
        }
    }
    Some(named.find(|port| !served.contains(port.name()))?.port())
}
