//! Keeps a node's write of a pod's status from overwriting what others have written since the node saw the pod.
//!
//! Keeps the invariant N25 of `docs/internals/node.md`.
use sampan_api::{
    Object, Revision,
    views::{PodCondition, PodStatus},
};
use serde_json::Value;
use std::{collections::HashMap, ops::RangeInclusive};

/// The types of the conditions of a pod that its node writes.
pub const NODE_CONDITIONS: [&str; 8] = [
    "AllContainersRestarting",
    "PodResizePending",
    "PodResizeInProgress",
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
];

/// The reason of the condition `DisruptionTarget` if the node has set it.
pub const TERMINATED_BY_NODE: &str = "TerminationByKubelet";

/// Limit of the pods in [`OwnRevisions`]. A pod that is missing there costs at most a conflict.
const MAX_PODS: usize = 4096;

/// By the uid of a pod, its latest revisions between which only this node has written. A status can thus follow another before
/// the watch has delivered the first.
#[derive(Default)]
pub(super) struct OwnRevisions(HashMap<String, RangeInclusive<Revision>>);

impl OwnRevisions {
    /// Returns the revision that the write of a status expects.
    pub(super) fn expected(&self, status: &Object) -> Revision {
        let seen = status.metadata.resource_version;
        let own = self.0.get(&status.metadata.uid).filter(|own| own.contains(&seen));
        own.map_or(seen, |own| *own.end())
    }

    pub(super) fn committed(&mut self, status: &Object, revision: Revision) {
        if self.0.len() >= MAX_PODS {
            self.0.clear();
        }
        let own = status.metadata.resource_version..=revision;
        self.0.insert(status.metadata.uid.clone(), own);
    }

    pub(super) fn forget(&mut self, uid: &str) {
        self.0.remove(uid);
    }
}

/// Gives a status the revision of the stored pod, and its conditions of other writers.
pub(super) fn rebase(object: &mut Object, stored: &Object) {
    let is_own = |one: &PodCondition<'_>| NODE_CONDITIONS.contains(&one.type_()) || one.reason() == TERMINATED_BY_NODE;

    let mut status = object.field_value("status");
    let own = Vec::from_iter(PodStatus::new(&status).conditions().iter().filter(is_own));

    let stored_status = stored.field_value("status");
    let others = PodStatus::new(&stored_status)
        .conditions()
        .iter()
        .filter(|other| !is_own(other));
    let others = others.filter(|other| own.iter().all(|one| one.type_() != other.type_()));

    let all: Value = own
        .iter()
        .copied()
        .chain(others)
        .map(|one| one.json().clone())
        .collect();
    status[PodStatus::CONDITIONS] = all;
    object.set_field("status", &status);
    object.metadata.resource_version = stored.metadata.resource_version;
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn with_conditions(revision: Revision, conditions: &[(&str, &str)]) -> Object {
        let conditions = conditions.iter().map(|(kind, is)| json!({"type": kind, "status": is}));
        let mut object = Object::default();
        object.metadata.resource_version = revision;
        object.set_field("status", &json!({"conditions": Vec::from_iter(conditions)}));
        object
    }

    #[test]
    fn only_the_own_conditions_of_an_older_view_are_written() {
        let mut status = with_conditions(3, &[("Ready", "True"), ("changed", "False"), ("removed", "True")]);
        let stored = [
            ("Ready", "False"),
            ("changed", "True"),
            ("added", "True"),
            ("PodResizePending", "True"),
        ];
        rebase(&mut status, &with_conditions(5, &stored));
        assert_eq!(
            status,
            with_conditions(5, &[("Ready", "True"), ("changed", "True"), ("added", "True")])
        );
    }

    #[test]
    fn own_writes_do_not_outdate_a_view() {
        let mut own = OwnRevisions::default();
        own.committed(&with_conditions(3, &[]), 7);
        own.committed(&with_conditions(3, &[]), 9);
        assert_eq!(
            [2, 3, 7, 10].map(|seen| own.expected(&with_conditions(seen, &[]))),
            [2, 9, 9, 10]
        );
    }
}
