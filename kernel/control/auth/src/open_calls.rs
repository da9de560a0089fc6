//! Ends the calls that last, such as watches and sessions, when a role or an account that they depend on is gone.
//!
//! The checks of a call leave *conditions* with it, which the server tests again while the call is open. A revoked certificate
//! needs none: it loses its connections.
use futures::{Stream, StreamExt, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use sampan_api::ApiError;
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use std::{
    sync::{Arc, OnceLock, Weak},
    task::Poll,
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, codegen::BoxStream};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Condition = Box<dyn Fn(&Snapshot) -> Result<(), ApiError> + Send>;

tokio::task_local! {
    static CURRENT: Arc<OpenCall>;
}

/// The open calls of a server that have conditions. Clones share them.
#[derive(Clone, Default)]
pub struct OpenCalls(Arc<Mutex<Vec<Weak<OpenCall>>>>);

struct OpenCall {
    all: OpenCalls,
    conditions: Mutex<Vec<Condition>>,
    /// Set before `ended` is cancelled.
    error: OnceLock<ApiError>,
    ended: CancellationToken,
}

/// Adds a condition to the current call, if that is one that lasts.
pub fn require<C: Fn(&Snapshot) -> Result<(), ApiError> + Send + 'static>(condition: impl FnOnce() -> C) {
    let _ = CURRENT.try_with(|call| {
        if !call.has_conditions() {
            call.all.0.lock().push(Arc::downgrade(call));
        }
        call.conditions.lock().push(Box::new(condition()));
    });
}

/// Makes a stream end with the current call, although it is not its response.
pub fn guard<T: 'static>(messages: BoxStream<T>) -> BoxStream<T> {
    match CURRENT.try_with(Arc::clone) {
        Ok(call) if call.has_conditions() => Box::pin(call.guard(messages)),
        _ => messages,
    }
}

impl OpenCalls {
    /// Answers a call. Its request and its response end with the error of the first condition that fails.
    ///
    /// # Errors
    /// Those of `answer`.
    pub async fn run<E, F: Future<Output = Result<http::Response<Body>, E>>>(
        self,
        request: http::Request<Body>,
        answer: impl FnOnce(http::Request<Body>) -> F,
    ) -> Result<http::Response<Body>, E> {
        let call = Arc::new(OpenCall {
            all: self,
            conditions: Mutex::default(),
            error: OnceLock::new(),
            ended: CancellationToken::new(),
        });
        // A client that reads no responses could otherwise go on sending input.
        let request = request.map(|body| Body::new(StreamBody::new(call.clone().guard(BodyStream::new(body)))));
        let response = CURRENT.scope(call.clone(), answer(request)).await?;
        if !call.has_conditions() || response.headers().contains_key(Status::GRPC_STATUS) {
            return Ok(response);
        }
        Ok(response.map(|body| {
            let frames = call.guard(BodyStream::new(body));
            Body::new(StreamBody::new(frames.map(|frame| frame.or_else(trailers))))
        }))
    }

    /// Tests the conditions until the server closes.
    pub async fn keep_checked(self, replica: ReplicaHandle, closing: CancellationToken) {
        while closing
            .run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL))
            .await
            .is_some()
        {
            self.0.lock().retain(|call| call.strong_count() > 0);
            let open = self.0.lock().clone();
            for call in open.into_iter().filter_map(|call| call.upgrade()) {
                call.check(&replica);
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

impl OpenCall {
    fn has_conditions(&self) -> bool {
        !self.conditions.lock().is_empty()
    }

    fn check(&self, replica: &ReplicaHandle) {
        // In this order the state is no older than one in which a condition has held.
        let conditions = self.conditions.lock();
        let state = replica.snapshot();
        if let Err(error) = conditions.iter().try_for_each(|condition| condition(&state)) {
            self.error.get_or_init(|| error);
            self.ended.cancel();
        }
    }

    fn guard<T, S: Stream<Item = Result<T, Status>> + Unpin>(
        self: Arc<Self>,
        items: S,
    ) -> impl Stream<Item = Result<T, Status>> {
        let mut items = Some(items);
        let mut ended = Box::pin(self.ended.clone().cancelled_owned());
        stream::poll_fn(move |context| {
            let Some(open) = &mut items else {
                return Poll::Ready(None);
            };
            if ended.as_mut().poll(context).is_pending() {
                return open.poll_next_unpin(context);
            }
            items = None;
            Poll::Ready(self.error.get().map(|error| Err(error.clone().into())))
        })
    }
}

/// Returns the end of a response, by which its client learns the reason.
fn trailers<T>(status: Status) -> Result<Frame<T>, Status> {
    let mut headers = http::HeaderMap::new();
    status.add_header(&mut headers)?;
    Ok(Frame::trailers(headers))
}
