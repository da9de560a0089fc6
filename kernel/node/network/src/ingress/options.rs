//! Reads the annotations of Ingresses about the proxy's own behaviour: redirects to HTTPS, and timeouts. The routes
//! of plugins have no such fields, so a route has the options of the oldest Ingress with its host and path.
use crate::objects::ObjectChange;
use k8s_openapi::api::networking::v1::Ingress;
use sampan_api::{
    Key, Object,
    ingress_annotations::{SSL_REDIRECT, TIMEOUT, timeout},
};
use sampan_sandbox::ingress::{HostName, Path};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const RESOURCE: &str = "ingresses.networking.k8s.io";

/// The same options in manifests for ingress-nginx. Its `ssl-redirect` applies only to Ingresses with `tls`.
const NGINX_FORCE_REDIRECT: &str = "nginx.ingress.kubernetes.io/force-ssl-redirect";
const NGINX_REDIRECT: &str = "nginx.ingress.kubernetes.io/ssl-redirect";
const NGINX_TIMEOUT: &str = "nginx.ingress.kubernetes.io/proxy-read-timeout";

/// The options of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RouteOptions {
    pub redirects: bool,
    /// The time for which a backend may be silent. None: the proxy's default.
    pub timeout: Option<Duration>,
}

/// The host and the path of a route. A default backend has no path.
pub type RouteKey = (HostName, Option<Path>);

/// Returns the key of a route. Trailing slashes of a prefix have no meaning.
pub fn route_key(host: &HostName, path: &Path) -> RouteKey {
    let path = match path {
        Path::Prefix(path) => Path::Prefix(path.trim_end_matches('/').to_owned()),
        exact => exact.clone(),
    };
    (host.clone(), Some(path))
}

/// The options of all Ingresses.
#[derive(Default)]
pub struct IngressOptions {
    ingresses: BTreeMap<Key, Annotated>,
    /// The Ingresses with each route, the oldest first. No set is empty.
    by_route: BTreeMap<RouteKey, BTreeSet<(i64, Key)>>,
    changed_hosts: BTreeSet<HostName>,
}

#[derive(PartialEq)]
struct Annotated {
    /// In seconds of Unix time.
    created: i64,
    routes: Vec<RouteKey>,
    options: RouteOptions,
}

impl IngressOptions {
    /// Applies a change of an object of any resource.
    pub(crate) fn update(&mut self, change: &ObjectChange) {
        if &*change.key.resource == RESOURCE {
            self.set(&change.key, change.object.as_deref());
        }
    }

    /// Sets or removes an Ingress. Returns whether its routes or options have changed.
    pub fn set(&mut self, key: &Key, ingress: Option<&Object>) -> bool {
        let after = ingress.and_then(Annotated::of);
        if after.as_ref() == self.ingresses.get(key) {
            return false;
        }
        if let Some(before) = self.ingresses.remove(key) {
            for route in before.routes {
                let mut others = self.by_route.remove(&route).unwrap_or_default();
                others.remove(&(before.created, key.clone()));
                self.changed_hosts.insert(route.0.clone());
                self.by_route.extend((!others.is_empty()).then_some((route, others)));
            }
        }
        if let Some(after) = after {
            for route in &after.routes {
                let ingresses = self.by_route.entry(route.clone()).or_default();
                ingresses.insert((after.created, key.clone()));
                self.changed_hosts.insert(route.0.clone());
            }
            self.ingresses.insert(key.clone(), after);
        }
        true
    }

    /// Returns the hosts whose options may have changed since the last call.
    pub(crate) fn take_changed_hosts(&mut self) -> BTreeSet<HostName> {
        std::mem::take(&mut self.changed_hosts)
    }

    /// Returns the Ingresses that have a route for one of some hosts.
    pub(super) fn with_host(&self, is_meant: impl Fn(&HostName) -> bool) -> impl Iterator<Item = &Key> {
        let all = self.ingresses.iter();
        all.filter_map(move |(key, ingress)| ingress.routes.iter().any(|(host, _)| is_meant(host)).then_some(key))
    }

    pub(super) fn of(&self, route: &RouteKey) -> Option<RouteOptions> {
        let (_, oldest) = self.by_route.get(route)?.first()?;
        Some(self.ingresses.get(oldest)?.options)
    }
}

impl Annotated {
    fn of(object: &Object) -> Option<Self> {
        let ingress: Ingress = object.typed().ok()?;
        let (spec, annotations) = (ingress.spec?, ingress.metadata.annotations.unwrap_or_default());
        let flag = |name: &str| annotations.get(name).map(|value| value == "true");
        let has_tls = spec.tls.is_some_and(|tls| !tls.is_empty());
        let by_nginx = flag(NGINX_FORCE_REDIRECT) == Some(true) || (has_tls && flag(NGINX_REDIRECT) == Some(true));
        let options = RouteOptions {
            redirects: flag(SSL_REDIRECT).unwrap_or(by_nginx),
            timeout: [TIMEOUT, NGINX_TIMEOUT]
                .into_iter()
                .find_map(|name| timeout(annotations.get(name)?).ok()),
        };
        let (rules, has_default) = (spec.rules.unwrap_or_default(), spec.default_backend.is_some());
        let mut routes = Vec::from_iter(rules.is_empty().then_some((HostName::Any, None)));
        for rule in rules {
            let host = host_name(&rule.host.unwrap_or_default());
            for path in rule.http.into_iter().flat_map(|http| http.paths) {
                let kind = if path.path_type == "Exact" {
                    Path::Exact
                } else {
                    Path::Prefix
                };
                routes.push(route_key(&host, &kind(path.path.unwrap_or_default())));
            }
            routes.extend(has_default.then_some((host, None)));
        }
        let created = ingress.metadata.creation_timestamp.map_or(0, |time| time.0.as_second());
        Some(Annotated {
            created,
            routes,
            options,
        })
    }
}

fn host_name(text: &str) -> HostName {
    match text.strip_prefix("*.") {
        Some(domain) => HostName::Wildcard(domain.to_owned()),
        None if text.is_empty() => HostName::Any,
        None => HostName::Exact(text.to_owned()),
    }
}
