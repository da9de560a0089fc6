//! Returns the lines that a plugin has logged, on this server or on a node.
use super::{Plugins, found};
use sampan_api::{
    ApiError, Reason,
    plugin::{PluginSpec, World},
    rpc::{self, node_plugins_client::NodePluginsClient},
};
use std::time::Duration;

const NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// Size limit of a node's response: 1,000 lines of 1,024 characters, each of up to four bytes.
const MAX_RESPONSE_BYTES: usize = 5 << 20;

impl Plugins {
    pub(super) async fn logs_of(&self, request: &rpc::PluginLogsRequest) -> Result<rpc::PluginLogsResponse, ApiError> {
        let (key, object) = found(&self.replica.snapshot(), &request.name)?;
        let spec: PluginSpec = object.field("spec")?;
        let invalid = |why: &str| ApiError::new(Reason::Invalid, format!("{key} {why}"));
        if spec.world == World::Filter {
            return Err(invalid(
                "is a filter, whose output is discarded: its events have its failures",
            ));
        }

        if !spec.world.runs_on_nodes() {
            if !request.node.is_empty() {
                return Err(invalid("runs on servers: leave out --node"));
            }
            let lines = self.policies.logs(&request.name, request.after);
            return Ok(rpc::PluginLogsResponse {
                lines: lines.unwrap_or_default().into_iter().map(Into::into).collect(),
            });
        }

        let mut nodes = self.nodes.each_node(&request.node)?.into_iter();
        let (Some((_, node)), None) = (nodes.next(), nodes.next()) else {
            return Err(invalid(
                "runs on nodes, and each has its own log: choose one with --node",
            ));
        };
        let node = node?;

        let ask = rpc::NodePluginLogsRequest {
            name: request.name.clone(),
            spec: serde_json::to_string(&spec).map_err(|error| ApiError::internal(error.to_string()))?,
            after: request.after,
        };
        let mut client = NodePluginsClient::new(node.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        node.answer(NODE_TIMEOUT, client.logs(ask)).await
    }
}
