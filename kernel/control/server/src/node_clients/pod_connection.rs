//! Connects to a port of a pod through its node's port forwarding, since a server may have no route to pods.
use super::NodeClients;
use futures::{StreamExt, TryFutureExt, stream};
use sampan_api::{ApiError, Object, rpc, views::PodSpec};
use sampan_webhooks::{Forwarding, PodForwarder};
use std::{future::pending, pin::pin};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::oneshot,
};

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
        let mut node = self.node_named(PodSpec::new(&pod.field_value("spec")).node_name())?;
        let (reads, mut writes) = tokio::io::split(pipe);

        let first = rpc::PortForwardRequest {
            namespace: pod.metadata.namespace.clone(),
            pod: pod.metadata.name.clone(),
            port: port.into(),
            ..Default::default()
        };
        let (open, closed) = oneshot::channel::<()>();
        let rest = stream::unfold((reads, open), |(mut reads, open)| async move {
            let mut data = Vec::with_capacity(4096);
            if reads.read_buf(&mut data).await.unwrap_or(0) == 0 {
                let _ = open.send(());
                return None;
            }
            let chunk = rpc::PortForwardRequest {
                data: data.into(),
                ..Default::default()
            };
            Some((chunk, (reads, open)))
        });

        Ok(async move {
            // A dropped sender must not end the responses: the request stream is dropped once the node has sent everything, and
            // some of that may be unread.
            let closed = pin!(closed.or_else(|_| pending::<Result<(), ()>>()));
            let response = node.client.port_forward(stream::iter([first]).chain(rest)).await;
            let mut chunks = response
                .map_err(|status| node.explain(status))?
                .into_inner()
                .take_until(closed);
            while let Some(chunk) = chunks.next().await {
                if writes
                    .write_all(&chunk.map_err(|status| node.explain(status))?.data)
                    .await
                    .is_err()
                {
                    break;
                }
            }
            // It fails only if the other end is gone.
            let _ = writes.shutdown().await;
            Ok(())
        })
    }
}
