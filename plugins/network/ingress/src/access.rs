//! Converts the restrictions and limits of an Ingress to those of routes.
use crate::{parsed::Parsed, pools};
use network_annotations::{
    Meaning,
    ingress::{covers_hosts, meaning},
    nginx::{self, Verification},
};
use sampan_sdk::{
    ingress_02::{
        Access, Address, Authority, BackendTls, BasicAuth, ClientCertificate, ExternalAuth, Header, HostName, Limits,
        Pool, Range, Rate, ServerValidation, View,
    },
    network::Service,
};

/// The headers by which an authentication server knows the request: ingress-nginx's, and those that users add by snippets.
const AUTH_HEADERS: [(&str, &str); 8] = [
    ("x-original-url", "${scheme}://${http_host}${request_uri}"),
    ("x-original-uri", "${request_uri}"),
    ("x-original-method", "${request_method}"),
    ("x-scheme", "${scheme}"),
    ("x-real-ip", "${remote_addr}"),
    ("x-forwarded-host", "${http_host}"),
    ("x-forwarded-method", "${request_method}"),
    ("x-forwarded-uri", "${request_uri}"),
];

/// The extent of a restriction that cannot be enforced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Closure {
    Paths,
    Hosts,
}

impl Closure {
    fn of(key: &str) -> Self {
        if covers_hosts(key) {
            Closure::Hosts
        } else {
            Closure::Paths
        }
    }
}

/// Returns what a Service closes of the Ingresses that lead to it.
pub fn closure_by(service: &Service) -> Option<Closure> {
    let all = service.metadata.annotations.iter();
    let restrictions = all.filter(|(key, value)| meaning(key, value) == Meaning::Restriction);
    restrictions.map(|(key, _)| Closure::of(key)).max()
}

pub fn closure(ingress: &Parsed, view: &View) -> Option<Closure> {
    let own = ingress.settings.problems.iter().filter(|problem| problem.closes);
    let services = ingress
        .rules
        .iter()
        .filter_map(|rule| view.services.get(&rule.pool.service));
    let widest = own
        .map(|problem| Closure::of(&problem.key))
        .chain(services.filter_map(closure_by))
        .max()?;
    Some(if ingress.is_master { Closure::Hosts } else { widest })
}

/// Returns whether an Ingress has no restriction and no filter, and is not closed.
pub fn is_open(ingress: &Parsed, view: &View) -> bool {
    !ingress.is_restricted() && ingress.filter.is_none() && closure(ingress, view).is_none()
}

/// Returns whether an Ingress asks nothing of a client but its address.
pub fn is_anonymous(ingress: &Parsed, view: &View) -> bool {
    let access = &ingress.settings.access;
    let has_login = access.basic.is_some() || access.external.is_some() || access.clients.is_some();
    !has_login && ingress.filter.is_none() && closure(ingress, view).is_none()
}

fn converted(ranges: &[nginx::Range]) -> Vec<Range> {
    let range = |(address, prefix): &nginx::Range| Address::from(*address).within(*prefix);
    ranges.iter().filter_map(range).collect()
}

/// Returns only the checks of the client's address.
pub fn ranges(ingress: &Parsed) -> Access {
    Access {
        allowed: ingress.settings.access.allowed.as_deref().map(converted),
        denied: converted(&ingress.settings.access.denied),
        ..Access::default()
    }
}

/// Returns the checks for one host, and the pool of the authentication server. `affecting` are Ingresses of that host.
pub fn of(ingress: &Parsed, host: &HostName, affecting: &[&Parsed], has_tls: bool) -> (Access, Option<Pool>) {
    let own = &ingress.settings.access;
    let (external, pool) = own.external.as_ref().map(|auth| external(ingress, auth, host)).unzip();
    let others = affecting
        .iter()
        .copied()
        .filter(|other| other.settings.canary.is_none());
    let client_certificate = [ingress].into_iter().chain(others).find_map(client_certificate);
    let access = Access {
        https_only: ingress.https_only
            || (!ingress.settings.options.allows_http && has_tls)
            || own.passthrough
            || client_certificate.as_ref().is_some_and(|one| one.required),
        client_certificate,
        basic: own.basic.as_ref().map(|basic| BasicAuth {
            realm: basic.realm.clone(),
            secret: ingress.secret(&basic.secret),
            key_per_user: basic.key_per_user,
        }),
        external,
        satisfy_any: own.satisfy_any,
        filter: ingress.filter.clone(),
        ..ranges(ingress)
    };
    (access, pool)
}

fn client_certificate(ingress: &Parsed) -> Option<ClientCertificate> {
    let clients = ingress.settings.access.clients.as_ref()?;
    Some(ClientCertificate {
        authority: Authority::Secret(ingress.secret(&clients.secret)),
        required: clients.verification == Verification::Required,
        subject: clients.subject.clone(),
        pass: clients.pass,
        error_page: clients.error_page.clone(),
    })
}

fn external(ingress: &Parsed, auth: &nginx::ExternalAuth, host: &HostName) -> (ExternalAuth, Pool) {
    let url = &auth.url;
    let server = match (&url.host, host) {
        (Some(name), _) | (None, HostName::Exact(name)) => name,
        // The default backend for all hosts has no server to ask, and so admits nobody.
        (None, _) => "",
    };
    let (scheme, usual) = if url.is_https { ("https", 443) } else { ("http", 80) };
    let port = url.port.unwrap_or(usual);

    let secret = auth.ca_secret.as_deref().map(|name| ingress.secret(name));
    // Ingresses share the pool of a server only if they trust the same authorities.
    let trusted = secret.iter().map(|one| format!("+ca={}/{}", one.namespace, one.name));
    let name = format!("{scheme}://{server}:{port}{}", String::from_iter(trusted));
    let mut pool = pools::external(&name, server, port);
    pool.tls = url.is_https.then(|| BackendTls {
        server_name: pool.dns.as_ref().map(|dns| dns.name.clone()),
        validation: Some(ServerValidation {
            authorities: vec![secret.map_or(Authority::System, Authority::Secret)],
            names: Vec::new(),
        }),
        client_certificate: None,
    });

    let redirect = (
        "x-auth-request-redirect",
        auth.request_redirect.as_deref().unwrap_or("${request_uri}"),
    );
    let headers = AUTH_HEADERS.into_iter().chain([redirect]);
    let external = ExternalAuth {
        pool: pool.name.clone(),
        host: server.to_owned(),
        path: url.path.clone(),
        method: auth.method.clone(),
        request_headers: headers
            .map(|(name, value)| Header {
                name: name.to_owned(),
                value: value.to_owned(),
            })
            .collect(),
        copied_headers: auth.copied_headers.clone(),
        sign_in: auth.sign_in.clone(),
        always_set_cookie: auth.always_set_cookie,
    };
    (external, pool)
}

pub fn limits(limits: &nginx::Limits) -> Limits {
    let rates = [(limits.per_second, 1), (limits.per_minute, 60)].map(|(requests, seconds)| {
        requests.map(|requests| Rate {
            requests,
            seconds,
            burst: requests.saturating_mul(limits.burst_multiplier),
        })
    });
    Limits {
        body_bytes: limits.body_bytes,
        rates: rates.into_iter().flatten().collect(),
        connections: limits.connections,
        exempt: converted(&limits.exempt),
    }
}
