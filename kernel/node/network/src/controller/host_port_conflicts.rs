//! Reports host ports that do not reach their pods because the node itself or a Service uses them.
use crate::{
    HostPort, LocalPod,
    listening::{Listening, word},
};
use sampan_client::{BatchWriter, NodeEvent, ObjectReference};
use sampan_node_plugins::{
    network::{Bounds, Destination, Entry, EntryKey, FrontendKey},
    planner::NetworkPlugin,
    tables::Slots,
};
use std::collections::BTreeSet;

pub struct HostPortConflicts {
    writer: BatchWriter,
    listening: Listening,
    /// The current conflicts, as the uid of the pod and the message.
    reported: BTreeSet<(String, String)>,
}

impl HostPortConflicts {
    pub fn new(writer: &BatchWriter, listening: &Listening) -> Self {
        HostPortConflicts {
            writer: writer.clone(),
            listening: listening.clone(),
            reported: BTreeSet::new(),
        }
    }

    /// Emits an event for each new conflict.
    pub fn report<'a>(
        &mut self,
        pods: impl Iterator<Item = &'a LocalPod>,
        bounds: &Bounds,
        slots: &Slots<NetworkPlugin>,
    ) {
        let before = std::mem::take(&mut self.reported);
        for (pod, port) in pods.flat_map(|pod| pod.host_ports.iter().map(move |port| (pod, port))) {
            let part = self.listening.part_at(port.address, port.number, port.protocol);
            let part = part.map(|part| format!("the node's {part}"));
            let Some(user) = part.or_else(|| service_at(port, bounds, slots)) else {
                continue;
            };
            let number = port.number;
            let protocol = word(port.protocol);
            let message = format!(
                "hostPort {number}/{protocol} does not reach the pod, because {user} uses it: choose another port"
            );
            let conflict = (pod.uid.clone(), message.clone());
            if !before.contains(&conflict) {
                self.writer.event(event(pod, message));
            }
            self.reported.insert(conflict);
        }
    }
}

/// Names the Service that has a host port at an address of the node. Such a frontend goes before one at all addresses.
fn service_at(port: &HostPort, bounds: &Bounds, slots: &Slots<NetworkPlugin>) -> Option<String> {
    let mut addresses = bounds
        .nodes
        .get(&bounds.node)
        .filter(|_| port.address.is_none())?
        .addresses
        .iter();
    addresses.find_map(|address| {
        let destination = Destination::Address(*address);
        let key = EntryKey::Frontend(FrontendKey::new(destination, port.number, port.protocol));
        match slots.sums().find_map(|(_, datapath)| datapath.get(&key))? {
            Entry::Frontend(frontend) => Some(format!("the Service {}", frontend.service.split(':').next()?)),
            _ => None,
        }
    })
}

fn event(pod: &LocalPod, message: String) -> NodeEvent {
    let about = ObjectReference::pod(&pod.namespace, &pod.name, &pod.uid);
    NodeEvent::warning(about, "HostPortConflict", message)
}
