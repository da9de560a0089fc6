//! Finds what Kubernetes refuses and Sampan accepts, since it works here. A server warns of it, or refuses it with
//! `--strict-validation`.
#[cfg(test)]
mod tests;

use crate::{
    Causes, Document,
    causes::MAX_REPORTED,
    constraints,
    formats::{self, Format},
    go_types, schema, table,
    type_table::Scope,
    validate::unless_known,
};
use sampan_api::{ApiError, Cause, Meta, rbac};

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

/// What a server does about the findings of a write.
pub struct Findings<'a> {
    pub is_refused: bool,
    pub warnings: &'a mut Vec<String>,
}

impl Findings<'_> {
    /// Checks an object before it gets its defaults, which would hide empty texts.
    ///
    /// # Errors
    /// `Invalid` if findings are refused, unless the stored object has them all.
    pub fn of_object(&mut self, stored: Option<&Document>, next: &Document) -> Result<(), ApiError> {
        let causes = in_object(stored, next);
        if self.is_refused && !causes.0.is_empty() {
            let known = stored.map_or(Ok(()), |stored| refusal(stored, in_object(Some(stored), stored).0));
            refusal(next, causes.0.clone()).or_else(|error| unless_known(error, known))?;
        }
        causes.0.into_iter().for_each(|cause| self.warn(cause));
        Ok(())
    }

    /// Checks the change of an object that has passed admission.
    ///
    /// # Errors
    /// `Invalid` if findings are refused.
    pub fn of_change(&mut self, stored: &Document, next: &Document) -> Result<(), ApiError> {
        let check = table::of(&next.kind).check_change_strictly;
        let has_rules = check.is_some() || !constraints::immutable_fields(&next.kind, Scope::Strict).is_empty();
        if !has_rules || next.is_custom() || !stored.differs_from(next) {
            return Ok(());
        }
        // An object of an older server or of a plan may have zeros, and lack its defaults.
        let ([mut before, mut after], mut causes) = ([stored.clone(), next.clone()], Causes::default());
        for object in [&mut before, &mut after] {
            go_types::normalize(None, object);
            schema::set_defaults(object);
        }
        check.inspect(|check| check(&before, &after, &mut causes));
        constraints::check_change(&before, &after, Scope::Strict, &mut causes);
        if self.is_refused {
            return refusal(next, causes.0);
        }
        causes.0.into_iter().for_each(|cause| self.warn(cause));
        Ok(())
    }

    /// Adds a warning, or completes the one that explains the same field.
    fn warn(&mut self, cause: Cause) {
        const END: &str = "; Kubernetes refuses this";
        let is_about_it = |warning: &&mut String| {
            let rest = warning
                .split_once(": ")
                .and_then(|(field, _)| cause.field.strip_prefix(field));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        match self.warnings.iter_mut().find(is_about_it) {
            Some(warning) if warning.contains("Kubernetes refuses") => {}
            Some(warning) => warning.push_str(END),
            None => self.warnings.push(format!("{}: {}{END}", cause.field, cause.message)),
        }
    }
}

fn refusal(object: &Document, mut causes: Vec<Cause>) -> Result<(), ApiError> {
    for cause in &mut causes {
        cause.message.push_str(" (the server has --strict-validation)");
    }
    Causes(causes).conclude(object)
}

fn in_object(stored: Option<&Document>, object: &Document) -> Causes {
    let mut causes = Causes::default();
    metadata(&object.metadata, &mut causes);
    finalizers(object, &mut causes);
    names(stored.is_some(), object, &mut causes);
    if !object.is_custom() {
        (table::of(&object.kind).validate_strictly)(stored, object, &mut causes);
        constraints::check(object, Scope::Strict, &mut causes);
    }
    causes.0.truncate(MAX_REPORTED);
    causes
}

fn metadata(meta: &Meta, causes: &mut Causes) {
    let (labels, annotations) = (meta.labels.keys(), meta.annotations.keys());
    causes.formats("metadata.labels", &formats::QUALIFIED_NAME, labels.map(String::as_str));
    causes.formats("metadata.annotations", &formats::KEY, annotations.map(String::as_str));
    let bytes: usize = meta
        .annotations
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();
    causes.add_if(
        bytes > MAX_ANNOTATION_BYTES,
        "metadata.annotations",
        "have more than 256 KiB",
    );
    let (field, owners) = ("metadata.ownerReferences", || meta.owner_references.iter());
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
    let (field, all) = ("metadata.finalizers", || {
        object.metadata.finalizers.iter().map(String::as_str)
    });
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
    let (strategy, meta) = (table::of(&object.kind), &object.metadata);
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
