//! Computes how TLS connections to a host are handled. Of several Ingresses the oldest decides, unless its certificate is unusable.
use crate::{access, parsed::Parsed, routes, served::Served};
use network_annotations::nginx::{Upstream, Verification};
use sampan_sdk::ingress_02::{
    Action, Authority, ClientValidation, ClientValidationMode, Entry, Forward, HostKey, HostName, Path, Reference,
    Route, Termination, TlsMode, View, VirtualHost,
};

/// Limit of the certificates of a host. Each handshake compares them all.
const MAX_SECRETS: usize = 4;

pub fn of(host: &HostName, served: &Served, view: &View) -> Vec<Entry> {
    let entry = |tls| {
        Entry::Host(VirtualHost {
            key: HostKey {
                listener: String::new(),
                name: host.clone(),
            },
            group: String::new(),
            tls: Some(tls),
        })
    };
    let affecting = || {
        served
            .affecting
            .of(host)
            .filter(|ingress| ingress.settings.canary.is_none())
    };
    let clients = affecting().find_map(client_validation);
    let mut certificates = secrets(host, served);
    if clients.is_some() {
        // The entry hides those of wider hosts.
        let mut all = std::iter::once(certificates).chain(wider(host).map(|host| secrets(&host, served)));
        certificates = all.find(|secrets| !secrets.is_empty()).unwrap_or_default();
    } else if let Some([route, pool]) = affecting().find_map(|ingress| passthrough(host, ingress, view)) {
        return vec![entry(TlsMode::Passthrough), route, pool];
    } else if certificates.is_empty() {
        return Vec::new();
    }
    vec![entry(TlsMode::Https(Termination { certificates, clients }))]
}

fn wider(host: &HostName) -> impl Iterator<Item = HostName> {
    let parent = match host {
        HostName::Exact(name) => name.split_once('.').map(|(_, parent)| parent.to_owned()),
        _ => None,
    };
    parent.map(HostName::Wildcard).into_iter().chain([HostName::Any])
}

/// Returns the Secrets for a host, the oldest Ingress's first. The proxy takes the first that is usable and names the host.
fn secrets(host: &HostName, served: &Served) -> Vec<Reference> {
    let mut secrets = Vec::new();
    for ingress in served.by_certificate.of(host) {
        let own = ingress.certificates.iter().find(|(own, _)| own == host);
        let secret = own
            .map(|(_, name)| ingress.secret(name))
            .filter(|secret| !secrets.contains(secret));
        secrets.extend(secret);
        if secrets.len() == MAX_SECRETS {
            break;
        }
    }
    secrets
}

/// The routes refuse a client without a certificate, since they can tell it why.
fn client_validation(ingress: &Parsed) -> Option<ClientValidation> {
    let clients = ingress.settings.access.clients.as_ref()?;
    Some(ClientValidation {
        authorities: vec![Authority::Secret(ingress.secret(&clients.secret))],
        mode: match clients.verification {
            Verification::Optional => ClientValidationMode::Optional,
            Verification::Required | Verification::Unverified => ClientValidationMode::Unverified,
        },
    })
}

/// Returns the route of connections to the backend of the shortest path, and its pool.
fn passthrough(host: &HostName, ingress: &Parsed, view: &View) -> Option<[Entry; 2]> {
    if !ingress.settings.access.passthrough || access::closure(ingress, view).is_some() {
        return None;
    }
    let rules = ingress.rules.iter().filter(|rule| rule.host == *host);
    let rule = rules.min_by_key(|rule| (rule.text.is_empty(), rule.text.len()))?;
    let pool = rule.pool.with(Upstream::default()).pool(view);
    // The route is the first of its host, and matches no request.
    let route = Route {
        path: Path::Regex(String::new()),
        access: access::ranges(ingress),
        ..routes::blank(ingress, host, "passthrough", Action::Forward(Forward::to(&pool.name)))
    };
    Some([Entry::Route(route), Entry::Pool(pool)])
}
