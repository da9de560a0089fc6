//! A body whose frames an observer sees on their way: a mirror, a deadline, or the access log.
use super::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use sampan_wasm::BoxError;
use std::{
    pin::Pin,
    task::{Context, Poll},
};

pub type Polled = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// Returns a body of the same size, which `poll` reads from the given one. `poll` is dropped with it.
pub fn observed<F>(body: Body, poll: F) -> Body
where
    F: FnMut(Pin<&mut Body>, &mut Context<'_>) -> Polled + Send + Unpin + 'static,
{
    Body::filtered(Observed { body, poll }.boxed_unsync())
}

struct Observed<F> {
    body: Body,
    poll: F,
}

impl<F: FnMut(Pin<&mut Body>, &mut Context<'_>) -> Polled + Unpin> HttpBody for Observed<F> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Observed { body, poll } = self.get_mut();
        poll(Pin::new(body), cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
