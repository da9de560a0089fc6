//! References to a pod's own fields, which both environment variables and the files of volumes can have.
use crate::{Causes, names::is_qualified_name};
use sampan_api::views::ObjectFieldSelector;
use std::fmt::Display;

/// Checks a reference to a field of the pod. Single labels and annotations are allowed besides the known fields.
pub(super) fn field_ref(at: impl Display, reference: ObjectFieldSelector<'_>, known: &[&str], causes: &mut Causes) {
    if !reference.is_set() {
        return;
    }

    let version = reference.api_version();
    if version != "v1" {
        let message = format!("\"{version}\" is not v1, the version of pods: leave it out");
        causes.add(format!("{at}.apiVersion"), message);
    }

    let path = reference.field_path();
    let is_known = match path.strip_suffix("']").and_then(|path| path.split_once("['")) {
        Some((map, key)) => matches!(map, "metadata.annotations" | "metadata.labels") && is_qualified_name(key),
        None => known.contains(&path),
    };
    if !is_known {
        let known = known.join(", ");
        let message = format!("\"{path}\" is not one of {known}, metadata.annotations['KEY'], metadata.labels['KEY']");
        causes.add(format!("{at}.fieldPath"), message);
    }
}
