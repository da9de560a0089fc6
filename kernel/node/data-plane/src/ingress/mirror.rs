//! Copies requests to other pools. A request never waits for its copy: a copy that exceeds the budget is abandoned.
use super::{
    body::Body,
    forward::Forwarding,
    metrics::IngressCounter,
    observed_body::{Polled, observed},
    retry::with_body,
    routing::RoutingState,
    state::Proxy,
};
use bytes::Bytes;
use http::{Request, header};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use sampan_node_plugins::ingress::Mirror;
use sampan_wasm::BoxError;
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// Bytes of the budget for a copy under way, and for a waiting frame besides its data.
const REQUEST_COST: usize = 64 << 10;
const FRAME_COST: usize = 256;

/// A frame with its part of the budget. None: the body is complete.
type Copied = Option<(Frame<Bytes>, OwnedSemaphorePermit)>;

impl Proxy {
    /// Starts to send a copy of a request, if it belongs to the mirror's share.
    pub fn mirror(self: &Arc<Self>, routing: &Arc<RoutingState>, mirror: &Mirror, request: &mut Request<Body>) {
        let is_chosen = rand::random_range(0..mirror.denominator.max(1)) < mirror.numerator;
        if !is_chosen || request.headers().contains_key(header::UPGRADE) {
            return;
        }
        let Some(permit) = self.reserve_for_mirror(REQUEST_COST) else {
            return;
        };
        let body = self.tee(request.body_mut());
        let copy = with_body(request, body);
        let proxy = self.clone();
        let routing = routing.clone();
        let pool = mirror.pool.clone();
        tokio::spawn(tokio::time::timeout(self.timeouts.answer, async move {
            let how = Forwarding {
                is_login: false,
                client: None,
                timeout: None,
                preferred: None,
                repeats: false,
            };
            if let Ok((mut response, _)) = proxy.forward(&routing, &pool, copy, &how).await {
                // The connection can be reused once the response was read.
                while let Some(Ok(_)) = response.body_mut().frame().await {}
            }
            drop(permit);
        }));
    }

    fn reserve_for_mirror(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = self.mirrors.0.clone().try_acquire_many_owned(bytes.try_into().ok()?);
        permit
            .inspect_err(|_| self.metrics.count(IngressCounter::MirrorDropped))
            .ok()
    }

    /// Returns a body that gets the frames of another as they are read.
    fn tee(self: &Arc<Self>, original: &mut Body) -> Body {
        if original.is_end_stream() {
            return Body::empty();
        }

        let (sender, frames) = mpsc::unbounded_channel();
        let proxy = self.clone();
        let mut sender = Some(sender);
        let left = original.size_hint().exact();
        *original = observed(std::mem::replace(original, Body::empty()), move |mut body, cx| {
            let next = ready!(body.as_mut().poll_frame(cx));
            // A body is not polled again after its trailers, or once it says that it has ended.
            let is_last = match &next {
                Some(Ok(frame)) => {
                    sender.take_if(|sender| {
                        proxy
                            .copy_frame(frame)
                            .is_none_or(|copy| sender.send(Some(copy)).is_err())
                    });
                    frame.is_trailers() || body.is_end_stream()
                }
                Some(Err(_)) => false,
                None => true,
            };
            if let Some(sender) = sender.take_if(|_| is_last) {
                let _ = sender.send(None);
            }
            Poll::Ready(next)
        });

        Body::filtered(CopiedBody { frames, left }.boxed_unsync())
    }

    fn copy_frame(&self, frame: &Frame<Bytes>) -> Copied {
        let permit = self.reserve_for_mirror(FRAME_COST + frame.data_ref().map_or(0, Bytes::len))?;
        let copy = match frame.data_ref() {
            // A clone would keep the connection's whole buffer.
            Some(data) => Frame::data(Bytes::copy_from_slice(data)),
            None => Frame::trailers(frame.trailers_ref()?.clone()),
        };
        Some((copy, permit))
    }
}

struct CopiedBody {
    frames: mpsc::UnboundedReceiver<Copied>,
    /// In bytes, if it is known.
    left: Option<u64>,
}

impl HttpBody for CopiedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Some(copied) = ready!(self.frames.poll_recv(cx)) else {
            return Poll::Ready(Some(Err("the copy of the body is incomplete".into())));
        };
        Poll::Ready(copied.map(|(frame, _)| {
            let length = frame.data_ref().map_or(0, Bytes::len) as u64;
            self.left = self.left.map(|left| left.saturating_sub(length));
            Ok(frame)
        }))
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}
