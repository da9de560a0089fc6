//! Compares a plugin that runs on nodes with the active one. Each node compares them itself, since only it knows its current
//! state.
use super::{Plugins, diff::active_of};
use crate::node_clients::NodeClient;
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError,
    plugin::PluginSpec,
    rpc::{CompareHereRequest, NodeDiff, PluginDiff, PluginDiffRequest, node_plugins_client::NodePluginsClient},
};
use sampan_state::Snapshot;
use std::time::Duration;

/// Nodes asked concurrently; each fetches the plugin from a server and compiles it.
const MAX_CONCURRENT: usize = 64;

/// Timeout of a node, which may have to compile the plugin.
const NODE_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of entries of all nodes together, and the default for one node.
const MAX_ENTRIES: usize = 10_000;
const MAX_ENTRIES_PER_NODE: usize = 1000;
/// Minimum number of entries for each node, however many there are.
const MIN_ENTRIES_PER_NODE: usize = 2;

/// Size limit of a node's response.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

impl Plugins {
    /// Returns what a plugin would change on the nodes.
    pub(super) async fn diff_on_nodes(
        &self,
        state: &Snapshot,
        spec: &PluginSpec,
        request: &PluginDiffRequest,
    ) -> Result<PluginDiff, ApiError> {
        let (active, active_digest) = active_of(state, spec).unwrap_or_default();
        let nodes = self.nodes.each_node(&request.node)?;

        let most = match request.most as usize {
            0 => MAX_ENTRIES_PER_NODE,
            most => most,
        };
        let most = most.min((MAX_ENTRIES / nodes.len().max(1)).max(MIN_ENTRIES_PER_NODE));
        let ask = CompareHereRequest {
            name: request.name.clone(),
            spec: serde_json::to_string(spec).map_err(|error| ApiError::internal(error.to_string()))?,
            most: u32::try_from(most).unwrap_or(u32::MAX),
        };

        let answers = stream::iter(nodes).map(|(name, node)| {
            let ask = ask.clone();
            async move {
                let answer = compared(node, ask).await.unwrap_or_else(|error| NodeDiff {
                    problem: error.message,
                    ..NodeDiff::default()
                });
                // The name is set here, so that a node only reports for itself.
                NodeDiff { node: name, ..answer }
            }
        });
        let mut nodes: Vec<NodeDiff> = answers.buffer_unordered(MAX_CONCURRENT).collect().await;
        nodes.sort_by(|one, other| one.node.cmp(&other.node));

        Ok(PluginDiff {
            world: spec.world.to_string(),
            slot: spec.slot.clone(),
            candidate: request.name.clone(),
            candidate_digest: spec.digest.clone(),
            active,
            active_digest,
            nodes,
            ..PluginDiff::default()
        })
    }
}

async fn compared(node: Result<NodeClient, ApiError>, ask: CompareHereRequest) -> Result<NodeDiff, ApiError> {
    let node = node?;
    let mut client = NodePluginsClient::new(node.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
    node.answer(NODE_TIMEOUT, client.compare(ask)).await
}
