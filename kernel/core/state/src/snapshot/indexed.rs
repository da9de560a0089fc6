//! The reads of a snapshot that its indexes answer: custom kinds, the roles of subjects, and the ranges and volumes of nodes.
use super::{EventKind, Snapshot};
use crate::{
    custom_kinds::{CustomKind, group_of},
    grants::{Entry, Grant},
};
use sampan_api::{
    Key, definition,
    dual_stack::DualStackRange,
    rbac::{Rule, Subject},
};
use std::sync::Arc;

impl Snapshot {
    /// Returns the nodes that have a range for their pods, sorted by name.
    pub fn pod_ranges(&self) -> impl Iterator<Item = (&str, DualStackRange)> {
        self.index.pod_ranges.iter().map(|(node, range)| (&**node, *range))
    }

    /// Returns the established kind with this resource.
    pub fn custom_kind(&self, resource: &str) -> Option<&Arc<CustomKind>> {
        let groups = &self.index.custom_kinds.groups;
        if groups.is_empty() {
            return None;
        }
        let kind = groups.get(group_of(resource))?.get(resource)?;
        kind.is_established.then_some(kind)
    }

    /// Returns the established kinds of a group.
    pub fn custom_kinds_in<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a Arc<CustomKind>> + use<'a> {
        let kinds = self.index.custom_kinds.in_group(group);
        kinds.filter(|kind| kind.is_established)
    }

    /// Returns the established kinds, sorted by group and resource.
    pub fn custom_kinds(&self) -> impl Iterator<Item = &Arc<CustomKind>> {
        self.definitions().filter(|kind| kind.is_established)
    }

    /// Returns the kinds of all definitions, established or not.
    pub fn definitions(&self) -> impl Iterator<Item = &Arc<CustomKind>> {
        self.index.custom_kinds.groups.values().flat_map(|kinds| kinds.values())
    }

    /// Returns the kinds of a group whose deletion is among the kept events.
    pub fn removed_kinds_in(&self, group: &str) -> Vec<CustomKind> {
        if self.index.definition_removed_at <= self.compacted {
            return Vec::new();
        }
        let removals = self.events.iter().filter(|event| {
            event.kind == EventKind::Deleted
                && event.key.resource == definition::RESOURCE
                && group_of(&event.key.name) == group
        });
        let kinds = removals.filter_map(|event| CustomKind::of(&event.object));
        kinds.filter(|kind| kind.is_established).collect()
    }

    /// Returns the roles that the RoleBindings of a namespace give a subject or, for an empty namespace, the
    /// ClusterRoleBindings.
    pub fn grants(&self, subject: Subject, namespace: &str) -> impl Iterator<Item = Grant<'_>> + use<'_> {
        let first: Entry = (subject, namespace.into(), Arc::default());
        let found = self.index.grants.roles.range(first.clone()..);
        let found = found.take_while(move |((subject, namespace, _), _)| (subject, namespace) == (&first.0, &first.1));
        found.map(|((subject, namespace, binding), role)| Grant {
            subject,
            namespace,
            binding,
            role,
            rules: self.rules_of(role).unwrap_or_default(),
        })
    }

    /// Returns the rules of a Role or a ClusterRole, if it exists.
    pub fn rules_of(&self, role: &Key) -> Option<&[Rule]> {
        self.index.grants.rules.get(role).map(|rules| &**rules)
    }

    /// Returns the PersistentVolumeClaims that the unfinished pods of a node name, each once. They need not exist.
    pub fn claims_on<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Key> {
        let first = (node.to_owned(), Key::new("", "", ""));
        let found = self.index.volumes.claims.range(first..);
        found.map_while(move |((other, claim), _)| (other == node).then_some(claim))
    }

    /// Returns the VolumeAttachments to a node.
    pub fn attachments_to(&self, node: &str) -> impl Iterator<Item = &Key> {
        self.index.volumes.attachments.keys(node.to_owned())
    }
}
