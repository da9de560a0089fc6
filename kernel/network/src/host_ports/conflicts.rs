//! Reports host ports that do not reach their pods because the node itself uses them. This may begin while a pod runs:
//! the ingress takes its ports with the first Ingress.
use crate::{
    LocalPod,
    listening::{Listening, word},
};
use sampan_client::{BatchWriter, NodeEvent, ObjectReference, unix_millis};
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
    pub fn report<'a>(&mut self, pods: impl Iterator<Item = &'a LocalPod>) {
        let before = std::mem::take(&mut self.reported);
        for (pod, port) in pods.flat_map(|pod| pod.host_ports.iter().map(move |port| (pod, port))) {
            let Some(part) = self.listening.part_at(port.address, port.number, port.protocol) else {
                continue;
            };
            let (number, protocol) = (port.number, word(port.protocol));
            let message = format!(
                "hostPort {number}/{protocol} does not reach the pod, because the node's {part} uses it: choose another port"
            );
            let conflict = (pod.uid.clone(), message.clone());
            if !before.contains(&conflict) {
                self.writer.event(event(pod, message));
            }
            self.reported.insert(conflict);
        }
    }
}

fn event(pod: &LocalPod, message: String) -> NodeEvent {
    NodeEvent {
        about: ObjectReference {
            api_version: "v1",
            kind: "Pod",
            namespace: pod.namespace.clone(),
            name: pod.name.clone(),
            uid: pod.uid.clone(),
        },
        field_path: String::new(),
        warning: true,
        reason: "HostPortConflict",
        message,
        at: unix_millis(),
    }
}
