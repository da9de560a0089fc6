//! Asks all nodes if they have switched to a plugin that was activated.
use super::Plugins;
use crate::node_clients::NodeClient;
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError,
    rpc::{ActivationRequest, NodeActivation, NodeActivations, node_plugins_client::NodePluginsClient},
};
use std::time::Duration;

/// Nodes asked concurrently.
const MAX_CONCURRENT: usize = 256;

/// Time to wait for a node's answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

impl Plugins {
    pub(super) async fn activation_on_nodes(&self, request: &ActivationRequest) -> NodeActivations {
        // The only error is that the cluster has no node.
        let nodes = self.nodes.each_node("").unwrap_or_default();
        let answers = stream::iter(nodes).map(|(name, node)| async move {
            let answer = ask(node, request.clone()).await.unwrap_or_else(|error| NodeActivation {
                problem: error.message,
                ..NodeActivation::default()
            });
            NodeActivation { node: name, ..answer }
        });
        NodeActivations {
            nodes: answers.buffered(MAX_CONCURRENT).collect().await,
        }
    }
}

async fn ask(node: Result<NodeClient, ApiError>, request: ActivationRequest) -> Result<NodeActivation, ApiError> {
    let node = node?;
    let mut client = NodePluginsClient::new(node.channel.clone());
    node.answer(NODE_TIMEOUT, client.get_activation(request)).await
}
