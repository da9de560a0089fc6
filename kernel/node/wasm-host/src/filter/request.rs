//! Handles a request in a new instance of a filter.
use super::{Failed, Filter, RequestOrigin};
use crate::{
    abort_on_drop::AbortOnDrop,
    command::ExitStatus,
    egress::{
        Egress,
        upstream::{FilterBody, IdleTimer, Upstream, UpstreamSender, inward, outward},
    },
    host::Host,
};
use hyper::{Request, Response};
use std::sync::Arc;
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};
use wasmtime::{Store, component::Resource};
use wasmtime_wasi_http::{
    WasiBody, WasiHttpView,
    p2::{
        bindings::http::types::{ErrorCode, Scheme},
        types::{HostIncomingRequest, HostResponseOutparam},
    },
};

/// Arguments of the component's handler.
type Handles = (Resource<HostIncomingRequest>, Resource<HostResponseOutparam>);

type Answered = oneshot::Receiver<Result<Response<WasiBody>, ErrorCode>>;

impl Filter {
    /// Passes a request to the filter and returns its response. `onward` forwards the filter's own requests.
    ///
    /// # Errors
    /// If the filter does not respond.
    pub async fn answer(
        self: Arc<Self>,
        asked: RequestOrigin,
        request: Request<FilterBody>,
        onward: Arc<dyn Upstream>,
    ) -> Result<Response<FilterBody>, Failed> {
        let turn = timeout(self.limits.computing, self.turns.clone().acquire_owned()).await;
        let Ok(Ok(turn)) = turn else {
            return Err(Failed::Busy(self.limits.turns));
        };

        let idle_timer = IdleTimer::begin();
        let (store, handles, answered) = self.prepare(&asked, request, onward, &idle_timer)?;

        let filter = self.clone();
        let watched = idle_timer.clone();
        let task = self.runtime.spawn(async move {
            let _turn = turn;
            let still = filter.limits.still;
            tokio::select! {
                ended = filter.handle(store, handles) => ended,
                () = watched.until_idle_for(still) => Some(ExitStatus::Late(still)),
            }
        });

        let mut abandoned = AbortOnDrop(Some(task.abort_handle()));
        let answer = match answered.await {
            Ok(Ok(response)) => Ok(response.map(|body| outward(body, &idle_timer))),
            Ok(Err(code)) => Err(Failed::Reported(code.to_string())),
            // The instance ended without a response.
            Err(_) => Err(why(task).await),
        };
        // The instance continues to write the body.
        abandoned.0 = None;
        answer
    }

    fn prepare(
        &self,
        asked: &RequestOrigin,
        mut request: Request<FilterBody>,
        onward: Arc<dyn Upstream>,
        idle_timer: &Arc<IdleTimer>,
    ) -> Result<(Store<Host>, Handles, Answered), Failed> {
        let failed = |error: &dyn std::fmt::Display| Failed::Start(error.to_string());
        let authority: http::uri::Authority = asked.authority.parse().map_err(|error| failed(&error))?;
        let (scheme, name) = if asked.https {
            (Scheme::Https, http::uri::Scheme::HTTPS)
        } else {
            (Scheme::Http, http::uri::Scheme::HTTP)
        };

        let mut parts = request.uri().clone().into_parts();
        (parts.scheme, parts.authority) = (Some(name), Some(authority.clone()));
        *request.uri_mut() = http::Uri::from_parts(parts).map_err(|error| failed(&error))?;

        let pass = UpstreamSender {
            authority,
            https: asked.https,
            onward,
            left: self.limits.onward,
            idle_timer: idle_timer.clone(),
        };

        let limit = self.limits.computing;
        let watched = idle_timer.clone();
        let store = self.settings.store_with(&self.engine, Egress::Upstream(pass), move || {
            watched.idle_time() >= limit
        });
        let mut store = store.map_err(|error| failed(&error))?;

        let (sender, answered) = oneshot::channel();
        let incoming = request.map(|body| inward(body, idle_timer));
        let request = store.data_mut().http().new_incoming_request(scheme, incoming);
        let request = request.map_err(|error| failed(&error))?;
        let out = store.data_mut().http().new_response_outparam(sender);
        let out = out.map_err(|error| failed(&error))?;
        Ok((store, (request, out), answered))
    }

    /// Runs the handler. Returns how it failed, if it did.
    async fn handle(&self, mut store: Store<Host>, (request, out): Handles) -> Option<ExitStatus> {
        let called = async {
            let instance = self.pre.instantiate_async(&mut store).await?;
            let handler = instance.wasi_http_incoming_handler();
            handler.call_handle(&mut store, request, out).await
        };
        let called = self.engine.timed(called).await;
        let failure = ExitStatus::of_handler(called, store.data_mut());
        failure.inspect(|ended| tracing::debug!(%ended, "an instance of a filter ended"))
    }
}

async fn why(task: JoinHandle<Option<ExitStatus>>) -> Failed {
    match task.await {
        Ok(Some(ExitStatus::Late(limit))) => Failed::Late(limit),
        Ok(Some(ExitStatus::OutOfMemory(limit))) => Failed::OutOfMemory(limit),
        Ok(Some(ExitStatus::Crowded(all))) => Failed::Crowded(all),
        Ok(Some(ended)) => Failed::Trapped(match ended {
            ExitStatus::Trapped(words) => words,
            ended => ended.to_string(),
        }),
        Ok(None) => Failed::Silent,
        Err(error) => Failed::Trapped(error.to_string()),
    }
}
