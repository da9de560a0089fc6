//! A route in the form that requests use: its texts are parsed once, and each action is a list of weighted targets.
mod cors;
mod matcher;
mod options;
pub mod rewrite;
mod target;

pub use target::{CompiledTarget, Outcome};

use super::{access::Guard, headers, route_metrics::RouteMetrics, weights::Turn};
use crate::failures::{Outcomes, Subject};
use cors::CorsPolicy;
use matcher::Matcher;
use options::RouteOptions;
use sampan_node_plugins::ingress::{Access, Action, Condition, Forward, Limits, Path, Route, Timeouts};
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
    /// Its requests go straight to a backend, so nothing reads the headers that name their client.
    pub(super) is_direct: bool,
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

/// Returns whether an action passes each request on once, and changes none of its headers.
fn only_forwards(action: &Action) -> bool {
    let Action::Forward(forward) = action else { return false };
    let changes_headers = !forward.request_headers.iter().all(RouteOptions::is_stated_by)
        || forward.targets.iter().any(|one| !one.request_headers.is_empty());

    !changes_headers && forward.mirrors.is_empty() && forward.retry.is_none() && forward.timeouts == Timeouts::default()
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

        let guard = Guard::new(&entry).map(Box::new);
        CompiledRoute {
            matcher: Matcher::new(&entry),
            is_direct: guard.is_none() && entry.access.filter.is_none() && only_forwards(&entry.action),
            guard,
            cors,
            metrics,
            outcomes: Arc::default(),
            targets,
            options: RouteOptions::of(&entry),
            turn: Turn::default(),
            entry,
        }
    }

    /// Returns whether a condition is about a header that names the client.
    pub(super) fn matches_client(&self) -> bool {
        let names_client = |name: &str| headers::is_forwarding_header(&name.to_ascii_lowercase());
        let mut conditions = self.entry.conditions.iter();
        conditions.any(|condition| matches!(condition, Condition::Header(one) if names_client(&one.name)))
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

    /// Returns the Service of a target, as `default/web`. The name of its pool begins with that.
    pub(super) fn service(&self, number: usize) -> Option<&str> {
        match &self.target(number).outcome {
            Outcome::Pool(pool) => Some(crate::held::service_of(pool)).filter(|service| service.contains('/')),
            _ => None,
        }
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
        let ours = &self.entry;
        let theirs = &other.entry;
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

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_node_plugins::ingress::HeaderChange;

    #[test]
    fn an_option_is_no_change_of_headers() {
        let removing = |name: &str| {
            Action::Forward(Forward {
                request_headers: vec![HeaderChange::Remove(name.to_owned())],
                ..Forward::to("web")
            })
        };
        assert!(only_forwards(&removing("x-sampan-allow-http")));
        assert!(!only_forwards(&removing("x-role")));
    }
}
