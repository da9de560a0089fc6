//! Makes and answers the calls of the service `Runtime` that carry data, in place of the generated code.
use crate::{decode, encode, message::Message};
use bytes::Bytes;
use futures::{FutureExt, Stream, future::BoxFuture, stream};
use http::{HeaderValue, header};
use sampan_api::rpc::{
    self,
    runtime_server::{self, Runtime, RuntimeServer},
};
use std::{
    convert::Infallible,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Code, IntoStreamingRequest, Request, Response, Status, Streaming, body::Body, client::GrpcService,
    codegen::StdError, server::NamedService,
};

const EXEC: &str = "/sampan.v1.Runtime/Exec";
const PORT_FORWARD: &str = "/sampan.v1.Runtime/PortForward";
const LOGS: &str = "/sampan.v1.Runtime/Logs";

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// The way to a server or a node.
pub trait Channel: GrpcService<Body, Future: Send, ResponseBody: ResponseBody> + Send + 'static {}

impl<S: GrpcService<Body, Future: Send, ResponseBody: ResponseBody> + Send + 'static> Channel for S {}

pub trait ResponseBody: hyper::body::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static {}

impl<B: hyper::body::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static> ResponseBody for B {}

type Call<T> = BoxFuture<'static, Result<Response<Streaming<T>>, Status>>;

/// Calls `Runtime.Exec`.
pub fn exec(
    channel: impl Channel,
    requests: impl IntoStreamingRequest<Message = rpc::ExecRequest>,
) -> Call<rpc::ExecResponse> {
    call(channel, EXEC, requests.into_streaming_request().map(encode::requests))
}

/// Calls `Runtime.PortForward`.
pub fn port_forward(
    channel: impl Channel,
    requests: impl IntoStreamingRequest<Message = rpc::PortForwardRequest>,
) -> Call<rpc::PortForwardResponse> {
    call(
        channel,
        PORT_FORWARD,
        requests.into_streaming_request().map(encode::requests),
    )
}

/// Calls `Runtime.PortForward`. An error among the requests breaks the call, so the other side finds no clean end.
pub fn try_port_forward<E: 'static>(
    channel: impl Channel,
    requests: impl Stream<Item = Result<rpc::PortForwardRequest, E>> + Send + 'static,
) -> Call<rpc::PortForwardResponse> {
    call(channel, PORT_FORWARD, Request::new(encode::try_requests(requests)))
}

/// Calls `Runtime.Logs`.
pub fn logs(channel: impl Channel, request: rpc::LogsRequest) -> Call<rpc::LogsResponse> {
    call(channel, LOGS, Request::new(encode::requests(stream::iter([request]))))
}

fn call<T: Message>(mut channel: impl Channel, path: &'static str, request: Request<Body>) -> Call<T> {
    let (metadata, extensions, body) = request.into_parts();
    let mut request = http::Request::new(body);
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = http::Uri::from_static(path);
    *request.version_mut() = http::Version::HTTP_2;
    *request.extensions_mut() = extensions;
    let headers = request.headers_mut();
    *headers = metadata.into_headers();
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    headers.insert(header::CONTENT_TYPE, GRPC);

    Box::pin(async move {
        poll_fn(|context| channel.poll_ready(context).map_err(failure)).await?;
        let (head, body) = channel.call(request).await.map_err(failure)?.into_parts();
        let (decoder, body) = decode::split(Body::new(body));
        // A response without messages may have its status in the headers.
        match Status::from_header_map(&head.headers) {
            Some(status) if status.code() != Code::Ok => Err(status),
            Some(_) => Ok(Response::new(Streaming::new_empty(decoder, body))),
            None => Ok(Response::new(Streaming::new_response(
                decoder,
                body,
                head.status,
                None,
                None,
            ))),
        }
    })
}

fn failure(error: impl Into<StdError>) -> Status {
    Status::from_error(error.into())
}

/// The service `Runtime` of a server or a node.
pub struct Server<T> {
    runtime: Arc<T>,
    others: RuntimeServer<T>,
}

impl<T> Server<T> {
    /// `max_message_bytes` limits the requests of the calls that carry no stream, such as the chunks of images.
    pub fn new(runtime: T, max_message_bytes: usize) -> Self {
        let runtime = Arc::new(runtime);
        let others = RuntimeServer::from_arc(runtime.clone()).max_decoding_message_size(max_message_bytes);
        Server { runtime, others }
    }
}

impl<T> Clone for Server<T> {
    fn clone(&self) -> Self {
        Server {
            runtime: self.runtime.clone(),
            others: self.others.clone(),
        }
    }
}

impl<T> NamedService for Server<T> {
    const NAME: &'static str = runtime_server::SERVICE_NAME;
}

impl<T: Runtime> tower::Service<http::Request<Body>> for Server<T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let runtime = self.runtime.clone();
        match request.uri().path() {
            EXEC => async move { answer(runtime.exec(streaming(request)).await) }.boxed(),
            PORT_FORWARD => async move { answer(runtime.port_forward(streaming(request)).await) }.boxed(),
            LOGS => async move { answer(async { runtime.logs(single(request).await?).await }.await) }.boxed(),
            _ => tower::Service::call(&mut self.others, request),
        }
    }
}

fn streaming<T: Message>(request: http::Request<Body>) -> Request<Streaming<T>> {
    Request::from_http(request.map(|body| {
        let (decoder, body) = decode::split(body);
        Streaming::new_request(decoder, body, None, None)
    }))
}

async fn single<T: Message>(request: http::Request<Body>) -> Result<Request<T>, Status> {
    let mut request = streaming(request);
    let message = request.get_mut().message().await?;
    let message = message.ok_or_else(|| Status::internal("the request has no message"))?;
    Ok(request.map(|_| message))
}

fn answer<T: Message>(
    answered: Result<Response<impl Stream<Item = Result<T, Status>> + Send + 'static>, Status>,
) -> Result<http::Response<Body>, Infallible> {
    Ok(answered.map_or_else(Status::into_http, |messages| {
        let mut response = http::Response::new(encode::responses(messages.into_inner()));
        response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
        response
    }))
}
