//! Calls network, ingress and IPAM plugins as the first node among the objects does, with the same checks.
use super::{
    objects::{Objects, json_of, name_of},
    transcript::Transcript,
};
use anyhow::{Result, ensure};
use sampan_api::{Key, Object, dual_stack::DualStackRange, ranges};
use sampan_sandbox::{CallError, Loaded};
use sampan_worlds::{
    ClusterBounds, ObjectChange,
    ipam::{self, IpamPlugin},
    network::{self, Delta, Identity},
    planner::{IngressPlugin, NetworkPlugin, Planner},
    tables::{TableEntry, Tables},
};
use serde::Serialize;
use std::{collections::BTreeSet, net::Ipv4Addr};

pub fn network(loaded: &Loaded, objects: &Objects, out: &mut Transcript) -> Result<()> {
    let (me, bounds) = first_node(objects)?;
    let mut plugin = NetworkPlugin::new(loaded)?;
    let watched = objects.of(&plugin.watches()?)?;
    out.call("start", || plugin.start(&me).map(|_| ()))?;
    fill_tables(&watched, out, |deltas, sum| {
        plugin.plan(deltas, bounds.bounds(), sum).map(drop)
    })
}

pub fn ingress(loaded: &Loaded, objects: &Objects, out: &mut Transcript) -> Result<()> {
    let (me, bounds) = first_node(objects)?;
    let mut plugin = IngressPlugin::new(loaded)?;
    let watched = objects.of(&plugin.watches()?)?;
    out.call("start", || plugin.start(&me).map(|_| ()))?;
    fill_tables(&watched, out, |deltas, sum| {
        plugin.plan(deltas, bounds.ingress(), sum).map(drop)
    })
}

fn first_node(objects: &Objects) -> Result<(Identity, ClusterBounds)> {
    let node = objects.of(&["nodes"])?.first().map(|(key, _)| key.name.to_string());
    let node = node.unwrap_or_default();
    let mut bounds = ClusterBounds::new(&node, DualStackRange::of_v4(ranges::SERVICES));
    for (key, object) in &objects.0 {
        bounds.update(&ObjectChange {
            key: key.clone(),
            object: Some(Box::new(Object::clone(object))),
        });
    }
    let own = bounds.bounds().nodes.get(&node);
    let me = Identity {
        pod_ranges: own.map(|own| own.pod_ranges.clone()).unwrap_or_default(),
        service_ranges: bounds.bounds().service_ranges.clone(),
        node,
    };
    Ok((me, bounds))
}

/// Sends all objects, then their deletions, then all again, which must lead to the same entries.
fn fill_tables<E: TableEntry + Serialize>(
    watched: &[(&Key, &Object)],
    out: &mut Transcript,
    mut plan: impl FnMut(&[Delta], &mut Tables<E>) -> Result<(), CallError>,
) -> Result<()> {
    let mut changed = Vec::new();
    let mut gone = Vec::new();
    for (key, object) in watched {
        let key = network::Key {
            resource: key.resource.to_string(),
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
        };
        gone.push(Delta::Gone(key.clone()));
        changed.push(Delta::Changed(network::Object {
            key,
            json: json_of(object),
        }));
    }

    let mut sum = Tables::<E>::default();
    out.call("all objects", || plan(&changed, &mut sum))?;
    let first = sum.clone();
    for entry in first.entries() {
        out.line(entry.key(), serde_json::to_string(entry)?);
    }

    out.call("the deletion of all objects", || plan(&gone, &mut sum))?;
    out.line("entries without objects", sum.entries().count());

    out.call("all objects after their deletion", || plan(&changed, &mut sum))?;
    let differing: Vec<String> = first.differences(&sum).map(|(key, _)| key.to_string()).collect();
    ensure!(
        differing.is_empty(),
        "these entries differ after the objects were deleted and created again: {}",
        differing.join(", ")
    );
    Ok(())
}

/// Claims an address of 10.42.0.0/24 for each pod. Each claim goes to a fresh instance that is told the earlier ones, as
/// after a swap. The last instance releases all.
pub fn ipam(loaded: &Loaded, objects: &Objects, out: &mut Transcript) -> Result<()> {
    let base = u32::from(Ipv4Addr::new(10, 42, 0, 0));
    let me = ipam::Identity {
        node: "node-1".to_owned(),
        base,
        prefix: 24,
        reserved: vec![base, base + 1, base + 255],
    };

    let mut free: BTreeSet<u32> = (base + 2..base + 255).collect();
    let mut holders: Vec<ipam::Holder> = Vec::new();
    let mut plugin = IpamPlugin::new(loaded)?;
    for (key, object) in objects.of(&["pods"])? {
        let about = name_of(key);
        let meta = object.metadata.clone();
        let pod = ipam::Pod {
            namespace: meta.namespace,
            name: meta.name,
            uid: meta.uid,
            labels: meta.labels.into_iter().collect(),
            annotations: meta.annotations.into_iter().collect(),
        };

        plugin = IpamPlugin::new(loaded)?;
        out.call("start", || plugin.start(&me))?;
        out.call("keep", || plugin.keep(&holders))?;

        let take = |address: Ipv4Addr| {
            let was_free = free.remove(&u32::from(address));
            was_free
                .then_some(())
                .ok_or_else(|| format!("{address} is not a free address of 10.42.0.0/24"))
        };
        if let Some(address) = out.ask(&about, || plugin.claim(&pod, take))? {
            out.line(&about, address);
            holders.push(ipam::Holder {
                pod,
                address: address.into(),
            });
        }
    }

    for holder in &holders {
        out.call("release", || plugin.release(&holder.pod.uid))?;
    }
    Ok(())
}
