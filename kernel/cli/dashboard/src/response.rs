//! Responses, with the headers that confine the page.
use anyhow::Result;
use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderValue, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use sampan_api::Reason;
use sampan_session::failure;
use serde_json::{Value, json};
use std::convert::Infallible;
use tokio::sync::mpsc;

pub type Response = http::Response<StreamBody<BoxStream<'static, Result<Frame<Bytes>, Infallible>>>>;

/// The page loads only its own files. Trusted Types without a policy make the browser refuse to parse any string as HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Number of chunks that wait for a slow browser, before their source waits too.
const QUEUE: usize = 64;

fn of_chunks(media_type: &'static str, chunks: BoxStream<'static, Bytes>) -> Response {
    let frames = chunks.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk)));
    let mut response = http::Response::new(StreamBody::new(frames.boxed()));
    for (name, value) in [
        ("content-type", media_type),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub fn whole(media_type: &'static str, body: Bytes) -> Response {
    of_chunks(media_type, stream::iter([body]).boxed())
}

pub fn of_json(value: &Value) -> Response {
    whole("application/json", value.to_string().into())
}

pub fn refusal(status: StatusCode, message: &str) -> Response {
    let mut response = of_json(&json!({"error": message}));
    *response.status_mut() = status;
    response
}

/// Returns the response to a call that failed. 401 is not used, since it tells the page that its token is wrong.
pub fn of_error(error: &anyhow::Error) -> Response {
    let status = match failure::reason(error) {
        Some(Reason::Forbidden | Reason::Unauthorized) => StatusCode::FORBIDDEN,
        Some(Reason::NotFound) => StatusCode::NOT_FOUND,
        Some(Reason::Unavailable | Reason::Timeout) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    refusal(status, &failure::words(error))
}

/// The sender of a streamed response.
pub struct Chunks(mpsc::Sender<Bytes>);

impl Chunks {
    pub async fn send(&self, chunk: Bytes) {
        // If the browser is gone, `streamed` drops the caller.
        let _ = self.0.send(chunk).await;
    }

    /// Sends a line of JSON.
    pub async fn line(&self, value: Value) {
        self.send(format!("{value}\n").into()).await;
    }
}

/// Returns a response with the chunks that a future sends. The future is dropped when the browser leaves.
pub fn streamed<F: Future<Output = ()> + 'static>(produce: impl FnOnce(Chunks) -> F) -> Response {
    let (sender, mut receiver) = mpsc::channel(QUEUE);
    let producing = produce(Chunks(sender.clone()));
    tokio::task::spawn_local(async move {
        tokio::select! {
            () = producing => {}
            () = sender.closed() => {}
        }
    });
    let chunks = stream::poll_fn(move |context| receiver.poll_recv(context));
    of_chunks("application/octet-stream", chunks.boxed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{sync::oneshot, task::LocalSet};

    /// A drain that waits for its next attempt sends nothing, and must end all the same.
    #[tokio::test]
    async fn a_silent_source_ends_with_its_response() {
        let (held, released) = oneshot::channel::<()>();
        let source = |chunks: Chunks| async move {
            let _held = held;
            chunks.line(json!("blocked")).await;
            std::future::pending().await
        };
        let browser = async {
            let mut body = streamed(source).into_body();
            assert!(body.next().await.is_some());
            drop(body);
            assert!(released.await.is_err());
        };
        LocalSet::new().run_until(browser).await;
    }
}
