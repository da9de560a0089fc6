//! Passes a request to an instance. An instance has one request at a time, so a trap or a timeout affects no other.
use super::{
    pools::Pools,
    reuse::{Handler, IdleInstances, Instance},
};
use crate::{
    command::ExitStatus,
    egress::{Application, Egress},
    error::WorkloadError,
    host::{Host, Settings},
    message_handler::MessageHandler,
    program::Pre,
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, StatusCode};
use std::{
    convert::Infallible,
    future::poll_fn,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::sync::oneshot;
use wasmtime::{Store, component::Accessor};
use wasmtime_wasi_http::{
    WasiBody, WasiHttpView,
    p2::bindings::{Proxy, http::types::Scheme},
    p3::{self, bindings::Service},
};

/// Takes the response. The instance goes on to write its body.
pub(super) type Responder = oneshot::Sender<Response<WasiBody>>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("it cannot be started: {0}")]
    Start(#[from] WorkloadError),
    #[error("{0}")]
    Ended(ExitStatus),
}

/// The components of a server.
pub(super) struct Handlers {
    /// One for each route.
    pub settings: Vec<Arc<Settings>>,
    pub pools: Pools,
    pub idle: IdleInstances,
    /// No instance has ended a request yet.
    pub is_first: AtomicBool,
    /// For requests between the components of a Spin application.
    pub application: Option<Weak<dyn Application>>,
}

impl Handlers {
    /// Returns when the instance has ended its work on the request.
    pub async fn handle(&self, route: usize, request: Request<WasiBody>, responder: Responder) -> Result<(), Failure> {
        let mut instance = match self.idle.take(route) {
            Some(instance) => instance,
            None => self.instantiate(route).await?,
        };
        let engine = &instance.slot.program.engine;
        let store = &mut instance.store;
        let called = match &instance.handler {
            Handler::Proxy(proxy) => engine.timed(call_proxy(proxy, store, request, responder)).await,
            Handler::Service(service) => engine.timed(call_service(service, store, request, responder)).await,
        };
        if called.is_ok() {
            // The first response leaves before its instance is dropped. That costs a task, which later ones save.
            if self.is_first.load(Relaxed) {
                self.is_first.store(false, Relaxed);
                tokio::task::yield_now().await;
            }
            self.idle.put(instance);
            return Ok(());
        }
        let failure = ExitStatus::of_handler(called, instance.store.data_mut());
        failure.map_or(Ok(()), |ended| Err(Failure::Ended(ended)))
    }

    /// Passes a message of Redis to a new instance, and returns the error that it reports.
    pub async fn handle_message(&self, route: usize, payload: Vec<u8>) -> Result<Option<String>, Failure> {
        let settings = &self.settings[route];
        let slot = self.pools.reserve(route).await?;
        let engine = &slot.program.engine;
        let handler = MessageHandler::of(slot.program.handler()?)?;
        let mut store = settings.store_with(engine, Egress::network(settings, self.application.clone()), || false)?;
        let called = engine.timed(handler.call(&mut store, payload)).await;
        called.map_err(|error| Failure::Ended(ExitStatus::of(&error, store.data())))
    }

    async fn instantiate(&self, route: usize) -> Result<Instance, Failure> {
        let settings = &self.settings[route];
        let slot = self.pools.reserve(route).await?;
        let engine = &slot.program.engine;
        let egress = Egress::network(settings, self.application.clone());
        // The caller's timeout stops the instance, which yields with each tick.
        let mut store = settings.store_with(engine, egress, || false)?;
        let handler = match &slot.program.pre {
            Pre::Proxy(pre) => engine
                .timed(pre.instantiate_async(&mut store))
                .await
                .map(Handler::Proxy),
            Pre::Service(pre) => engine
                .timed(pre.instantiate_async(&mut store))
                .await
                .map(Handler::Service),
            _ => return Err(WorkloadError::NoServer.into()),
        };
        let handler = handler.map_err(|error| Failure::Ended(ExitStatus::of(&error, store.data())))?;
        Ok(Instance {
            store,
            handler,
            route,
            requests: 0,
            slot,
        })
    }
}

async fn call_proxy(
    proxy: &Proxy,
    store: &mut Store<Host>,
    request: Request<WasiBody>,
    responder: Responder,
) -> wasmtime::Result<()> {
    let mut http = store.data_mut().http();
    let request = http.new_incoming_request(Scheme::Http, request)?;
    let out = http.new_response_outparam_from_callback(move |response| {
        // The client may have gone.
        let _ = responder.send(response.unwrap_or_else(|code| reported(&code)));
    })?;
    proxy
        .wasi_http_incoming_handler()
        .call_handle(store, request, out)
        .await
}

async fn call_service(
    service: &Service,
    store: &mut Store<Host>,
    request: Request<WasiBody>,
    responder: Responder,
) -> wasmtime::Result<()> {
    let exchange = async |store: &Accessor<Host>| exchange(service, store, request, responder).await;
    store.run_concurrent(exchange).await.flatten()
}

async fn exchange(
    service: &Service,
    store: &Accessor<Host>,
    request: Request<WasiBody>,
    responder: Responder,
) -> wasmtime::Result<()> {
    let (request, consumed) = store.with(|mut store| {
        let http = store.data_mut().http();
        let (request, consumed) = p3::Request::from_http(http.hooks, request);
        let consumed: std::pin::Pin<Box<dyn Future<Output = _> + Send>> = Box::pin(consumed);
        http.table.push(request).map(|request| (request, consumed))
    })?;

    let response = match service.wasi_http_handler().call_handle(store, request).await? {
        Ok(response) => store.with(|mut store| {
            let response = store.data_mut().http().table.delete(response)?;
            response.into_http(&mut store, consumed)
        })?,
        Err(code) => reported(&code),
    };

    // The body may be a stream of the host, such as a file, which flows only while the store runs.
    let (in_use, dropped) = oneshot::channel::<()>();
    let holding = move |error| {
        let _held = &in_use;
        error
    };
    let _ = responder.send(response.map(|body| body.map_err(holding).boxed_unsync()));

    let _ = dropped.await;
    poll_fn(|context| store.poll_no_interesting_tasks(context)).await;
    Ok(())
}

fn reported(code: &dyn std::fmt::Display) -> Response<WasiBody> {
    plain(
        StatusCode::INTERNAL_SERVER_ERROR,
        &format!("the component failed: {code}"),
    )
}

/// Returns a response of the server itself.
pub(super) fn plain(status: StatusCode, words: &str) -> Response<WasiBody> {
    let body = Full::new(Bytes::from(format!("{words}\n")))
        .map_err(|never: Infallible| match never {})
        .boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let plain = http::HeaderValue::from_static("text/plain");
    response.headers_mut().insert(http::header::CONTENT_TYPE, plain);
    response
}
