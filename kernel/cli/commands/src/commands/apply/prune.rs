//! `apply --prune`: deletes the objects that an earlier `apply` created and that the manifests no longer have.
use crate::{
    any_object::metadata_of,
    commands::{delete::in_background, write_args::WriteArgs},
};
use anyhow::{Result, anyhow, bail};
use sampan_api::{Key, KindInfo, kinds, rpc, views::ObjectMeta};
use sampan_manifests::doc::{Doc, LAST_APPLIED};
use sampan_session::{
    Session,
    failure::{ErrorTracker, is_not_found},
};
use std::collections::BTreeSet;

/// Resources that are pruned without `--prune-allowlist`: those of kubectl that Sampan has, except for namespaces. With
/// those, an `apply --prune --all` for one team would delete the namespaces of all others, and everything in them.
///
/// Source: `pkg/util/prune/prune.go` in kubernetes/kubectl.
const DEFAULT_RESOURCES: [&str; 12] = [
    "configmaps",
    "pods",
    "secrets",
    "services",
    "jobs.batch",
    "ingresses.networking.k8s.io",
    "deployments.apps",
    "replicasets.apps",
    "replicationcontrollers",
    "statefulsets.apps",
    "daemonsets.apps",
    "cronjobs.batch",
];

/// The objects that are candidates for pruning.
pub struct Pruning {
    kinds: Vec<&'static KindInfo>,
    /// Label selector; empty with `--all`.
    labels: String,
}

impl Pruning {
    /// Reads the flags. An allowlist has entries such as `core/v1/ConfigMap`.
    ///
    /// # Errors
    /// If an entry of the allowlist is malformed or unknown.
    pub fn new(allowlist: &[String], labels: &str) -> Result<Self> {
        let mut kinds: Vec<&'static KindInfo> = if allowlist.is_empty() {
            let known = DEFAULT_RESOURCES.iter().filter_map(|name| kinds::of_resource(name));
            known.collect()
        } else {
            allowlist.iter().map(|entry| parse(entry)).collect::<Result<_>>()?
        };
        kinds.sort_by_key(|kind| !kind.namespaced);
        Ok(Pruning {
            kinds,
            labels: labels.to_owned(),
        })
    }

    /// Returns the objects that were not applied, in the namespaces of those that were. `unselected` are the objects whose
    /// manifests do not match the selector. They are kept, although their stored labels may still match.
    pub async fn find(
        &self,
        applied: &BTreeSet<Key>,
        unselected: &BTreeSet<Key>,
        session: &Session,
        errors: &mut ErrorTracker,
    ) -> Vec<Doc> {
        let mut found = Vec::new();
        let mut namespaces: BTreeSet<&str> = applied.iter().map(|key| &*key.namespace).collect();
        namespaces.remove("");
        let no_namespace = BTreeSet::from([""]);
        for kind in &self.kinds {
            let scopes = if kind.namespaced { &namespaces } else { &no_namespace };
            for namespace in scopes {
                let selection = rpc::Selection::within(kind.resource, namespace).with_labels(self.labels.clone());
                let listing = errors.note(session.list(&selection).await).unwrap_or_default();
                let superfluous = |doc: &Doc| is_superfluous(doc, applied) && !unselected.contains(&doc.identity());
                found.extend(listing.objects.into_iter().filter(superfluous));
            }
        }
        found
    }
}

fn parse(entry: &str) -> Result<&'static KindInfo> {
    let parts: Vec<&str> = entry.split('/').collect();
    let [group, version, kind] = parts.as_slice() else {
        bail!("cannot read \"{entry}\" in --prune-allowlist: expected GROUP/VERSION/KIND, as in core/v1/ConfigMap");
    };
    let api_version = match *group {
        "" | "core" => (*version).to_owned(),
        group => format!("{group}/{version}"),
    };
    sampan_manifests::custom_kinds::of_manifest(&api_version, kind)
        .map_err(|error| anyhow!("--prune-allowlist: {}", error.message))
}

fn is_superfluous(doc: &Doc, applied: &BTreeSet<Key>) -> bool {
    let metadata = metadata_of(&doc.value);
    let is_being_deleted = metadata.has(ObjectMeta::DELETION_TIMESTAMP);
    let was_applied = !metadata.annotations().json()[LAST_APPLIED].is_null();
    !is_being_deleted && was_applied && !applied.contains(&doc.identity())
}

pub async fn delete(doc: &Doc, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    if !write_flags.on_client() {
        let request = rpc::DeleteRequest {
            dry_run: write_flags.on_server(),
            ..in_background(doc)
        };
        match session.delete(request).await {
            // Another client has deleted it since.
            Err(error) if is_not_found(&error) => return Ok(()),
            result => drop(result?),
        }
    }
    write_flags.print_result(doc, "pruned")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_default_resources_exist_and_are_in_namespaces() {
        let is_namespaced = |name: &&str| kinds::of_resource(name).is_some_and(|kind| kind.namespaced);
        assert!(DEFAULT_RESOURCES.iter().all(is_namespaced));
    }

    #[test]
    fn an_allowlist_names_kinds_in_full() {
        assert_eq!(parse("core/v1/ConfigMap").unwrap().plural, "configmaps");
        assert_eq!(parse("/v1/Pod").unwrap().plural, "pods");
        assert_eq!(parse("apps/v1/Deployment").unwrap().plural, "deployments");
        let error = |entry: &str| parse(entry).unwrap_err().to_string();
        assert!(error("ConfigMap").contains("expected GROUP/VERSION/KIND"));
        assert!(
            error("policy/v1beta1/PodSecurityPolicy")
                .starts_with("--prune-allowlist: PodSecurityPolicy is not supported")
        );
    }

    #[test]
    fn only_objects_of_apply_that_are_gone_from_the_manifests_are_superfluous() {
        let object = |name: &str, annotations: serde_json::Value| {
            let metadata = json!({"name": name, "namespace": "default", "annotations": annotations});
            Doc::new(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})).unwrap()
        };
        let ours = json!({"kubectl.kubernetes.io/last-applied-configuration": "{}"});
        let applied = BTreeSet::from([Key::new("configmaps", "default", "kept")]);
        assert!(is_superfluous(&object("old", ours.clone()), &applied));
        assert!(!is_superfluous(&object("kept", ours), &applied));
        assert!(!is_superfluous(&object("by-hand", json!({})), &applied));
    }
}
