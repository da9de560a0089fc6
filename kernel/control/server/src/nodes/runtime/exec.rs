//! Forwards the sessions of `exec` and `attach` to the pod's node.
use super::Runtime;
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError,
    rpc::{self, exec_request::Input, exec_start::Process},
};
use sampan_auth::{audit, authorization::Verb, pki::Identity};
use sampan_objects::ResponseStream;
use tokio::sync::oneshot;
use tonic::{Code, Streaming};

/// Opens a session at the node, and returns its responses.
///
/// # Errors
/// If the pod has no node, or the node refuses or cannot be reached.
pub async fn forward(
    service: &Runtime,
    who: &Identity,
    mut requests: Streaming<rpc::ExecRequest>,
) -> Result<ResponseStream<rpc::ExecResponse>, ApiError> {
    let Some(Input::Start(mut start)) = requests.message().await?.and_then(|first| first.input) else {
        return Err(ApiError::bad_request("the first message must be `start`"));
    };
    if start.namespace.is_empty() {
        sampan_api::DEFAULT_NAMESPACE.clone_into(&mut start.namespace);
    }

    let subresource = match start.process {
        Some(Process::Attach(_)) => "attach",
        _ => "exec",
    };
    service.check_pod(who, Verb::Create, (&start.namespace, &start.pod), subresource)?;
    audit::note_session(&start, subresource);
    service.admission.allow_session(who, &start).await?;

    let node = service.nodes.node_of_pod(&start.namespace, &start.pod)?;
    // The node ends the session when the request stream ends. That stream ends when the client fails or the responses are
    // dropped.
    let (responding, dropped) = oneshot::channel::<()>();
    let rest = tokio_stream::StreamExt::map_while(requests, Result::ok).take_until(dropped);
    let requests = stream::iter([Input::Start(start).into()]).chain(rest);
    let responses = match sampan_relay::exec(node.channel.clone(), requests).await {
        Ok(responses) => node.chunks(responses.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => {
            let message = format!(
                "node \"{}\" runs a version of Sampan without exec and attach: upgrade it",
                node.name
            );
            return Err(ApiError::bad_request(message));
        }
        Err(status) => return Err(node.explain(status)),
    };

    let closing = service.closing.clone();
    Ok(Box::pin(responses.take_until(async move {
        closing.cancelled().await;
        drop(responding);
    })))
}
