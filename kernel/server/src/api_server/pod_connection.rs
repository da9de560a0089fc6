//! Connects to a port of a pod through its node's port forwarding, since a server may have no route to pods.
use super::ApiServer;
use bytes::Bytes;
use futures::{StreamExt, stream};
use sampan_api::{ApiError, Object, rpc};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::oneshot,
};

impl ApiServer {
    /// Returns a future that connects a pipe to a port of the pod, until either side closes the connection.
    ///
    /// # Errors
    /// If the pod's node is unknown. The future fails if the node or the port cannot be reached.
    pub(crate) fn forward_to_pod(
        &self,
        pod: &Object,
        port: u16,
        pipe: DuplexStream,
    ) -> Result<impl Future<Output = Result<(), ApiError>> + Send + use<>, ApiError> {
        let mut node = self.node_named(pod.field_value("spec")["nodeName"].as_str().unwrap_or_default())?;
        let (reads, mut writes) = tokio::io::split(pipe);
        let first = rpc::PortForwardRequest {
            namespace: pod.metadata.namespace.clone(),
            pod: pod.metadata.name.clone(),
            port: port.into(),
            data: Bytes::new(),
        };
        // The sender is dropped at the end of the pipe.
        let (open, closed) = oneshot::channel::<()>();
        let rest = stream::unfold((reads, open), |(mut reads, open)| async move {
            let mut data = Vec::with_capacity(4096);
            reads.read_buf(&mut data).await.ok().filter(|length| *length > 0)?;
            let chunk = rpc::PortForwardRequest {
                data: data.into(),
                ..Default::default()
            };
            Some((chunk, (reads, open)))
        });
        Ok(async move {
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
