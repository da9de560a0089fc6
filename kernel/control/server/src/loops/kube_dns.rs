//! Keeps the Service `kube-dns`. It has no endpoints in the cluster: each node leads it to its own DNS server.
use super::service_addresses::missing_addresses;
use sampan_api::{ApiError, Key, Object, Operation, Plan, Write, views::ServiceSpec};
use sampan_objects::admit_controller_plan;
use sampan_replica::leader_loop::{Changed, LeaderLoop};
use sampan_state::{Snapshot, claims::Claim, ranges};
use serde_json::json;
use std::{net::Ipv4Addr, time::Duration};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "kube-dns";

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "kube-dns",
    resources: &["services"],
    is_relevant: |event| *event.key.name == *NAME,
    // `replace --force` can delete the Service and create its own meanwhile.
    debounce: Duration::from_millis(500),
    plans,
};

/// Returns the plan that creates the Service, if it is missing.
///
/// # Errors
/// If no address is free.
pub fn plans(state: &Snapshot, _: &Changed) -> Result<Vec<Plan>, ApiError> {
    let key = Key::new("services", NAMESPACE, NAME);
    if state.get(&key).is_some() {
        return Ok(Vec::new());
    }

    let port = |name: &str, protocol: &str| json!({"name": name, "port": 53, "protocol": protocol});
    let mut spec = json!({"ports": [port("dns", "UDP"), port("dns-tcp", "TCP")]});
    let range = ranges::of(state).services.v4;
    let tenth = Ipv4Addr::from(u32::from(range.addr()).saturating_add(10));
    if tenth < range.broadcast() && state.holder(&Claim::Address(tenth.into())).is_none() {
        spec[ServiceSpec::CLUSTER_IP] = json!(tenth);
    }

    // The second label tells the nodes that the Service is not a user's.
    let labels = json!({"k8s-app": NAME, "sampan.dev/node-dns": "true"});
    let metadata = json!({"name": NAME, "namespace": NAMESPACE, "labels": labels});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    let mut write = Write::new(key, Operation::Create(Object::from_value(&service)?));
    admit_controller_plan(std::slice::from_mut(&mut write), state)?;

    // With its IPAddress, a new cluster needs no further write.
    let mut writes = match &write.operation {
        Operation::Create(service) => missing_addresses(&write.key, service, state)?,
        _ => Vec::new(),
    };
    writes.push(write);
    Ok(writes.into_iter().map(Plan::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_object::{self, Build};
    use sampan_api::json::FieldValue;
    use sampan_state::{Command, Store};
    use serde_json::Value;

    /// Returns the address that the Service gets in a new cluster with one further object.
    fn address_beside(manifest: &Value) -> Option<String> {
        let create = |object: Object| Write::new(object.key().unwrap(), Operation::Create(object));
        let mut store = Store::new("test");
        let mut commit = |plans: Vec<Plan>| {
            let command = Command {
                plans,
                ..Command::default()
            };
            for result in &store.apply(store.applied() + 1, command).results {
                result.as_ref().unwrap();
            }
            store.snapshot()
        };
        let writes = [
            cluster_object::first(&Build::this(), &Default::default()).unwrap(),
            create(sampan_kinds::namespace::new(NAMESPACE)),
            create(Object::from_value(manifest).unwrap()),
        ];
        let state = commit(writes.into_iter().map(Plan::from).collect());
        let state = commit(plans(&state, &Changed::All).unwrap());
        assert!(plans(&state, &Changed::All).unwrap().is_empty());
        let service = state.get(&Key::new("services", NAMESPACE, NAME))?;
        Some(service.field_value("spec")["clusterIP"].text().to_owned())
    }

    #[test]
    fn a_users_service_keeps_its_name_and_its_address() {
        let service = |name: &str, address: &str| {
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": {"clusterIP": address, "clusterIPs": [address], "ports": [{"port": 53}]}})
        };
        assert_eq!(address_beside(&service(NAME, "10.96.0.53")).unwrap(), "10.96.0.53");
        assert_ne!(address_beside(&service("other", "10.96.0.10")).unwrap(), "10.96.0.10");
    }
}
