//! Tells operators that another program has changed the node's network.
use super::NetworkController;
use sampan_client::{NodeEvent, ObjectReference};

impl NetworkController {
    /// Records an event if this round has repaired something.
    pub(super) fn report_repair(&mut self) {
        if !std::mem::take(&mut self.host_network.has_repaired) {
            return;
        }
        let message = "another program had changed the node's nf_tables table, routes, overlay interface or IP forwarding, as a \
                       reload of the firewall does: the node has restored them";
        tracing::warn!("{message}");
        let node = ObjectReference::node(&self.me.node);
        self.writer
            .event(NodeEvent::warning(node, "NetworkRestored", message.to_owned()));
    }
}
