//! A route in the form that requests use: its texts are parsed once, and each action is a list of weighted targets.
mod cors;
mod matcher;
mod options;
pub mod rewrite;
mod target;

pub use target::{CompiledTarget, Outcome};

use super::{access::Guard, route_metrics::RouteMetrics, weights::Turn};
use crate::failures::{Outcomes, Subject};
use cors::CorsPolicy;
use matcher::Matcher;
use options::RouteOptions;
use sampan_node_plugins::ingress::{Access, Action, Forward, Limits, Path, Route};
use std::sync::Arc;

pub struct CompiledRoute {
    pub entry: Route,
    pub(super) matcher: Matcher,
    pub(super) guard: Option<Box<Guard>>,
    pub(super) cors: Option<Box<CorsPolicy>>,
    pub(super) metrics: Arc<RouteMetrics>,
    pub(super) outcomes: Arc<Outcomes>,
    /// At least one, each after the sum of the weights up to it.
    pub(super) targets: Vec<(u64, CompiledTarget)>,
    pub(super) options: RouteOptions,
    turn: Turn,
}

/// The reason for which a route answers 500.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRoute {
    #[error("has an invalid name of a header")]
    HeaderName(#[from] http::header::InvalidHeaderName),
    #[error("has an invalid value of a header")]
    HeaderValue(#[from] http::header::InvalidHeaderValue),
    #[error("changes the header {0}, which only the proxy may set")]
    ReservedHeader(http::HeaderName),
    #[error("has the invalid status {0}")]
    Status(u16),
    #[error("has no valid backend")]
    NoBackend,
}

impl CompiledRoute {
    pub(super) fn new(metrics: Arc<RouteMetrics>, entry: Route) -> Self {
        let compile = || -> Result<_, InvalidRoute> {
            let cors = entry.cors.as_ref().map(CorsPolicy::new).transpose()?;
            Ok((target::of_route(&entry)?, cors.map(Box::new)))
        };
        let (targets, cors) = compile().unwrap_or_else(|why| {
            tracing::warn!(route = entry.name, "a route answers 500, since it {why}");
            (vec![(1, CompiledTarget::plain(why.into()))], None)
        });
        CompiledRoute {
            matcher: Matcher::new(&entry),
            guard: Guard::new(&entry).map(Box::new),
            cors,
            metrics,
            outcomes: Arc::default(),
            targets,
            options: RouteOptions::of(&entry),
            turn: Turn::default(),
            entry,
        }
    }

    pub(super) fn subject(&self) -> Subject {
        let (Path::Exact(path) | Path::Prefix(path) | Path::Regex(path)) = &self.entry.path;
        Subject::Route(self.entry.name.clone(), format!("{}{path}", self.entry.key.host))
    }

    /// Returns the number of the next target, each as often as its weight specifies.
    pub(super) fn choose(&self) -> usize {
        self.turn.choose(&self.targets)
    }

    pub(super) fn target(&self, number: usize) -> &CompiledTarget {
        &self.targets[number].1
    }

    pub(super) fn forward(&self) -> Option<&Forward> {
        match &self.entry.action {
            Action::Forward(forward) => Some(forward),
            _ => None,
        }
    }

    /// Returns whether it has a login that a host with a certificate asks for only over HTTPS.
    pub(super) fn has_protected_login(&self) -> bool {
        let access = &self.entry.access;
        (access.basic.is_some() || access.external.is_some()) && !self.options.allows_http
    }

    /// Returns whether a request that this route passes on would also pass the other, apart from a redirect to HTTPS.
    pub(super) fn is_as_restricted_as(&self, other: &CompiledRoute) -> bool {
        let (ours, theirs) = (&self.entry, &other.entry);
        let denies = |route: &Route| matches!(&route.action, Action::Respond(fixed) if fixed.status >= 400);
        // A route that answers 404 protects nothing.
        let is_absent = matches!(&theirs.action, Action::Respond(fixed) if fixed.status == 404);
        if std::ptr::eq(self, other) || denies(ours) || is_absent {
            return true;
        }
        let checks = |route: &Route| Access {
            https_only: false,
            ..route.access.clone()
        };
        !denies(theirs)
            && [Access::default(), checks(ours)].contains(&checks(theirs))
            && [&Limits::default(), &ours.limits].contains(&&theirs.limits)
    }
}
