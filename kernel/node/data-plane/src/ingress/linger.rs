//! Discards the rest of a request that was answered early, so that its client gets to read the answer.
use super::{body::Body, client::ClientInfo, observed_body::Polled, state::Proxy};
use bytes::Bytes;
use http::Version;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Incoming, SizeHint};
use sampan_http::Connection;
use sampan_wasm::BoxError;
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Handle,
    time::timeout,
};

/// The rest of a request is discarded for at most this time, and until the client is silent for this time.
const TIMEOUT: Duration = Duration::from_secs(30);
const SILENCE: Duration = Duration::from_secs(5);

/// The bytes that are discarded at a time.
const BUFFER: usize = 16 << 10;

/// Discards what a client of HTTP/1 still sends after the last response (RFC 9112, 9.6). Closing a socket with unread bytes resets
/// the connection, and a client that sends its whole request before it reads would never see the response.
pub async fn close(mut stream: Connection, client: &ClientInfo) {
    let discard = async {
        let mut buffer = vec![0; BUFFER];
        let _ = stream.shutdown().await;
        while let Ok(Ok(1..)) = timeout(SILENCE, stream.read(&mut buffer)).await {}
    };
    bounded(discard, client).await;
}

async fn bounded(discard: impl Future<Output = ()>, client: &ClientInfo) {
    tokio::select! {
        _ = timeout(TIMEOUT, discard) => {}
        () = client.closing.cancelled() => {}
        () = client.slot.holder.aborted.cancelled() => {}
    }
}

/// Returns the body of a client's request. With HTTP/2, its rest is discarded once it is dropped.
pub fn request_body(incoming: Incoming, version: Version, proxy: &Arc<Proxy>, client: &Arc<ClientInfo>) -> Body {
    if version != Version::HTTP_2 || incoming.is_end_stream() {
        return Body::passed(incoming);
    }

    let upload = Http2Upload {
        incoming: Some(incoming),
        proxy: proxy.clone(),
        client: client.clone(),
    };
    Body::filtered(upload.boxed_unsync())
}

/// hyper resets a stream whose request is dropped before its end. RFC 9113, 8.1 allows that, but curl 7.88 loses the response.
struct Http2Upload {
    /// None only while it is dropped.
    incoming: Option<Incoming>,
    proxy: Arc<Proxy>,
    client: Arc<ClientInfo>,
}

impl HttpBody for Http2Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        match &mut self.incoming {
            Some(incoming) => Pin::new(incoming).poll_frame(cx).map_err(BoxError::from),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.as_ref().map(Incoming::size_hint).unwrap_or_default()
    }
}

impl Drop for Http2Upload {
    fn drop(&mut self) {
        if let Some(mut rest) = self.incoming.take()
            && !rest.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            let (proxy, client) = (self.proxy.clone(), self.client.clone());
            runtime.spawn(async move {
                // The open stream counts towards the limit on requests.
                let _slot = proxy.streams.take(client.slot.holder.for_request(), &proxy.metrics);
                let discard = async { while let Ok(Some(Ok(_))) = timeout(SILENCE, rest.frame()).await {} };
                bounded(discard, &client).await;
            });
        }
    }
}
