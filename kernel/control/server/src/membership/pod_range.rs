//! Ranges of pod addresses. Each node has one, and each server, since it may become a node.
use sampan_api::{
    ApiError, Key, Reason, Selection,
    dual_stack::{ClusterRanges, DualStackRange, of_machine, prefix_for},
};
use sampan_replica::peers::{self, member};
use sampan_state::Snapshot;

/// Returns the lowest range for this many pods that no node and no server has.
///
/// # Errors
/// If there is none.
pub fn free(state: &Snapshot, cluster: &ClusterRanges, pods: u32) -> Result<DualStackRange, ApiError> {
    let servers = Selection::of(peers::RESOURCE);
    let of_servers = state.list(&servers).filter_map(|(_, server)| of_machine(&server));
    let taken = Vec::from_iter(state.pod_ranges().map(|(_, range)| range).chain(of_servers));
    cluster.free(pods, &taken).ok_or_else(|| {
        let all = cluster.pods;
        let message = if cluster.free(0, &taken).is_some() {
            format!(
                "--max-pods {pods} needs a /{} of pod addresses, and none is free in {all}: lower --max-pods, or delete \
                 nodes that are gone",
                prefix_for(pods)
            )
        } else {
            format!("all ranges of pod addresses in {all} are in use: delete nodes that are gone")
        };
        ApiError::new(Reason::Conflict, message)
    })
}

fn is_free(range: DualStackRange, taken: &[DualStackRange]) -> bool {
    taken.iter().all(|other| range.clash(*other).is_none())
}

/// Returns the range for a node beside a server: that of its Node object or of the server's Member object, else the lowest
/// free one, if possible with room for `pods`. After a restore another node may have the cluster's first range.
///
/// If all are in use it is the first one: the node is then refused with the name of the node that has it.
pub fn beside_server(state: &Snapshot, node: &str, server: u64, cluster: &ClusterRanges, pods: u32) -> DualStackRange {
    let others = state.pod_ranges().filter(|(name, _)| *name != node);
    let others = Vec::from_iter(others.map(|(_, range)| range));
    let own = state.get(&Key::new("nodes", "", node));
    let member = member(state, server).map(|(_, member)| member);
    let mut known = [own, member]
        .into_iter()
        .flatten()
        .filter_map(|machine| of_machine(&machine));
    known
        .find(|range| is_free(*range, &others))
        .or_else(|| free(state, cluster, pods).ok())
        .or_else(|| free(state, cluster, 0).ok())
        .or_else(|| cluster.nodes().next())
        .unwrap_or(cluster.pods)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::new_object;
    use sampan_api::{Operation, Write};
    use sampan_state::{Command, Store};
    use serde_json::json;

    /// The server's id.
    const SERVER: u64 = 1;

    /// Returns a state with these nodes and servers, each with its range.
    fn state(machines: &[(&str, &str, &str)]) -> Snapshot {
        let mut store = Store::new("test");
        for (index, (resource, name, range)) in (1..).zip(machines) {
            let spec = json!({"id": SERVER, "address": "", "podCIDR": range, "podCIDRs": [range]});
            let object = new_object(resource, name).unwrap().with_field("spec", &spec);
            let write = Write::new(Key::new(resource, "", name), Operation::Create(object));
            let command = Command {
                plans: vec![write.into()],
                now_ms: index,
                ..Command::default()
            };
            store.apply(index, command);
        }
        assert_eq!(store.snapshot().revision(), machines.len() as u64);
        store.snapshot()
    }

    fn range(machines: &[(&str, &str, &str)]) -> String {
        beside_server(&state(machines), "new", SERVER, &ClusterRanges::default(), 0).to_string()
    }

    #[test]
    fn a_node_beside_a_server_gets_a_range_that_no_other_node_has() {
        let old = ("nodes", "old", "10.42.0.0/24");
        assert_eq!(range(&[]), "10.42.0.0/24");
        assert_eq!(range(&[old]), "10.42.1.0/24", "restored on another machine");
        let member = (peers::RESOURCE, "new", "10.42.5.0/24");
        assert_eq!(range(&[old, member]), "10.42.5.0/24");
        let clashing = (peers::RESOURCE, "new", "10.42.0.0/24");
        assert_eq!(range(&[old, clashing]), "10.42.1.0/24");
        let own = ("nodes", "new", "10.42.7.0/24");
        assert_eq!(range(&[old, own, member]), "10.42.7.0/24", "it keeps its own");
    }

    #[test]
    fn only_a_machine_without_a_range_gets_one_for_its_pods() {
        let (state, cluster) = (state(&[("nodes", "old", "10.42.0.0/24")]), ClusterRanges::default());
        let range = |node| beside_server(&state, node, SERVER, &cluster, 2000).to_string();
        assert_eq!(["old", "new"].map(range), ["10.42.0.0/24", "10.42.8.0/21"]);
        let refusal = free(&state, &cluster, 40_000).unwrap_err().message;
        assert!(refusal.contains("needs a /16"), "{refusal}");
    }
}
