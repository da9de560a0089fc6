//! Draws a new or an old pod for a request, and counts the outcome of its first attempt.
//!
//! The draw is random, and a request that names its backend by a cookie is not counted. So no client can aim errors at one side.
use super::{
    body::Body, exchange::UpstreamError, pool::Backends, route_outcomes::MIN_WAIT, routing::RoutingState,
    trials::ServiceTrial, upstream::Upstream,
};
use crate::{Reachability, held};
use http::{Request, Response};
use parking_lot::RwLock;
use rollout_model::{Counts, FailedRequest, Mark, Report};
use std::{
    fmt::Display,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::time::Instant;

/// The characters that are reported of a request's method and path.
const MAX_REQUEST_TEXT: usize = 200;

/// The codes of gRPC that blame the server: UNKNOWN, INTERNAL, UNAVAILABLE and DATA_LOSS.
const GRPC_FAILURES: [&str; 4] = ["2", "13", "14", "15"];

/// A request that waits for the pod that was drawn for it.
pub struct Draw<'a> {
    pub backend: SocketAddr,
    trial: &'a ServiceTrial,
    /// The latest state, which knows whether the backend's node has died meanwhile.
    latest: &'a RwLock<Arc<RoutingState>>,
    permille: u16,
    /// The method and the path, if the pod is new.
    new_request: Option<String>,
    started: Instant,
    is_counted: AtomicBool,
}

fn any_of<T: Copy>(items: &[T]) -> Option<T> {
    items.get(rand::random_range(0..items.len().max(1))).copied()
}

impl<'a> Draw<'a> {
    /// Returns the backend that the request should try first, and the draw if that takes part in a trial. `preferred` is the
    /// backend that the request names.
    pub fn choose(
        (routing, latest): (&'a RoutingState, &'a RwLock<Arc<RoutingState>>),
        pool: &str,
        backends: &Backends,
        request: &Request<Body>,
        preferred: Option<SocketAddr>,
    ) -> (Option<SocketAddr>, Option<Box<Self>>) {
        let Some(trials) = routing.trials.get(held::service_of(pool)) else {
            return (preferred, None);
        };
        let is_stopped = |backend: SocketAddr| {
            let mut stopped = trials.iter().filter(|trial| trial.percent == 0);
            stopped.any(|trial| trial.sides.get(&backend.ip()) == Some(&true))
        };
        if preferred.is_some_and(|backend| !is_stopped(backend)) {
            return (preferred, None);
        }

        let is_usable = |one: &&Arc<Upstream>| {
            routing.avoided.of(one.address.ip()) == Reachability::Reachable && !one.is_unreachable()
        };
        let usable = Vec::from_iter(backends.all().filter(is_usable).map(|one| one.address));

        // The Service may also have the pods of other workloads, which keep their share.
        let Some(any) = any_of(&usable) else {
            return (None, None);
        };
        let Some(trial) = trials.iter().find(|trial| trial.sides.contains_key(&any.ip())) else {
            return (Some(any), None);
        };

        let draw = Draw::among(trial, &usable, request, latest);
        (draw.as_ref().map(|draw| draw.backend), draw)
    }

    /// Returns `None` if no old pod is usable.
    fn among(
        trial: &'a ServiceTrial,
        usable: &[SocketAddr],
        request: &Request<Body>,
        latest: &'a RwLock<Arc<RoutingState>>,
    ) -> Option<Box<Self>> {
        let side = |is_new: bool| {
            let is_on_side = |one: &SocketAddr| trial.sides.get(&one.ip()) == Some(&is_new);
            Vec::from_iter(usable.iter().copied().filter(is_on_side))
        };
        let [new, old] = [true, false].map(side);
        if old.is_empty() {
            return None;
        }

        let permille = Mark::permille(trial.percent, new.len(), old.len());
        let is_new = rand::random_range(0..1000) < permille;
        let describe = || {
            let text = format!("{} {}", request.method(), request.uri().path());
            text.chars().take(MAX_REQUEST_TEXT).collect()
        };
        let draw = Box::new(Draw {
            backend: any_of(if is_new { &new } else { &old })?,
            trial,
            latest,
            permille,
            new_request: is_new.then(describe),
            started: Instant::now(),
            is_counted: AtomicBool::new(false),
        });

        draw.counts(&mut trial.report.lock()).pending += 1;
        Some(draw)
    }

    /// Counts the result of the first attempt, even if another backend answers later. Further calls do nothing.
    pub fn finish(&self, result: &Result<Response<Body>, UpstreamError>) {
        self.check_time();
        match result {
            Ok(response) => {
                let grpc = response.headers().get("grpc-status");
                let grpc = GRPC_FAILURES
                    .into_iter()
                    .find(|code| grpc.is_some_and(|own| own == code));
                // A client causes the other codes of 5xx, with a method or a version that the backend lacks.
                match (response.status().as_u16(), grpc) {
                    (status @ (500 | 502..=504), _) => self.fail(format_args!("status {status}")),
                    (_, Some(code)) => self.fail(format_args!("gRPC status {code}")),
                    _ => self.count(|counts| counts.succeeded += 1),
                }
            }
            Err(UpstreamError::Unsent(_)) => self.count(|counts| counts.refused += 1),
            Err(error) => self.fail(error),
        }
    }

    /// Counts the request as failed if it has waited too long, so that a release that hangs is found before its requests time out.
    pub fn check_time(&self) {
        let limit = self.trial.max_latency;
        if self.started.elapsed() > limit {
            self.fail(format_args!("no answer within {limit:?}"));
        }
    }

    /// Leaves the request out, since its pod is not to blame for the outcome.
    pub fn discard(&self) {
        self.count(|_| {});
    }

    fn fail(&self, cause: impl Display) {
        if self.is_counted.load(Relaxed) || self.latest.read().avoided.of(self.backend.ip()) == Reachability::Silent {
            return self.discard();
        }

        if let Some(request) = &self.new_request {
            self.trial.report.lock().failed_request = Some(FailedRequest {
                text: format!("{request}: {cause}"),
                backend: self.backend.ip(),
            });
        }
        self.count(|counts| counts.failed += 1);
    }

    fn count(&self, outcome: fn(&mut Counts)) {
        if !self.is_counted.swap(true, Relaxed) {
            let mut report = self.trial.report.lock();
            let counts = self.counts(&mut report);
            counts.pending -= 1;
            outcome(counts);
        }
    }

    fn counts<'r>(&self, report: &'r mut Report) -> &'r mut Counts {
        let sample = report.samples.0.entry(self.permille).or_default();
        if self.new_request.is_some() {
            &mut sample.new
        } else {
            &mut sample.old
        }
    }
}

/// The client has given up, or the time of the route is over.
impl Drop for Draw<'_> {
    fn drop(&mut self) {
        if self.started.elapsed() >= MIN_WAIT {
            self.fail("no answer before the request was given up");
        }
        self.discard();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::{table::TableChange, trials::TrialMarks};
    use rollout_model::Sample;
    use sampan_node_plugins::{
        ingress::{Backend, Pool},
        network::Address,
    };
    use std::{net::IpAddr, time::Duration};

    const POOL: &str = "shop/web:80";

    fn pod(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 42, 0, number], 80))
    }

    /// A pool with the new pod 1, the old pods 2 to 4, and the pod 5 of another workload.
    struct Lab {
        routing: RoutingState,
        latest: RwLock<Arc<RoutingState>>,
        marks: TrialMarks,
    }

    impl Lab {
        fn new() -> Self {
            let backend = |number| Backend {
                address: Address::V4(u32::from_be_bytes([10, 42, 0, number])),
                port: 80,
                weight: 1,
            };
            let mut lab = Lab {
                routing: RoutingState::default(),
                latest: RwLock::default(),
                marks: TrialMarks::default(),
            };
            let pool = Pool::new(POOL, Vec::from_iter((1..=5).map(backend)));
            lab.routing.change(TableChange::Pool(POOL.to_owned(), Some(pool)));
            lab.mark(10);
            lab
        }

        /// The two sides are in different slices.
        fn mark(&mut self, percent: u64) {
            let addresses = |pods: &[u8]| -> Vec<IpAddr> { pods.iter().map(|number| pod(*number).ip()).collect() };
            for (slice, new, old) in [("a", &[1][..], &[][..]), ("b", &[], &[2, 3, 4])] {
                let mark = Mark {
                    replica_set: "web-2".to_owned(),
                    id: 7,
                    percent,
                    max_latency_ms: 5000,
                    is_ready: !new.is_empty(),
                    new: addresses(new),
                    old: addresses(old),
                };
                let key = ("shop/web".to_owned(), slice.to_owned());
                self.marks.set(key, Some(vec![mark]), &mut self.routing.trials);
            }
        }

        fn choose(&self, preferred: Option<SocketAddr>) -> (Option<SocketAddr>, Option<Box<Draw<'_>>>) {
            let request = Request::get("/cart?token=secret").body(Body::empty()).unwrap();
            let backends = self.routing.pools[POOL].backends();
            Draw::choose((&self.routing, &self.latest), POOL, &backends, &request, preferred)
        }

        /// Sends requests of which the new pod fails each, and returns how many each pod has got.
        fn send(&self, count: usize, preferred: Option<SocketAddr>) -> [usize; 5] {
            let mut got = [0; 5];
            for _ in 0..count {
                let (backend, draw) = self.choose(preferred);
                let index = (1..=5).position(|number| Some(pod(number)) == backend).unwrap();
                got[index] += 1;
                let response = Response::builder().status(if index == 0 { 500 } else { 501 });
                if let Some(draw) = draw {
                    draw.finish(&Ok(response.body(Body::empty()).unwrap()));
                }
            }
            got
        }

        fn report(&self) -> Report {
            self.routing.trials["shop/web"][0].report.lock().clone()
        }
    }

    #[test]
    fn new_pods_get_their_share_and_other_workloads_keep_theirs() {
        let mut lab = Lab::new();
        let got = lab.send(10_000, None);
        assert!(matches!(got, [600..=1000, _, _, _, 1700..=2300]), "{got:?}");

        let report = lab.report();
        let Sample { new, old } = report.samples.0[&100];
        assert_eq!((new.failed, new.requests()), (got[0] as u64, got[0] as u64));
        assert_eq!((old.succeeded, old.failed), (got[1..4].iter().sum::<usize>() as u64, 0));
        assert_eq!(report.failed_request.unwrap().text, "GET /cart: status 500");

        // One pod of four gets no more than a quarter.
        lab.mark(33);
        lab.send(100, None);
        assert_eq!(Vec::from_iter(lab.report().samples.0.into_keys()), [100, 250]);
    }

    #[test]
    fn a_cookie_is_not_counted_and_does_not_lead_to_a_stopped_pod() {
        let mut lab = Lab::new();
        assert_eq!(lab.send(100, Some(pod(1)))[0], 100);
        assert!(lab.report().samples.0.is_empty());

        lab.mark(0);
        assert_eq!(lab.send(100, Some(pod(1)))[0], 0);
    }

    #[test]
    fn a_request_that_hangs_fails_once_and_a_cancelled_one_does_not_count() {
        let lab = Lab::new();
        let draw = || std::iter::repeat_with(|| lab.choose(None).1).flatten().next().unwrap();
        let totals = || {
            let Sample { new, old } = lab.report().samples.sum_from(0);
            (new.requests() + old.requests(), new.failed + old.failed)
        };

        let mut hanging = draw();
        hanging.started -= Duration::from_secs(6);
        hanging.check_time();
        assert_eq!(totals(), (1, 1));
        hanging.finish(&Ok(Response::new(Body::empty())));
        drop(hanging);

        let mut cancelled = draw();
        cancelled.started += Duration::from_secs(60);
        drop(cancelled);
        assert_eq!(totals(), (1, 1));
    }

    #[test]
    fn a_trial_without_requests_is_reported_once_it_has_been_watched() {
        let mut lab = Lab::new();
        let start = std::time::Instant::now();
        let watched = [0, 1200, 1300].map(|ms| {
            lab.mark(10);
            let reports = lab
                .marks
                .due_reports(&lab.routing.trials, start + Duration::from_millis(ms));
            reports.map(|reports| reports[0].has_watched)
        });
        assert_eq!(watched, [None, None, Some(true)]);
    }

    #[test]
    fn reports_follow_failures_at_once_and_are_repeated_for_a_new_leader() {
        let mut lab = Lab::new();
        let start = std::time::Instant::now();
        let is_due = |lab: &mut Lab, ms| {
            let now = start + Duration::from_millis(ms);
            lab.marks.due_reports(&lab.routing.trials, now).is_some()
        };
        assert!(!is_due(&mut lab, 0));

        lab.send(1000, None);
        assert!(is_due(&mut lab, 0));
        lab.send(1000, None);
        assert_eq!(
            [10, 50, 900, 1050].map(|ms| is_due(&mut lab, ms)),
            [false, true, false, true]
        );
    }
}
