//! Tells operators that another program has changed the node's network.
use super::NetworkController;
use sampan_client::{FailureSource, NodeEvent, ObjectReference};

impl NetworkController {
    /// Restores the routes of pods, and records an event if this round has repaired something.
    pub(super) fn report_repair(&mut self) {
        if let Some(failures) = self.host_network.repair_pods() {
            self.writer.failures.set(FailureSource::Interfaces, failures);
        }
        if !std::mem::take(&mut self.host_network.has_repaired) {
            return;
        }
        let message = "another program had changed the node's nf_tables table, routes, interfaces or IP forwarding, as a \
                       reload of the firewall does: the node has restored them";
        tracing::warn!("{message}");
        let node = ObjectReference::node(&self.me.node);
        self.writer
            .event(NodeEvent::warning(node, "NetworkRestored", message.to_owned()));
    }
}
