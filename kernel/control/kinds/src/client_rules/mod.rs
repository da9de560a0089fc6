//! The rules for an object as a client sends it, before defaults hide its empty texts and mutations change it.
//!
//! The plans of controllers need not keep them: they copy stored templates, and list pods that have loopback addresses.
mod restrictions;
#[cfg(test)]
mod tests;

pub use restrictions::{check_cni_policy, of_cni_policy};

use crate::{
    Causes, Document,
    causes::MAX_REPORTED,
    constraints,
    formats::{self, Format},
    table,
    type_table::Scope,
    validate::{self, unless_known},
};
use sampan_api::{ApiError, Cause, Meta, Object, meta::LAST_APPLIED, rbac};

/// The finalizers that need no domain.
const STANDARD_FINALIZERS: [&str; 3] = ["kubernetes", "orphan", "foregroundDeletion"];

/// The kinds whose names Kubernetes checks only at their creation.
const NAMED_ONCE: [&str; 11] = [
    "CSIDriver",
    "CronJob",
    "DaemonSet",
    "Deployment",
    "HorizontalPodAutoscaler",
    "Lease",
    "PriorityClass",
    "ReplicaSet",
    "ResourceQuota",
    "Service",
    "StatefulSet",
];

/// Limit of an object's annotations in bytes.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

/// Checks the object of a creation or an update. Returns a warning for each mistake that the stored object has too.
///
/// # Errors
/// `Invalid` with the other mistakes.
pub fn check(stored: Option<&Document>, next: &Document) -> Result<Vec<String>, ApiError> {
    check_cni_policy(stored, next)?;
    let Err(error) = in_object(stored, next).conclude(next) else {
        return Ok(Vec::new());
    };

    let warning = |cause: &Cause| format!("{}: {}; a new object would be refused", cause.field, cause.message);
    let warnings = error.causes.iter().map(warning).collect();
    let known = stored.map_or(Ok(()), |stored| in_object(Some(stored), stored).conclude(stored));
    unless_known(error, known).map(|()| warnings)
}

/// Returns the mistakes for which a client could not create this stored object again. An object that a controller owns has none:
/// they are those of its owner's template.
pub fn broken_by(stored: &Object) -> Vec<Cause> {
    if stored.metadata.controller().is_some() {
        return Vec::new();
    }

    let object = Document::from(stored);
    let mut causes = Causes::default();
    if !object.is_custom() {
        causes.0.extend(
            validate::changed(&object)
                .err()
                .into_iter()
                .flat_map(|error| error.causes),
        );
    }
    causes.0.extend(
        check_cni_policy(None, &object)
            .err()
            .into_iter()
            .flat_map(|error| error.causes),
    );
    causes.0.extend(in_object(None, &object).0);
    causes.0
}

fn in_object(stored: Option<&Document>, object: &Document) -> Causes {
    let mut causes = Causes::default();
    metadata(&object.metadata, &mut causes);
    finalizers(object, &mut causes);
    names(stored.is_some(), object, &mut causes);
    if !object.is_custom() {
        restrictions::check_metadata(object, &mut causes);
        (table::of(&object.kind).validate_client)(stored, object, &mut causes);
        constraints::check(object, Scope::Client, &mut causes);
    }
    causes.0.truncate(MAX_REPORTED);
    causes
}

/// Returns whether an object's annotations are within their limit.
pub fn annotations_fit(meta: &Meta) -> bool {
    annotation_bytes(meta, None) <= MAX_ANNOTATION_BYTES
}

fn annotation_bytes(meta: &Meta, except: Option<&str>) -> usize {
    let counted = meta.annotations.iter().filter(|(key, _)| Some(key.as_str()) != except);
    counted.map(|(key, value)| key.len() + value.len()).sum()
}

fn metadata(meta: &Meta, causes: &mut Causes) {
    let labels = meta.labels.keys();
    let annotations = meta.annotations.keys();
    causes.formats("metadata.labels", &formats::QUALIFIED_NAME, labels.map(String::as_str));
    causes.formats("metadata.annotations", &formats::KEY, annotations.map(String::as_str));

    if !annotations_fit(meta) {
        let message = if annotation_bytes(meta, Some(LAST_APPLIED)) > MAX_ANNOTATION_BYTES {
            "have more than 256 KiB".to_owned()
        } else {
            format!(
                "have more than 256 KiB with the copy of the manifest that apply adds as {LAST_APPLIED}: use --server-side, \
                 which needs no copy"
            )
        };
        causes.add("metadata.annotations", message);
    }

    let field = "metadata.ownerReferences";
    let owners = || meta.owner_references.iter();
    let has_version =
        |text: &str| matches!(text.split('/').collect::<Vec<_>>()[..], [one] | [_, one] if !one.is_empty());
    let is_untyped = owners().any(|owner| owner.kind.is_empty() || !has_version(&owner.api_version));
    causes.add_if(
        is_untyped,
        field,
        "an owner needs its kind, and an apiVersion such as apps/v1",
    );

    let mut controllers = owners().filter(|owner| owner.controller == Some(true));
    let has_two = controllers
        .next()
        .is_some_and(|first| controllers.any(|other| other != first));
    causes.add_if(has_two, field, "only one owner can be the controller");
}

fn finalizers(object: &Document, causes: &mut Causes) {
    let field = "metadata.finalizers";
    let all = || object.metadata.finalizers.iter().map(String::as_str);
    causes.formats(field, &formats::QUALIFIED_NAME, all());
    let has_both = ["orphan", "foregroundDeletion"]
        .iter()
        .all(|name| all().any(|one| one == *name));
    causes.add_if(has_both, field, "orphan and foregroundDeletion exclude each other");
    let group = object.api_version.split_once('/').map_or("", |(group, _)| group);
    let needs_domain = matches!(
        group,
        "" | "apps" | "autoscaling" | "batch" | "networking.k8s.io" | "storage.k8s.io"
    ) || matches!(group, "discovery.k8s.io" | "scheduling.k8s.io" | rbac::GROUP);
    for name in all().filter(|name| needs_domain && !name.contains('/') && !STANDARD_FINALIZERS.contains(name)) {
        causes.add(
            field,
            format_args!("\"{name:.128}\" needs a domain, as in example.com/backup"),
        );
    }
}

fn names(is_update: bool, object: &Document, causes: &mut Causes) {
    let strategy = table::of(&object.kind);
    let meta = &object.metadata;
    let format: &Format = match object.kind.as_str() {
        _ if object.is_custom() => &formats::NAME,
        kind if is_update && NAMED_ONCE.contains(&kind) => &formats::PATH_SEGMENT,
        _ if object.api_version.starts_with(rbac::GROUP) || strategy.is_freely_named => &formats::PATH_SEGMENT,
        "Namespace" | "StatefulSet" => &formats::DNS_LABEL,
        "Service" => &formats::IDENTIFIER,
        _ => &formats::NAME,
    };

    if !meta.generate_name.is_empty() {
        // Random letters follow the prefix.
        let completed = meta.generate_name.strip_suffix('-').map(|prefix| format!("{prefix}a"));
        let prefix = completed.filter(|prefix| prefix.len() > 1);
        causes.formats(
            "metadata.generateName",
            format,
            [prefix.as_ref().unwrap_or(&meta.generate_name).as_str()],
        );
    }

    if let Some(message) = format.violation(&meta.name).filter(|_| !meta.name.is_empty()) {
        let effect = if object.kind == "Namespace" {
            ", so its Services get no names in DNS"
        } else {
            ""
        };
        causes.add("metadata.name", format_args!("{message}{effect}"));
    }
}
