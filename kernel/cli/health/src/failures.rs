//! Finds the problems among the lasting failures that the nodes report, whatever their causes are.
use super::{
    Problem,
    facts::{Detail, Facts, Reference},
    inventory::Inventory,
};
use sampan_api::failures::{Failure, NOT_ANNOUNCED};
use std::collections::BTreeMap;

/// Returns each failure once, with the object that it concerns.
///
/// - Problem of the network: The requests to an Ingress or a route keep failing (`RequestsFail`), or those to an endpoint of a Service
///   (`EndpointFails`). See docs/reference/health.md.
/// - Problem of the network: No node can announce an address of a load balancer (`NotAnnounced`).
/// - Problem of storage: The volume of a claim is full, read-only or does not answer, while a pod uses it.
/// - Problem of nodes: The node's queries to a name server keep failing (`NameServerFails`).
/// - Problem of nodes: The node has the data of a volume that the cluster does not know (`OrphanedVolume`).
/// - Problem of nodes: The servers keep refusing the node a certificate for the overlay (`OverlayCertificateFails`).
/// - Problem of nodes: The node sees more failures than it can list (`TooManyFailures`).
pub fn of_nodes(inventory: &Inventory) -> Vec<(&Reference, Problem)> {
    let mut found = BTreeMap::<_, (&Failure, Vec<&str>)>::new();
    let mut announcers = 0;
    for node in inventory.all("nodes") {
        // The report of a node that is not ready may be old.
        let Detail::Node(own) = &node.detail else { continue };
        announcers += usize::from(own.is_ready && own.may_announce);
        for failure in own.failures.iter().filter(|_| own.is_ready) {
            let Failure {
                kind,
                namespace,
                name,
                reason,
                ..
            } = failure;
            let object = if kind.is_empty() {
                ["Node", "", &node.object.name]
            } else {
                [&**kind, namespace, name]
            };
            let address = if reason == NOT_ANNOUNCED { &*failure.address } else { "" };
            let (_, nodes) = found
                .entry((object, &**reason, address))
                .or_insert((failure, Vec::new()));
            if nodes.last() != Some(&&*node.object.name) {
                nodes.push(&node.object.name);
            }
        }
    }

    if found.is_empty() {
        return Vec::new();
    }

    let all = inventory.lists.values().flat_map(|list| list.objects.values());
    let objects =
        BTreeMap::from_iter(all.map(|Facts { object, .. }| ([&*object.kind, &object.namespace, &object.name], object)));

    let problems = found.into_iter().filter_map(|((object, ..), (failure, nodes))| {
        // One node that can answer for an address is enough.
        let is_harmless = failure.reason == NOT_ANNOUNCED && nodes.len() < announcers;
        let object = objects.get(&object).filter(|_| !is_harmless)?;
        Some((*object, Problem::wrong(&failure.reason, &message(failure, &nodes))))
    });
    problems.collect()
}

fn message(failure: &Failure, nodes: &[&str]) -> String {
    let Failure { address, message, .. } = failure;
    match nodes {
        [node, ..] if failure.reason == NOT_ANNOUNCED => {
            format!("no node can announce {address} (node {node}: {message})")
        }
        [node] if !failure.kind.is_empty() => format!("{message} (node {node})"),
        [node, _, ..] => format!("{message} (node {node} and {} more)", nodes.len() - 1),
        _ => message.clone(),
    }
}
