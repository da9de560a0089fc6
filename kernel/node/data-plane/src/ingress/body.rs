//! Bodies of requests and responses: short texts of the proxy, or streams that are passed on.
use super::{activity::ActivityTimer, exchange::UpstreamError, http1_connection::ResponseBody, splice::Pipe};
use crate::failures::Outcomes;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use sampan_wasm::{BoxError, FilterBody};
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

/// The body of a request or a response.
pub struct Body {
    content: Content,
    /// Records each piece as progress.
    activity: Option<Arc<ActivityTimer>>,
    held: Option<Box<dyn Send>>,
    /// Learns if the body ends too early.
    pub(super) outcomes: Option<Arc<Outcomes>>,
}

enum Content {
    Own(Option<Bytes>),
    Passed(Incoming),
    /// From a backend of HTTP/1.1.
    Received(ResponseBody),
    /// The backend's body has failed, and the next poll returns this error.
    Failed(Arc<UpstreamError>),
    /// From a filter, or to one.
    Filtered(FilterBody),
}

impl Body {
    fn new(content: Content) -> Self {
        Body {
            content,
            activity: None,
            held: None,
            outcomes: None,
        }
    }

    pub fn empty() -> Self {
        Body::new(Content::Own(None))
    }

    pub fn of(text: impl Into<String>) -> Self {
        Body::whole(text.into().into())
    }

    pub fn whole(bytes: Bytes) -> Self {
        Body::new(Content::Own((!bytes.is_empty()).then_some(bytes)))
    }

    pub fn passed(incoming: Incoming) -> Self {
        Body::new(Content::Passed(incoming))
    }

    pub(super) fn received(body: ResponseBody) -> Self {
        Body::new(Content::Received(body))
    }

    /// Creates a body from a boxed one, such as that of a filter.
    pub fn filtered(body: FilterBody) -> Self {
        Body::new(Content::Filtered(body))
    }

    /// Converts the body to the type that filters use.
    pub fn for_filter(self) -> FilterBody {
        self.boxed_unsync()
    }

    /// Keeps a permit until the body is dropped.
    pub(super) fn holding(mut self, permit: impl Send + 'static) -> Self {
        self.held = Some(Box::new((self.held.take(), permit)));
        self
    }

    /// Lets a large body of a backend pass through a pipe. Nothing but the client's stream can read its bytes then.
    pub(super) fn splice(&mut self, open: impl FnOnce() -> Option<Arc<Pipe>>) {
        if let Content::Received(body) = &mut self.content {
            body.splice(open);
        }
    }

    /// Returns a timer for which each piece that is passed on counts as progress.
    pub(super) fn track(&mut self) -> Arc<ActivityTimer> {
        self.activity.get_or_insert_with(ActivityTimer::now).clone()
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Body").field(&self.size_hint()).finish()
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = match &mut self.content {
            Content::Own(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Content::Passed(incoming) => Pin::new(incoming).poll_frame(cx).map_err(BoxError::from),
            Content::Received(body) => match body.poll_frame(cx) {
                Poll::Ready(Ok(frame)) => Poll::Ready(frame.map(Ok)),
                // At an error hyper drops what it has not sent yet, even the head. It sends that while a body is pending.
                Poll::Ready(Err(error)) => {
                    self.content = Content::Failed(Arc::new(error));
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }
                Poll::Pending => Poll::Pending,
            },
            Content::Failed(error) => Poll::Ready(Some(Err(BoxError::from(Arc::clone(error))))),
            Content::Filtered(body) => Pin::new(body).poll_frame(cx),
        };
        if let (Poll::Ready(Some(Err(_))), Some(outcomes)) = (&frame, &self.outcomes) {
            outcomes.cut();
        }
        match (&frame, &self.activity) {
            (Poll::Ready(Some(Err(_))), Some(activity)) => activity.fail(),
            (Poll::Ready(_), Some(activity)) => activity.moved(),
            _ => {}
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Own(bytes) => bytes.is_none(),
            Content::Passed(incoming) => incoming.is_end_stream(),
            Content::Received(body) => body.length() == Some(0),
            Content::Failed(_) => false,
            Content::Filtered(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Own(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64)),
            Content::Passed(incoming) => incoming.size_hint(),
            Content::Received(body) => body.length().map(SizeHint::with_exact).unwrap_or_default(),
            Content::Failed(_) => SizeHint::default(),
            Content::Filtered(body) => body.size_hint(),
        }
    }
}
