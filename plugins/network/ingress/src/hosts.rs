//! Computes how TLS connections to a host are handled. Of several Ingresses the oldest decides, unless its certificate is unusable.
use crate::{
    access,
    parsed::{Parsed, wildcard_of},
    routes,
    served::Served,
};
use network_annotations::nginx::{Upstream, Verification};
use sampan_sdk::ingress_02::{
    Action, Authority, ClientValidation, ClientValidationMode, Entry, Forward, HostKey, HostName, Path, Reference,
    Route, Termination, TlsMode, View, VirtualHost,
};

/// Limit of the certificates of a host. Each handshake compares them all.
const MAX_SECRETS: usize = 4;

/// Limit of the Secrets that a host tries because their Ingress has a rule for it.
const MAX_UNLISTED_SECRETS: usize = 8;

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
    let clients = clients_of(host, served);
    let mut certificates = secrets(host, served);
    let is_listed = !certificates.is_empty();
    if !is_listed {
        certificates = of_unlisted(host, served);
    }
    if clients.is_some() {
        // The entry hides those of wider hosts.
        let mut all = std::iter::once(certificates).chain(wider(host).map(|host| secrets(&host, served)));
        certificates = all.find(|secrets| !secrets.is_empty()).unwrap_or_default();
    } else if let Some([route, pool]) = affecting(host, served).find_map(|ingress| passthrough(host, ingress, view)) {
        return vec![entry(TlsMode::Passthrough), route, pool];
    } else if certificates.is_empty() {
        return Vec::new();
    }
    // A host without settings of its own validates clients as the next wider host with an entry does.
    let of_wider = || {
        let mut all = wider(host).map(|host| (clients_of(&host, served), secrets(&host, served)));
        let (clients, _) = all.find(|(clients, secrets)| clients.is_some() || !secrets.is_empty())?;
        clients
    };
    let clients = if is_listed { clients } else { clients.or_else(of_wider) };
    vec![entry(TlsMode::Https(Termination { certificates, clients }))]
}

fn affecting<'a>(host: &HostName, served: &'a Served) -> impl Iterator<Item = &'a Parsed> + use<'a> {
    let all = served.affecting.of(host);
    all.filter(|ingress| ingress.settings.canary.is_none())
}

fn clients_of(host: &HostName, served: &Served) -> Option<ClientValidation> {
    affecting(host, served).find_map(client_validation)
}

fn wider(host: &HostName) -> impl Iterator<Item = HostName> {
    wildcard_of(host).into_iter().chain([HostName::Any])
}

/// Returns the Secrets for a host that only the rules of Ingresses name: those of their namespaces for its wildcard, those of
/// these Ingresses, and then those of all for the wildcard and for any host. The plugin cannot read certificates, so it leaves the choice to the proxy.
fn of_unlisted(host: &HostName, served: &Served) -> Vec<Reference> {
    let wildcard = wildcard_of(host);
    let own = served.by_unlisted_host.of(host).flat_map(|ingress| {
        let mut entries = ingress.certificates.iter();
        if let Some((_, name)) = entries.find(|(listed, _)| Some(listed) == wildcard.as_ref()) {
            return vec![ingress.secret(name)];
        }
        let (general, specific): (Vec<_>, Vec<_>) = ingress
            .certificates
            .iter()
            .partition(|(host, _)| *host == HostName::Any);
        general
            .into_iter()
            .chain(specific)
            .map(|(_, name)| ingress.secret(name))
            .collect()
    });
    let own = distinct(own, MAX_UNLISTED_SECRETS);

    let of_wildcard = wildcard.map(|wildcard| secrets(&wildcard, served)).unwrap_or_default();
    let is_near = |secret: &Reference| own.iter().any(|one| one.namespace == secret.namespace);
    let (near, far): (Vec<_>, Vec<_>) = of_wildcard.into_iter().partition(is_near);
    // The entry of the wildcard does as well.
    if own.is_empty() || (far.is_empty() && own.iter().all(|one| near.contains(one))) {
        return Vec::new();
    }

    let all = [near, own, far, secrets(&HostName::Any, served)];
    distinct(all.into_iter().flatten(), usize::MAX)
}

/// Returns the Secrets for a host, the oldest Ingress's first. The proxy takes the first that is usable and names the host.
fn secrets(host: &HostName, served: &Served) -> Vec<Reference> {
    let all = served.by_certificate.of(host).filter_map(|ingress| {
        let (_, name) = ingress.certificates.iter().find(|(own, _)| own == host)?;
        Some(ingress.secret(name))
    });
    distinct(all, MAX_SECRETS)
}

fn distinct(all: impl Iterator<Item = Reference>, max: usize) -> Vec<Reference> {
    let mut secrets = Vec::new();
    for secret in all {
        if !secrets.contains(&secret) {
            secrets.push(secret);
        }
        if secrets.len() == max {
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
