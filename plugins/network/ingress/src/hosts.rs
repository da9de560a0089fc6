//! Computes the routes and the certificate of a host from all its Ingresses.
use crate::{classes::is_ours, pools};
use sampan_sdk::{
    ingress::{Certificate, Entry, HostName, NamespacedName, Path, Route, Secret, View, VirtualHost},
    network::{Ingress, IngressBackend, IngressPath},
};
use std::collections::BTreeSet;

/// The annotation whose value replaces the matched part of the path.
const REWRITE: &str = "ingress.sampan.dev/rewrite";

/// The annotation with the slot of the filter plugin that requests pass first.
const FILTER: &str = "ingress.sampan.dev/filter";

/// Limits of the kernel: the routes of a host, and the bytes of a path (the proxy accepts no longer ones).
const MAX_ROUTES: usize = 10_000;
const MAX_PATH_BYTES: usize = 16 << 10;

/// Returns the virtual host and the certificate of a host.
pub fn of(text: &str, view: &View) -> Vec<Entry> {
    let Some(host) = host(text) else {
        return Vec::new();
    };
    let about = view.ingresses_for_host(text);
    let mut ours: Vec<(&NamespacedName, &Ingress)> = about.filter(|(_, ingress)| is_ours(ingress, view)).collect();
    // The Ingresses are ordered by name, and the sort is stable.
    ours.sort_by_key(|(_, ingress)| &ingress.metadata.creation_timestamp);
    let certificate = ours.iter().find_map(|(name, ingress)| {
        let (_, secret) = ingress.tls().find(|(host, _)| *host == text)?;
        Some(Entry::Certificate(Certificate {
            host: host.clone(),
            secret: Secret {
                namespace: name.namespace.clone(),
                name: secret.to_owned(),
            },
        }))
    });
    let routes = routes(text, &ours);
    let otherwise = otherwise(text, &ours);
    let is_routed = !routes.is_empty() || otherwise.is_some();
    let virtual_host = is_routed.then_some(Entry::Host(VirtualHost {
        host,
        routes,
        otherwise,
    }));
    virtual_host.into_iter().chain(certificate).collect()
}

/// Parses the host of an Ingress; `None` if it is invalid.
fn host(text: &str) -> Option<HostName> {
    let name = |name: &str| {
        let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(inner) && !label.starts_with('-') && !label.ends_with('-')
        };
        (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_owned())
    };
    match text.strip_prefix("*.") {
        _ if text.is_empty() => Some(HostName::Any),
        Some(domain) => name(domain).map(HostName::Wildcard),
        None => name(text).map(HostName::Exact),
    }
}

/// Returns the routes of a host in order of precedence: exact paths first, then prefixes, the longest first. If two
/// Ingresses have the same path, the older one wins.
fn routes(host: &str, ours: &[(&NamespacedName, &Ingress)]) -> Vec<Route> {
    let mut seen = BTreeSet::new();
    let mut routes = Vec::new();
    for (name, ingress) in ours {
        let rules = ingress.spec.rules.iter().filter(|rule| rule.host == host);
        for path in rules.flat_map(|rule| &rule.http.paths) {
            let Some(matched) = matched(path) else { continue };
            if seen.insert(matched.clone()) {
                routes.push(route(matched, &path.backend, name, ingress));
            }
        }
    }
    routes.sort_by_key(|route| match &route.path {
        Path::Exact(_) => (0, 0),
        Path::Prefix(path) => (1, usize::MAX - path.len()),
    });
    routes.truncate(MAX_ROUTES);
    routes
}

/// Converts the path of a rule. A trailing slash of a prefix has no meaning. `ImplementationSpecific` is treated as a
/// prefix.
fn matched(path: &IngressPath) -> Option<Path> {
    let text = path.path.as_str();
    let matched = match path.path_type.as_str() {
        "Exact" => Path::Exact(text.to_owned()),
        "Prefix" | "ImplementationSpecific" => match text.trim_end_matches('/') {
            "" => Path::Prefix("/".to_owned()),
            elements => Path::Prefix(elements.to_owned()),
        },
        _ => return None,
    };
    let (Path::Exact(text) | Path::Prefix(text)) = &matched;
    (text.starts_with('/') && text.len() <= MAX_PATH_BYTES).then_some(matched)
}

fn route(path: Path, backend: &IngressBackend, name: &NamespacedName, ingress: &Ingress) -> Route {
    let annotations = &ingress.metadata.annotations;
    let is_path = |text: &&String| {
        let plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'?' | b'#');
        text.starts_with('/') && text.len() <= MAX_PATH_BYTES && text.bytes().all(plain)
    };
    // An invalid name must not disable the filter. No filter has this name, so requests are answered with 503.
    let filter = |text: &String| match host(text) {
        Some(HostName::Exact(name)) => name,
        _ => "no-name".to_owned(),
    };
    Route {
        path,
        pool: pools::name(&name.namespace, backend),
        rewrite: annotations.get(REWRITE).filter(is_path).cloned(),
        filter: annotations.get(FILTER).map(filter),
    }
}

/// Returns the pool for requests that match no route: the default backend of the oldest Ingress with rules for the
/// host. For the empty host, Ingresses without rules for other hosts take precedence.
fn otherwise(host: &str, ours: &[(&NamespacedName, &Ingress)]) -> Option<String> {
    let has_rules = |ingress: &Ingress, of: &dyn Fn(&str) -> bool| ingress.spec.rules.iter().any(|rule| of(&rule.host));
    let defaults = ours.iter().filter_map(|(name, ingress)| {
        let backend = ingress.spec.default_backend.as_ref()?;
        let is_meant = host.is_empty() || has_rules(ingress, &|of| of == host);
        is_meant.then(|| {
            (
                has_rules(ingress, &|of| !of.is_empty()),
                pools::name(&name.namespace, backend),
            )
        })
    });
    // `min_by_key` returns the first minimum, which is the oldest.
    let chosen = defaults.min_by_key(|(is_of_others, _)| host.is_empty() && *is_of_others);
    chosen.map(|(_, pool)| pool)
}
