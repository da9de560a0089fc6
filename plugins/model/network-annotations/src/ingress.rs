//! Annotations for ingress controllers. Restrictions are recognised by words in their names, since each controller has
//! its own spelling and adds new ones.
use crate::{Meaning, admits_all, has_any, is_off, is_within, list};
use object_views::{HTTPIngressPath, IngressClassSpec, IngressSpec};
use pod_model::well_known::{self, DEFAULT_INGRESS_CLASS as DEFAULT_CLASS};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// The characters that make a path a pattern for other controllers.
pub const OPERATORS: &str = "*?{+([|^$\\";

/// Names the slot of the filter plugin that requests pass first.
pub const FILTER: &str = well_known::FILTER;

/// Names the class of an Ingress whose spec does not.
pub const CLASS: &str = "kubernetes.io/ingress.class";

/// The class that needs no IngressClass, and the controller of the IngressClasses that Sampan serves.
pub const OWN_CLASS: &str = "sampan";
pub const CONTROLLER: &str = "sampan.dev/ingress";

/// With the value `master`, the annotations of an Ingress apply to all others with its host.
pub const MERGEABLE: &str = "nginx.org/mergeable-ingress-type";

pub const NGINX_SSL_REDIRECT: &str = "nginx.ingress.kubernetes.io/ssl-redirect";
pub const NGINX_TIMEOUT: &str = "nginx.ingress.kubernetes.io/proxy-read-timeout";

/// The cause for which most annotations have no effect.
pub const FOR_ANOTHER: &str = "it is for another ingress controller";

/// The proxy accepts no longer paths.
pub const MAX_PATH_BYTES: usize = 16 << 10;

/// The metadata servers that are not link-local: those of Alibaba, Azure, AWS and Google.
const METADATA_SERVERS: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// The domains of ingress controllers. Those of ingress-nginx, Traefik, ALB and Azure's gateway are below the first.
#[rustfmt::skip]
const CONTROLLERS: &[&str] = &[
    "ingress.kubernetes.io", "ingress.sampan.dev", "nginx.org", "nginx.com", "f5.com", "traefik.io", "haproxy.org",
    "haproxy.com", "haproxy-ingress.github.io", "router.openshift.io", "konghq.com", "projectcontour.io",
    "contour.heptio.com", "apisix.apache.org", "ingress.pomerium.io", "ingress.cilium.io", "higress.io",
    "ingress.citrix.com", "ingress.appscode.com", "ingress.bluemix.net", "ingress.gcp.kubernetes.io", "k8s.ngrok.com",
    "bunkerweb.io", "ingress.oraclecloud.com", "oci-native-ingress.oraclecloud.com", "ingress.alb.yc.io",
    "alb.networking.azure.io", "ako.vmware.com", "ingress.k8s.io",
];

/// The domains that are long enough to be recognised with a typo.
const LONG_DOMAINS: [&str; 2] = ["nginx.ingress.kubernetes.io", "traefik.ingress.kubernetes.io"];

/// The beginnings of controllers' annotations in domains that other programs use, too.
#[rustfmt::skip]
const PREFIXES: &[&str] = &[
    "kubernetes.io/ingress.", "zalando.org/skipper-", "networking.gke.io/v1beta1.FrontendConfig",
    "networking.gke.io/managed-certificates", "cloud.google.com/backend-config", "beta.cloud.google.com/backend-config",
    "zalando.org/aws-load-balancer-", "zalando.org/aws-waf-",
];

/// The beginnings of names that are restrictions below any domain that resembles a controller's: one may be misspelt, and
/// ingress-nginx can be given another.
#[rustfmt::skip]
const DISTINCT_NAMES: &[&str] = &[
    "auth-type", "auth-url", "auth-secret", "auth-tls-", "basic-auth", "whitelist-", "allowlist-", "denylist-",
    "server-snippet", "configuration-snippet", "router.middlewares",
];

const ALLOW_LISTS: &[&str] = &["whitelist", "white-list", "allowlist", "allow-list", "inbound-cidrs"];

#[rustfmt::skip]
const RESTRICTIONS: &[&str] = &[
    // Logins, and certificates of clients. With passthrough the backend checks these.
    "auth", "jwt", "oidc", "client-ca", "mtls", "tls.options", "passthrough", "allowed_", "satisfy", "csrf",
    "ssl-profile",
    // Addresses of clients, and private listeners.
    "deny", "blacklist", "black-list", "block", "source-range", "security-group", "private-ip", "entrypoints",
    "entry-points", "internal", "allowed-hosts", "-acl", ".acl",
    // Firewalls, and conditions on requests.
    "waf", "modsecurity", "owasp", "app-protect", "conditions.", "predicate", "http-allow-methods",
    // Configuration that may contain any of these.
    "snippet", "middleware", "plugin", "filter", "policies", "traffic-policy", "modules", "config-backend",
    "config-frontend", "skipper-routes", "backend-config", "cr-backend", "cr-frontend", "ingress-extension",
];

/// Returns the name of a controller's annotation, without its domain.
fn name_of(key: &str) -> Option<&str> {
    let Some((domain, name)) = key.split_once('/') else {
        return key.strip_prefix("traefik.");
    };
    let is_known = is_within(domain, CONTROLLERS) || PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let is_distinct = || {
        name.ends_with("list-source-range")
            || (DISTINCT_NAMES.iter().any(|start| name.starts_with(start))
                && has_any(domain, &["ingress", "nginx", "traefik", "haproxy", "sampan"]))
    };
    let is_misspelt = || LONG_DOMAINS.iter().any(|known| resembles(domain, known));
    (is_known || is_distinct() || is_misspelt()).then_some(name)
}

/// Returns whether a key is the name of a well-known restriction without its domain, or with a dot in place of the slash.
pub fn lacks_slash(key: &str) -> bool {
    let name = key.rsplit_once(".io.").map_or(key, |(_, name)| name);
    !key.contains('/') && !key.starts_with("traefik.") && DISTINCT_NAMES.iter().any(|start| name.starts_with(start))
}

pub(crate) fn resembles(text: &str, known: &str) -> bool {
    text.len().abs_diff(known.len()) <= 2 && strsim::osa_distance(text, known) <= 2
}

/// Returns the meaning of an annotation of an Ingress, or of a Service behind one, that [`nginx`](crate::nginx) has not read.
pub fn meaning(key: &str, value: &str) -> Meaning {
    if [FILTER, CLASS, NGINX_TIMEOUT].contains(&key) || needs_https(key, value) {
        return Meaning::Accepted;
    }

    // A misspelt key must not turn a login off.
    let has_other_domain = key
        .strip_suffix("/filter")
        .is_some_and(|domain| domain.contains("sampan"));
    if has_other_domain || resembles(key, FILTER) {
        return Meaning::Restriction;
    }

    let Some(name) = name_of(key) else {
        return Meaning::Accepted;
    };
    let is_restriction = match name {
        "ssl-redirect" | "force-ssl-redirect" | "ingress.allow-http" => return Meaning::Accepted,
        "router.entrypoints" if list(value).any(|one| one == "web" || one == "http") => return Meaning::Accepted,
        "scheme" | "aws-load-balancer-scheme" | "address-type" => has_any(value, &["internal", "intranet"]),
        "router.pathmatcher" => value != "PathPrefix",
        "policy" | "methods" | "snis" | "override" => true,
        // The lists are those of exceptions from a limit of rates.
        "allow_public_unauthenticated_access" | "limit-whitelist" | "limit-allowlist" => false,
        // The solver of cert-manager admits all clients in this way.
        _ if has_any(name, ALLOW_LISTS) && admits_all(value) => return Meaning::Accepted,
        _ => has_any(name, ALLOW_LISTS) || has_any(name, RESTRICTIONS) || name.starts_with("headers."),
    };

    match (is_restriction, is_off(value)) {
        (true, false) => Meaning::Restriction,
        (false, _) if !key.starts_with("ingress.sampan.dev/") => Meaning::NoEffect,
        _ => Meaning::Accepted,
    }
}

/// Returns whether this value of [`NGINX_SSL_REDIRECT`] redirects in Sampan, but not in ingress-nginx, which needs `spec.tls`.
pub fn redirects_without_tls(value: &str, spec: &Value) -> bool {
    !is_off(value) && IngressSpec::new(spec).tls().is_empty()
}

/// Returns whether an annotation forbids plain HTTP. `spec.tls` does not matter: the certificate may be in another Ingress,
/// and a host without one has a self-signed one.
pub fn needs_https(key: &str, value: &str) -> bool {
    let is_secure = |one| ["websecure", "https", "grpcs", "wss"].contains(&one);
    match name_of(key).unwrap_or_default() {
        "ssl-redirect" | "force-ssl-redirect" | "redirect-to-https" | "http-to-https" | "router.tls" => !is_off(value),
        // GKE's FrontendConfig holds the redirect and the policy for TLS.
        "v1beta1.FrontendConfig" => !is_off(value),
        "force-https" => value == "enabled" || value == "true",
        "ingress.allow-http" => value.trim().eq_ignore_ascii_case("false"),
        "insecure-termination" => value == "redirect" || value == "disallow",
        "router.entrypoints" | "protocols" | "redirect-entry-point" => !is_off(value) && list(value).all(is_secure),
        "listen-ports" => value.contains("\"HTTPS\"") && !value.contains("\"HTTP\""),
        _ => false,
    }
}

/// Returns whether a path of a rule was written as a wildcard or a regular expression, which Sampan compares as text.
pub fn is_pattern(path: &Value) -> bool {
    let path = HTTPIngressPath::new(path);
    has_operators(path.path_type().unwrap_or_default(), path.path())
}

/// As [`is_pattern`], for the type and the text of a path.
pub fn has_operators(path_type: &str, text: &str) -> bool {
    let operators = if path_type == "ImplementationSpecific" {
        OPERATORS
    } else {
        "*("
    };
    text.contains(|letter| operators.contains(letter))
}

/// Returns whether a pattern has a `|` outside of all groups and classes. It may be invalid, so no parser reads it.
fn has_outer_alternative(pattern: &str) -> bool {
    let mut letters = pattern.chars();
    let mut depth = 0;
    let mut is_in_class = false;
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => _ = letters.next(),
            '[' | ']' => is_in_class = letter == '[',
            _ if is_in_class => {}
            '(' => depth += 1,
            ')' => depth -= 1,
            '|' if depth <= 0 => return true,
            _ => {}
        }
    }
    false
}

/// Returns the text with which all paths begin that a pattern matches.
pub fn literal_prefix(pattern: &str) -> &str {
    let Some(operator) = pattern.find(|letter| OPERATORS.contains(letter)) else {
        return pattern;
    };
    let (text, rest) = pattern.split_at(pattern.find('.').map_or(operator, |dot| dot.min(operator)));
    if has_outer_alternative(rest) {
        ""
    } else if rest.starts_with(['*', '?', '{']) {
        text.strip_suffix(|_| true).unwrap_or(text)
    } else {
        text
    }
}

/// Returns the regular expression for all paths that begin with a text, in any case.
pub fn prefix_regex(text: &str) -> String {
    // A shorter text matches more, and its expression is sure to compile.
    let start = String::from_iter(text.chars().take_while(char::is_ascii).take(256));
    any_case_regex(&start) + ".*"
}

/// Returns the regular expression for a text in any case.
pub fn any_case_regex(text: &str) -> String {
    format!("(?i){}", regex_syntax::escape(text))
}

/// Returns whether a text can replace a prefix in the path of a request.
pub fn is_rewrite(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"?#".contains(&byte);
    text.starts_with('/') && text.len() <= MAX_PATH_BYTES && text.bytes().all(is_plain)
}

/// Returns whether a text is a DNS name in lower case.
pub fn is_host_name(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_label =
        |label: &str| !label.is_empty() && label.bytes().all(inner) && !label.starts_with('-') && !label.ends_with('-');
    text.len() <= 253 && text.split('.').all(is_label)
}

/// Returns whether the proxy connects to an address. The others would lead to a node itself, or to its cloud's metadata.
pub fn may_be_backend(address: IpAddr) -> bool {
    let is_special = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local() || address.to_ipv4().is_some(),
    };
    !(is_special || address.is_loopback() || address.is_multicast() || METADATA_SERVERS.contains(&address))
}

/// Returns whether a pod of a node without root may have an address: one of the loopback beyond 127.0.0.0/16.
pub fn is_rootless_pod(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(v4) if matches!(v4.octets(), [127, 1..=255, ..]))
}

/// Returns whether a restriction is for whole hosts, and so also for the paths of other Ingresses.
pub fn covers_hosts(key: &str) -> bool {
    #[rustfmt::skip]
    const OF_HOSTS: &[&str] = &[
        "server-snippet", "auth-tls", "client-ca", "mtls", "mutual-auth", "tls.options", "ssl-profile", "passthrough",
    ];
    has_any(key, OF_HOSTS)
}

/// Returns the consequence of a restriction and the remedy, for warnings and events.
pub fn refusal(key: &str) -> String {
    format!(
        "{}, which may restrict access: replace it with a filter ({FILTER}), use the class of a controller that enforces \
         it, or remove it to admit everyone",
        consequence(key)
    )
}

pub(crate) fn consequence(key: &str) -> String {
    let whose = if covers_hosts(key) { "hosts" } else { "paths" };
    format!("requests to the {whose} of the Ingress get status 403, because Sampan cannot enforce the annotation {key}")
}

/// Replaces the consequence in the message of a restriction: a canary closes no path.
pub fn for_canary(message: &str) -> String {
    let cause = message.split_once(", because ").map_or(message, |(_, cause)| cause);
    format!(
        "the canary gets no requests, because {}",
        cause.trim_end_matches(" to admit everyone")
    )
}

/// A path of a host. Of the Ingresses with the same route, the oldest is served.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    pub host: String,
    /// A prefix ends with a slash.
    path: String,
    is_exact: bool,
}

impl Route {
    /// Returns whether it matches all requests of another.
    pub fn covers(&self, other: &Route) -> bool {
        let is_below = !self.is_exact && format!("{}/", other.path).starts_with(&self.path);
        self == other || (self.host == other.host && is_below)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.host, self.path)
    }
}

/// Returns the routes in the spec of an Ingress.
pub fn routes(spec: &Value) -> BTreeSet<Route> {
    let mut routes = BTreeSet::new();
    for rule in IngressSpec::new(spec).rules() {
        for path in rule.http().paths() {
            let text = path.path();
            let is_exact = path.path_type() == Some("Exact");
            routes.insert(Route {
                host: rule.host().to_owned(),
                path: if is_exact {
                    text.to_owned()
                } else {
                    format!("{}/", text.trim_end_matches('/'))
                },
                is_exact,
            });
        }
    }
    routes
}

/// The fields of an IngressClass that decide about its Ingresses.
pub struct Class {
    name: String,
    is_ours: bool,
    is_default: bool,
    created_ms: u64,
}

impl Class {
    /// `annotation` looks up the annotations of the class.
    pub fn new<'a>(name: &str, spec: &Value, annotation: impl Fn(&str) -> Option<&'a str>, created_ms: u64) -> Self {
        Class {
            name: name.to_owned(),
            is_ours: IngressClassSpec::new(spec).controller() == CONTROLLER,
            is_default: annotation(DEFAULT_CLASS) == Some("true"),
            created_ms,
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether the class has Sampan's controller.
    pub fn is_ours(&self) -> bool {
        self.is_ours
    }
}

/// Returns the class that an Ingress names in its spec, or else in the value of its annotation [`CLASS`].
pub fn class_name<'a>(spec: &'a serde_json::Value, annotated: Option<&'a str>) -> Option<&'a str> {
    let mut names = IngressSpec::new(spec).ingress_class_name().into_iter().chain(annotated);
    names.find(|name| !name.is_empty())
}

/// Returns whether Sampan serves the Ingresses of a class, or those without one. None: the class does not exist. `classes`
/// are ordered by name.
pub fn is_served(class: Option<&str>, classes: &[Class]) -> Option<bool> {
    let Some(name) = class.filter(|name| !name.is_empty()) else {
        // Of several default classes the newest counts, then the first by name.
        let defaults = classes.iter().rev().filter(|class| class.is_default);
        return Some(defaults.max_by_key(|class| class.created_ms).is_none_or(Class::is_ours));
    };
    let found = classes.iter().find(|class| class.name == name);
    found.map(Class::is_ours).or((name == OWN_CLASS).then_some(true))
}
