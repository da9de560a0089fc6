//! Computes how TLS connections to a host are handled. Of several Ingresses the oldest decides.
use crate::{access, parsed::Parsed, routes, served::Served};
use network_annotations::nginx::{Upstream, Verification};
use sampan_sdk::ingress_02::{
    Action, Authority, ClientValidation, ClientValidationMode, Entry, Forward, HostKey, HostName, Path, Reference,
    Route, Termination, TlsMode, View, VirtualHost,
};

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
    let mut secret = certificate(host, served);
    if clients.is_some() {
        // The entry hides those of wider hosts.
        secret = secret.or_else(|| wider(host).find_map(|host| certificate(&host, served)));
    } else if let Some([route, pool]) = affecting().find_map(|ingress| passthrough(host, ingress, view)) {
        return vec![entry(TlsMode::Passthrough), route, pool];
    } else if secret.is_none() {
        return Vec::new();
    }
    let certificates = Vec::from_iter(secret);
    vec![entry(TlsMode::Https(Termination { certificates, clients }))]
}

fn wider(host: &HostName) -> impl Iterator<Item = HostName> {
    let parent = match host {
        HostName::Exact(name) => name.split_once('.').map(|(_, parent)| parent.to_owned()),
        _ => None,
    };
    parent.map(HostName::Wildcard).into_iter().chain([HostName::Any])
}

fn certificate(host: &HostName, served: &Served) -> Option<Reference> {
    let ingress = served.by_certificate.of(host).next()?;
    let (_, secret) = ingress.certificates.iter().find(|(own, _)| own == host)?;
    Some(ingress.secret(secret))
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
