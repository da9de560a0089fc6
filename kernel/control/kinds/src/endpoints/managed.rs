//! Keeps clients from writing addresses in the name of the cluster. The proxy learns from the cluster's EndpointSlices whose pod an
//! address is.
//!
//! Keeps the invariant I11 of `docs/internals/networking.md`.
use crate::Document;
use network_annotations::backends::is_of_cluster;
use sampan_api::pod_model::well_known::SLICE_MANAGED_BY;

fn is_managed(slice: &Document) -> bool {
    is_of_cluster(slice.metadata.labels.get(SLICE_MANAGED_BY).map(String::as_str))
}

/// A slice of the cluster keeps its endpoints, and another loses the label by which it would pass for one.
pub(super) fn keep_protected(stored: Option<&Document>, next: &mut Document) {
    if !is_managed(next) {
        return;
    }
    match stored.filter(|stored| is_managed(stored)) {
        Some(stored) => next.take_from(stored, "endpoints"),
        None => drop(next.metadata.labels.remove(SLICE_MANAGED_BY)),
    }
}
