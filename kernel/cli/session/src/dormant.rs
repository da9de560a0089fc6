//! Asks nodes which dormant pods sleep. No object says that, since neither a wake nor a sleep commits anything.
use crate::Session;
use anyhow::Result;
use sampan_api::{dormant::HANDLER, rpc, runtime_class::HANDLER_ANNOTATION};
use sampan_manifests::doc::Doc;

/// Returns the node of a dormant pod whose container runs; `None` for any other object.
pub fn node_of(doc: &Doc) -> Option<&str> {
    let is_dormant = doc.built_in_kind() == "Pod" && doc.at("/metadata/annotations")[HANDLER_ANNOTATION] == HANDLER;
    let runs = || doc.at("/status/containerStatuses")[0]["state"]["running"].is_object();
    (is_dormant && runs()).then(|| doc.text("/spec/nodeName"))
}

/// Asks these nodes about a namespace; empty stands for all. A node that does not answer is among the problems.
///
/// # Errors
/// If no server answers, or the user may not list these pods.
pub async fn list(namespace: String, nodes: Vec<String>, session: &Session) -> Result<rpc::ListDormantPodsResponse> {
    let request = rpc::ListDormantPodsRequest { namespace, nodes };
    session.once(session.runtime().list_dormant_pods(request)).await
}
