//! Bodies of requests and responses: short texts of the proxy, or streams that are passed on without buffering.
use super::{activity::ActivityTimer, h2c::StreamPermit};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use sampan_wasm::{BoxError, FilterBody};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

/// The body of a request or a response.
#[derive(Debug)]
pub struct Body {
    content: Content,
    /// Records each piece as progress.
    activity: Option<Arc<ActivityTimer>>,
    _stream: Option<StreamPermit>,
}

#[derive(Debug)]
enum Content {
    Own(Option<Bytes>),
    Passed(Incoming),
    /// From a filter, or to one.
    Filtered(FilterBody),
}

impl Body {
    pub fn empty() -> Self {
        Body::of("")
    }

    pub fn of(text: impl Into<String>) -> Self {
        let text = text.into();
        Body {
            content: Content::Own((!text.is_empty()).then(|| text.into())),
            activity: None,
            _stream: None,
        }
    }

    /// Creates a body from one that goes to a filter or comes from it.
    pub fn filtered(body: FilterBody) -> Self {
        Body {
            content: Content::Filtered(body),
            activity: None,
            _stream: None,
        }
    }

    /// Keeps a stream of HTTP/2 counted until the body is dropped.
    pub(super) fn on_stream(self, _stream: Option<StreamPermit>) -> Self {
        Body { _stream, ..self }
    }

    /// Converts the body to the type that filters use.
    pub fn for_filter(self) -> FilterBody {
        self.boxed_unsync()
    }

    /// Creates a body from a received one. Each piece that is passed on counts as progress.
    pub fn passed(incoming: Incoming, activity: Option<Arc<ActivityTimer>>) -> Self {
        Body {
            content: Content::Passed(incoming),
            activity,
            _stream: None,
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match &mut self.content {
            Content::Own(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Content::Passed(incoming) => {
                let frame = Pin::new(incoming).poll_frame(cx);
                if let (Poll::Ready(_), Some(activity)) = (&frame, &self.activity) {
                    activity.moved();
                }
                frame.map_err(BoxError::from)
            }
            Content::Filtered(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Own(bytes) => bytes.is_none(),
            Content::Passed(incoming) => incoming.is_end_stream(),
            Content::Filtered(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Own(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64)),
            Content::Passed(incoming) => incoming.size_hint(),
            Content::Filtered(body) => body.size_hint(),
        }
    }
}
