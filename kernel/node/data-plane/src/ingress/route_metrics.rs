//! Requests, errors and durations by the name of their route.
use http::StatusCode;
use imbl::OrdMap;
use sampan_metrics::{Exposition, Histogram, Value, labels};
use std::{
    cmp::Reverse,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// Maximum number of routes in a scrape: those with the most requests.
const MAX_ROUTES: usize = 1000;

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Upper bounds of the buckets.
const SECONDS: &[f64] = &[0.001, 0.005, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

#[derive(Default)]
pub struct RouteMetrics {
    by_class: [AtomicU64; CLASSES.len()],
    errors: AtomicU64,
    buckets: [AtomicU64; SECONDS.len() + 1],
    microseconds: AtomicU64,
}

impl RouteMetrics {
    /// Counts a response. `is_own`: the proxy has made it, and not because of a limit.
    pub fn observe(&self, status: StatusCode, is_own: bool, took: Duration) {
        let class = usize::from(status.as_u16() / 100);
        let seconds = took.as_secs_f64();
        self.by_class[class.clamp(1, CLASSES.len()) - 1].fetch_add(1, Relaxed);
        self.buckets[SECONDS.partition_point(|bound| *bound < seconds)].fetch_add(1, Relaxed);
        self.microseconds.fetch_add(took.as_micros() as u64, Relaxed);
        if is_own && status.is_server_error() {
            self.errors.fetch_add(1, Relaxed);
        }
    }

    fn requests(&self) -> u64 {
        self.by_class.iter().map(|count| count.load(Relaxed)).sum()
    }

    fn add_to(&self, route: &str, exposition: &mut Exposition) {
        for (class, count) in CLASSES.into_iter().zip(&self.by_class) {
            exposition.add(
                "sampan_ingress_route_requests_total",
                "Responses of a route, by the class of their status.",
                labels(&[("route", route), ("class", class)]),
                Value::Counter(count.load(Relaxed)),
            );
        }
        exposition.add(
            "sampan_ingress_route_errors_total",
            "Requests of a route that the proxy itself answered with 5xx, except those over a limit.",
            labels(&[("route", route)]),
            Value::Counter(self.errors.load(Relaxed)),
        );
        let counts = self.buckets.iter().map(|count| count.load(Relaxed)).collect();
        let sum = Duration::from_micros(self.microseconds.load(Relaxed)).as_secs_f64();
        exposition.add(
            "sampan_ingress_route_request_duration_seconds",
            "Time from the head of a request to the head of its response.",
            labels(&[("route", route)]),
            Value::Histogram(Histogram::of(SECONDS, counts, sum)),
        );
    }
}

/// The metrics of each name, after the number of routes that have it.
#[derive(Clone, Default)]
pub struct MetricsByRoute(OrdMap<String, (usize, Arc<RouteMetrics>)>);

impl MetricsByRoute {
    pub fn acquire(&mut self, name: &str) -> Arc<RouteMetrics> {
        let (routes, metrics) = self.0.entry(name.to_owned()).or_default();
        *routes += 1;
        metrics.clone()
    }

    pub fn release(&mut self, name: &str) {
        match self.0.get_mut(name) {
            Some((routes, _)) if *routes > 1 => *routes -= 1,
            _ => drop(self.0.remove(name)),
        }
    }

    pub fn add_to(&self, exposition: &mut Exposition) {
        let all = self
            .0
            .iter()
            .map(|(name, (_, metrics))| (metrics.requests(), name, metrics));
        let mut used = Vec::from_iter(all.filter(|(requests, ..)| *requests > 0));
        used.sort_by_key(|(requests, ..)| Reverse(*requests));
        for (_, name, metrics) in used.into_iter().take(MAX_ROUTES) {
            metrics.add_to(name, exposition);
        }
    }
}
