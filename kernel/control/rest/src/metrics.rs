//! Kubernetes' series of requests, `apiserver_request_*`, and `kubernetes_build_info`.
//!
//! No label has text of a request: kinds and subresources are those that are served, and all else comes from lists here.
use crate::{
    discovery,
    query::Query,
    response::{Response, holding},
    target::Target,
};
use http::{Method, StatusCode};
use sampan_api::{rest::RestRequest, rpc};
use sampan_metrics::{Counter, Distribution, Gauge, OTHER, Share};
use std::{sync::Arc, time::Instant};

/// The rules of kubernetes-mixin need the bounds 1, 5 and 30.
const BUCKETS: &[f64] = &[0.001, 0.005, 0.025, 0.1, 0.2, 0.4, 1.0, 2.0, 5.0, 15.0, 30.0, 60.0];

const LABELS: [&str; 7] = [
    "verb",
    "group",
    "version",
    "resource",
    "subresource",
    "scope",
    "component",
];

static REQUESTS: Counter<9> = Counter::new(
    "apiserver_request_total",
    "Requests to the Kubernetes API, counted when their response begins",
    [
        "verb",
        "group",
        "version",
        "resource",
        "subresource",
        "scope",
        "component",
        "code",
        "dry_run",
    ],
);
static TERMINATIONS: Counter<8> = Counter::new(
    "apiserver_request_terminations_total",
    "Requests that flow control rejected or that timed out",
    [
        "verb",
        "group",
        "version",
        "resource",
        "subresource",
        "scope",
        "component",
        "code",
    ],
);
static DURATION: Distribution<7> = Distribution::new(
    "apiserver_request_duration_seconds",
    "Time until the response begins",
    LABELS,
    BUCKETS,
);
static SLI_DURATION: Distribution<7> = Distribution::new(
    "apiserver_request_sli_duration_seconds",
    "Time until the response begins, of requests for resources other than watches and streams",
    LABELS,
    BUCKETS,
);
static WATCHES: Gauge<7> = Gauge::new("apiserver_longrunning_requests", "Open watches", LABELS);
static IN_FLIGHT: Gauge<1> = Gauge::new(
    "apiserver_current_inflight_requests",
    "Requests whose response has not begun",
    ["request_kind"],
);
static BUILD: Gauge<5> = Gauge::new(
    "kubernetes_build_info",
    "Always 1; the labels are those of /version",
    ["major", "minor", "git_version", "compiler", "platform"],
);

/// First segments of paths that are no resources. As in Kubernetes, they are in the label `subresource`.
const PATHS: [&str; 8] = [
    "/api", "/apis", "/healthz", "/livez", "/metrics", "/openapi", "/readyz", "/version",
];

const METHODS: [&str; 7] = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE"];

pub fn set_build_info() {
    let version = discovery::version();
    let fields = ["major", "minor", "gitVersion", "compiler", "platform"];
    BUILD.set(fields.map(|field| version[field].as_str().unwrap_or_default()), 1);
}

/// A request under way. The router adds what it finds out.
pub struct Measurement {
    started: Instant,
    verb: &'static str,
    path: &'static str,
    /// The kind, and the place of the subresource among those of the kind.
    resource: Option<(Arc<rpc::Kind>, Option<usize>)>,
    scope: &'static str,
    is_dry_run: bool,
    _in_flight: Share,
}

impl Measurement {
    pub fn start(method: &Method, path: &str) -> Self {
        let is_below = |first: &&str| {
            let rest = path.strip_prefix(*first);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let request_kind = if method.is_safe() { "readOnly" } else { "mutating" };
        Measurement {
            started: Instant::now(),
            verb: METHODS
                .into_iter()
                .find(|known| *known == method.as_str())
                .unwrap_or(OTHER),
            path: PATHS.into_iter().find(is_below).unwrap_or_default(),
            resource: None,
            scope: "",
            is_dry_run: false,
            _in_flight: IN_FLIGHT.share([request_kind], 1),
        }
    }

    pub fn set_target(&mut self, target: &Target) {
        let subresources = &target.kind.subresources;
        let subresource = subresources.iter().position(|known| *known == target.subresource);
        self.resource = Some((target.kind.clone(), subresource));
        self.scope = if !target.name.is_empty() || self.verb == "POST" {
            "resource"
        } else if target.namespace.is_empty() {
            "cluster"
        } else {
            "namespace"
        };
    }

    /// Sets Kubernetes' verb. Only some have a label value other than their method.
    pub fn set_verb(&mut self, verb: &str) {
        self.verb = match verb {
            "list" => "LIST",
            "watch" => "WATCH",
            "apply" => "APPLY",
            "connect" => "CONNECT",
            _ => self.verb,
        };
    }

    pub fn set_query(&mut self, query: &Query) {
        self.is_dry_run = !query.text("dryRun").is_empty();
    }

    fn labels(&self, code: StatusCode) -> [&str; 7] {
        match &self.resource {
            // Strangers must not be able to create a series for each kind.
            Some((kind, subresource)) if code != StatusCode::UNAUTHORIZED => {
                let (group, version) = kind.group_version();
                let subresource = subresource.and_then(|at| kind.subresources.get(at));
                let subresource = subresource.map_or("", String::as_str);
                [
                    self.verb,
                    group,
                    version,
                    kind.plural.as_str(),
                    subresource,
                    self.scope,
                    "apiserver",
                ]
            }
            _ => [self.verb, "", "", "", self.path, "", ""],
        }
    }

    /// Counts the request. A watch counts as open until the body of its response is dropped.
    pub fn finish(self, response: Response, request: &RestRequest) -> Response {
        let status = response.status();
        let took = self.started.elapsed();
        let labels = self.labels(status);
        let code = status.as_str();
        let [verb, group, version, resource, subresource, scope, component] = labels;
        let dry_run = if self.is_dry_run { "All" } else { "" };

        REQUESTS.add(
            [
                verb,
                group,
                version,
                resource,
                subresource,
                scope,
                component,
                code,
                dry_run,
            ],
            1,
        );

        DURATION.time(labels, took);
        if !resource.is_empty() && !matches!(verb, "WATCH" | "CONNECT") {
            SLI_DURATION.time(labels, took);
        }

        let is_rejected = status == StatusCode::TOO_MANY_REQUESTS && !request.flow().is_admitted;
        if is_rejected || status == StatusCode::GATEWAY_TIMEOUT {
            TERMINATIONS.add([verb, group, version, resource, subresource, scope, component, code], 1);
        }

        if verb != "WATCH" || status != StatusCode::OK {
            return response;
        }
        holding(response, WATCHES.share(labels, 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_up_methods_and_paths_become_no_labels() {
        let made_up = Measurement::start(&Method::from_bytes(b"BREW").unwrap(), "/apiary");
        assert_eq!(made_up.labels(StatusCode::NOT_FOUND), [OTHER, "", "", "", "", "", ""]);
        let unknown = Measurement::start(&Method::GET, "/apis/example.com/v1/things");
        assert_eq!(
            unknown.labels(StatusCode::NOT_FOUND),
            ["GET", "", "", "", "/apis", "", ""]
        );
    }
}
