//! Connects to a port of a pod through its node's port forwarding, since a server may have no route to pods.
use super::NodeClients;
use futures::{FutureExt, StreamExt, TryFutureExt, future::ready, stream};
use sampan_api::{ApiError, Object, rpc, views::PodSpec};
use sampan_webhooks::{Forwarding, PodForwarder};
use std::future::pending;
use tokio::{io::DuplexStream, sync::oneshot};

impl PodForwarder for NodeClients {
    fn forward(&self, pod: &Object, port: u16, pipe: DuplexStream) -> Result<Forwarding, ApiError> {
        Ok(Box::pin(self.forward_to_pod(pod, port, pipe)?))
    }
}

impl NodeClients {
    /// Returns a future that connects a pipe to a port of the pod, until either side closes the connection.
    ///
    /// # Errors
    /// If the pod's node is unknown. The future fails if the node or the port cannot be reached.
    pub fn forward_to_pod(
        &self,
        pod: &Object,
        port: u16,
        pipe: DuplexStream,
    ) -> Result<impl Future<Output = Result<(), ApiError>> + Send + use<>, ApiError> {
        let node = self.node_named(PodSpec::new(&pod.field_value("spec")).node_name())?;
        let (reads, writes) = tokio::io::split(pipe);

        let first = rpc::PortForwardRequest {
            namespace: pod.metadata.namespace.clone(),
            pod: pod.metadata.name.clone(),
            port: port.into(),
            ..Default::default()
        };
        let (open, closed) = oneshot::channel::<()>();
        let end = async move { open.send(()).ok().and(None) };
        let rest = sampan_relay::read(reads, sampan_relay::CHUNK_BYTES).map(Result::ok);
        let rest = rest
            .chain(end.into_stream())
            .filter_map(|data| ready(data.map(Into::into)));
        let call = sampan_relay::port_forward(node.channel.clone(), stream::iter([first]).chain(rest));

        Ok(async move {
            // A dropped sender must not end the responses: the request stream is dropped once the node has sent everything, and
            // some of that may be unread.
            let closed = closed.or_else(|_| pending::<Result<(), ()>>()).boxed();
            let responses = call.await.map_err(|status| node.explain(status))?.into_inner();
            let written = sampan_relay::write(responses.take_until(closed), |response| response.data, writes);
            written.await.map_err(|status| node.explain(status))
        })
    }
}
