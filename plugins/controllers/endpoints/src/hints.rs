//! `service.kubernetes.io/topology-mode: Auto`: each zone gets ready endpoints in proportion to its processors, first its own.
use crate::{Groups, ZONE};
use network_annotations::service::is_topology_aware;
use sampan_sdk::{
    Value,
    controller::{Object, Plan, Query, Snapshot},
    pod_model::{quantity, well_known},
    serde_json::json,
    views::{self, NodeStatus},
};
use std::collections::BTreeMap;

/// The nodes are read again after this time. A watch would call the plugin for each status of a node, in every cluster.
const REFRESH_MS: u64 = 30_000;

/// The most traffic that an endpoint may expect, in percent of the mean.
const MAX_LOAD: i128 = 120;

/// Nodes with these labels do not count.
const SERVERS: [&str; 2] = [well_known::CONTROL_PLANE, "node-role.kubernetes.io/master"];

/// Millicores or endpoints for each zone.
type ByZone = BTreeMap<String, i128>;

/// Replaces the hints of the endpoints, if the Service asks for that.
pub fn assign(plan: &mut Plan, service: &Object, wanted: &mut Groups, snapshot: &dyn Snapshot) {
    if !is_topology_aware(|name| service.annotation(name)) {
        return;
    }
    plan.requeue_after(&service.key, REFRESH_MS);

    let mut families: BTreeMap<&str, Vec<&mut Value>> = BTreeMap::new();
    for (group, endpoints) in wanted {
        for endpoint in endpoints
            .iter_mut()
            .filter(|one| views::Endpoint::new(&one.json).conditions().ready() == Some(true))
        {
            endpoint
                .json
                .as_object_mut()
                .map(|fields| fields.remove(views::Endpoint::HINTS.name));
            families.entry(group.family).or_default().push(&mut endpoint.json);
        }
    }

    let cpu = cpu_by_zone(snapshot);
    for (family, ready) in families {
        match cpu.clone().and_then(|cpu| quotas(&cpu, &ready)) {
            Ok(quotas) => distribute(ready, quotas),
            Err(why) => plan.warning(
                service,
                "TopologyAwareHintsDisabled",
                format!("{why}, addressType: {family}"),
            ),
        }
    }
}

fn cpu_by_zone(snapshot: &dyn Snapshot) -> Result<ByZone, String> {
    let nodes = Query::all("nodes").only(&["metadata", "status.allocatable", "status.conditions"]);
    let mut zones = ByZone::new();
    for node in snapshot.list(&nodes) {
        if !node.has_condition("Ready", "True") || SERVERS.iter().any(|label| node.labels().contains_key(*label)) {
            continue;
        }
        let zone = node.labels().get(ZONE).and_then(Value::as_str).unwrap_or_default();
        let cpu = NodeStatus::new(node.status()).allocatable().json()["cpu"]
            .as_str()
            .unwrap_or_default();
        let cpu = quantity::millis(cpu).unwrap_or_default();
        if zone.is_empty() || cpu <= 0 {
            return Err(format!(
                "The node {} lacks the label {ZONE}, or allocatable cpu",
                node.name()
            ));
        }
        *zones.entry(zone.to_owned()).or_default() += i128::from(cpu);
    }

    if zones.len() < 2 {
        return Err(
            "Fewer than two zones have a ready node that is no server: use spec.trafficDistribution".to_owned(),
        );
    }
    Ok(zones)
}

/// Returns how many endpoints each zone gets.
fn quotas(cpu: &ByZone, ready: &[&mut Value]) -> Result<ByZone, String> {
    let mut own = BTreeMap::<&str, usize>::new();
    for endpoint in ready {
        let zone = views::Endpoint::new(endpoint).zone();
        *own.entry(zone.ok_or_else(|| format!("The node of an endpoint lacks the label {ZONE}"))?)
            .or_default() += 1;
    }

    let count = ready.len() as i128;
    let total: i128 = cpu.values().sum();
    // The division rounds up.
    let least = |cpu: i128| (count * cpu * 100 - 1) / (total * MAX_LOAD) + 1;
    let mut quotas: ByZone = cpu.iter().map(|(zone, cpu)| (zone.clone(), least(*cpu))).collect();
    let needed: i128 = quotas.values().sum();
    let zones = cpu.len();
    if needed > count {
        return Err(format!(
            "An endpoint would be overloaded: add replicas ({count} endpoints, {zones} zones)"
        ));
    }

    for _ in needed..count {
        let lack = |zone: &String, quota: i128| (count * cpu[zone] - quota * total, own.get(zone.as_str()).copied());
        if let Some((_, quota)) = quotas.iter_mut().max_by_key(|(zone, quota)| lack(zone, **quota)) {
            *quota += 1;
        }
    }
    Ok(quotas)
}

fn distribute(ready: Vec<&mut Value>, mut quotas: ByZone) {
    let mut spare = Vec::new();
    for endpoint in ready {
        let zone = views::Endpoint::new(endpoint).zone().unwrap_or_default();
        match quotas.get_mut(zone) {
            Some(quota) if *quota > 0 => {
                *quota -= 1;
                endpoint[views::Endpoint::HINTS] = json!({"forZones": [{"name": zone}]});
            }
            _ => spare.push(endpoint),
        }
    }

    let open = quotas.iter().flat_map(|(zone, quota)| (0..*quota).map(move |_| zone));
    for (endpoint, zone) in spare.into_iter().zip(open) {
        endpoint[views::Endpoint::HINTS] = json!({"forZones": [{"name": zone}]});
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::{Controller, FakeSnapshot, Key};

    #[test]
    fn zones_get_endpoints_by_their_processors() {
        let ready = json!([{"type": "Ready", "status": "True"}]);
        for (cpus, pods, expected, event) in [
            ("11", "aabb", "aabb", ""),
            ("11", "aaab", "aabb", ""),
            ("11", "aaaabbb", "aaaabbb", ""),
            ("31", "bbbb", "baaa", ""),
            ("111", "aabc", "", "4 endpoints, 3 zones"),
            ("10", "ab", "", "node b lacks"),
            ("1", "aa", "", "two zones"),
            ("11", "abbx", "", "node of an endpoint"),
        ] {
            let mut all = vec![json!({"apiVersion": "v1", "kind": "Service",
                "metadata": {"name": "web", "namespace": "default", "uid": "web",
                    "annotations": {"service.kubernetes.io/topology-mode": "Auto"}},
                "spec": {"selector": {"app": "web"}, "clusterIP": "10.96.0.9", "trafficDistribution": "PreferClose"}})];
            all.extend(cpus.chars().zip('a'..).map(|(cpu, name)| {
                json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {ZONE: name}},
                    "status": {"allocatable": {"cpu": cpu}, "conditions": ready}})
            }));
            all.extend(pods.chars().zip('1'..).map(|(node, name)| {
                json!({"apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": node},
                    "metadata": {"name": name, "namespace": "default", "uid": name, "labels": {"app": "web"}},
                    "status": {"podIP": format!("10.42.0.{name}"), "conditions": ready}})
            }));
            let (mut state, key) = (
                FakeSnapshot::from_json(&all.into()),
                Key::new("services", "default", "web"),
            );
            let plan = crate::Endpoints.reconcile(&key, &state, 0).unwrap();
            state.apply(&plan);
            let slice = state.list(&Query::all(crate::SLICES)).remove(0);
            let endpoints = slice.json["endpoints"].as_array().unwrap().iter();
            let hints = endpoints.filter_map(|one| one["hints"]["forZones"][0]["name"].as_str());
            assert_eq!(String::from_iter(hints), expected, "{cpus} {pods}");
            assert!(
                plan.events
                    .first()
                    .map_or(event.is_empty(), |one| one.message.contains(event))
            );
        }
    }
}
