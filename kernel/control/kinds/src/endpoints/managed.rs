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

/// Removes the label by which a client's slice would pass for one of the cluster.
pub(super) fn disown(slice: &mut Document) {
    if is_managed(slice) {
        slice.metadata.labels.remove(SLICE_MANAGED_BY);
    }
}

/// The controller would undo a change of the endpoints anyway.
pub(super) fn keep_protected(stored: &Document, next: &mut Document) {
    if !is_managed(stored) {
        disown(next);
    } else if is_managed(next) {
        next.take_from(stored, "endpoints");
    }
}
