//! Asks nodes which dormant pods sleep. No object says that, since neither a wake nor a sleep commits anything.
use crate::Session;
use anyhow::Result;
use sampan_api::{dormant::HANDLER, rpc, runtime_class::HANDLER_ANNOTATION, views::Pod};
use sampan_manifests::doc::Doc;

/// Returns the node of a dormant pod whose container runs; `None` for any other object.
pub fn node_of(doc: &Doc) -> Option<&str> {
    if doc.built_in_kind() != "Pod" || doc.metadata().annotations().get(HANDLER_ANNOTATION) != Some(HANDLER) {
        return None;
    }

    let pod = Pod::new(&doc.value);
    let state = pod.status().container_statuses().first()?.state();
    state.running().is_set().then(|| pod.spec().node_name())
}

/// Asks these nodes about a namespace; empty stands for all. A node that does not answer is among the problems.
///
/// # Errors
/// If no server answers, or the user may not list these pods.
pub async fn list(namespace: String, nodes: Vec<String>, session: &Session) -> Result<rpc::ListDormantPodsResponse> {
    let request = rpc::ListDormantPodsRequest { namespace, nodes };
    session.once(session.runtime().list_dormant_pods(request)).await
}
