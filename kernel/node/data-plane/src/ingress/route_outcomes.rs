//! Counts how each request of a route ends: for its metrics, and to find the routes that keep failing.
use super::{
    body::Body,
    error_response::{OwnResponse, Throttled},
    route::CompiledRoute,
};
use crate::failures::Failures;
use http::Response;
use hyper::body::Body as _;
use std::time::Duration;
use tokio::time::Instant;

/// A client that leaves sooner has changed its mind, and has not run into its timeout.
pub const MIN_WAIT: Duration = Duration::from_millis(900);

/// A request that waits for its response. It is dropped without one if its client gives up.
pub struct Pending<'a> {
    pub failures: &'a Failures,
    pub route: &'a CompiledRoute,
    pub started: Instant,
}

impl Pending<'_> {
    /// Counts the response. A refusal or a redirect that a rule asks for is neither a success nor a failure. `target` is
    /// the number of the route's target that has got the request.
    pub fn answered(self, response: &mut Response<Body>, target: Option<usize>) {
        let Pending {
            failures,
            route,
            started,
        } = self;
        std::mem::forget(self);

        let status = response.status();
        let own = response.extensions().get::<OwnResponse>();
        let may_be_error = own.is_some() && response.extensions().get::<Throttled>().is_none();
        route.metrics.observe(status, may_be_error, started.elapsed());

        // A route may divide its requests between Services, as for a canary.
        let fail = |cause: &str| match target.and_then(|target| route.service(target)) {
            Some(service) => failures.record(
                &route.outcomes,
                &|| route.subject(),
                &format!("{cause}; they go to the Service {service}"),
            ),
            None => failures.record(&route.outcomes, &|| route.subject(), cause),
        };
        match (own, status.as_u16()) {
            (Some(OwnResponse(words)), code @ 500..) if may_be_error => fail(&format!("status {code}: {words}")),
            (Some(_), _) => {}
            // A client causes the other codes of 5xx, with a method or a version that the backend lacks.
            (None, code @ (500 | 502..=504)) => {
                fail(&format!("status {code} from the backend: see the logs of its pods"))
            }
            (None, _) => {
                route.outcomes.succeeded();
                if route.outcomes.take_cut() {
                    // The response that was cut is an earlier one, perhaps of another target.
                    let cause = "responses that the backend breaks off";
                    failures.record(&route.outcomes, &|| route.subject(), cause);
                }
                // A stream without a length is also cut when its pod is replaced.
                if matches!(response.body().size_hint().exact(), Some(1..)) {
                    response.body_mut().outcomes = Some(route.outcomes.clone());
                }
            }
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.started.elapsed() >= MIN_WAIT {
            self.failures
                .record_abandoned(&self.route.outcomes, &|| self.route.subject());
        }
    }
}
