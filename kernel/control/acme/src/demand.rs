//! Decides which Secrets get a certificate, and for which hosts.
//!
//! Keeps the invariants A2 and A3 of `docs/internals/acme.md`.
use crate::{
    record::{Content, History, Hosts, Record},
    references::{Reference, References},
};
use network_annotations::{hosts, ingress::is_host_name};
use sampan_api::{Key, Selection, definition, views};
use sampan_state::Snapshot;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

pub const CERT_MANAGER_CERTIFICATES: &str = "certificates.cert-manager.io";

/// The most names in a certificate of Let's Encrypt.
const MAX_HOSTS: usize = 100;

views::declare! {
    /// The spec of a Certificate of cert-manager.
    CertificateSpec {
        secret_name: &'a str = "secretName";
    }
}

/// What all objects together ask of one Secret.
#[derive(Clone, Debug, Default)]
pub struct Demand {
    pub hosts: Hosts,
    pub referrers: BTreeSet<Key>,
    /// The objects that name each host.
    pub referrers_of: BTreeMap<String, BTreeSet<Key>>,
    /// The Gateways whose listeners answer its challenges.
    pub gateways: BTreeSet<String>,
    /// For each object, why one of its hosts is left out.
    pub refusals: BTreeMap<Key, String>,
}

#[derive(Default)]
pub struct Demands {
    /// By the key of a Secret that is missing, or that the servers have written.
    pub wanted: BTreeMap<Key, Demand>,
    /// Also the Secrets of others.
    pub named: BTreeSet<Key>,
    /// The Secrets that are left to another issuer.
    pub left: BTreeSet<Key>,
}

impl Demands {
    pub fn of(state: &Snapshot) -> Self {
        let claims = sampan_kinds::all_claims(state);
        let references = References::of(state, &claims.iter().map(|one| one.id.clone()).collect());
        let owners = Owners {
            of_ingresses: hosts::Hosts::from_iter(claims),
            listeners: &references.listeners,
            state,
        };

        let named = BTreeSet::from_iter(references.all.iter().map(|one| one.secret.clone()));
        let left = left_to_others(&references.all, state);
        let is_wanted =
            |secret: &&Key| !left.contains(*secret) && Record::of(secret, state).content(state) != Content::Foreign;
        let wanted = named.iter().filter(is_wanted);
        let mut wanted = BTreeMap::from_iter(wanted.map(|secret| (secret.clone(), Demand::default())));

        for reference in &references.all {
            if let Some(demand) = wanted.get_mut(&reference.secret) {
                demand.add(reference, &owners);
            }
        }
        Demands { wanted, named, left }
    }

    /// Returns whether a Secret may get a certificate for these hosts.
    pub fn allows(&self, secret: &Key, hosts: &Hosts) -> bool {
        self.wanted.get(secret).is_some_and(|one| hosts.is_subset(&one.hosts))
    }
}

impl Demand {
    fn add(&mut self, reference: &Reference, owners: &Owners<'_>) {
        self.referrers.insert(reference.referrer.clone());
        self.gateways.extend(reference.gateway.clone());

        let secret = &reference.secret.name;
        let mut refusal = reference.hosts.is_empty().then(|| {
            format!("Secret \"{secret}\" gets no certificate for an entry or a listener without a host: name its host")
        });
        for host in &reference.hosts {
            let is_full = self.hosts.len() >= MAX_HOSTS && !self.hosts.contains(host);
            let why = unprovable(host)
                .or_else(|| owners.refusal(&reference.secret.namespace, host))
                .or_else(|| {
                    is_full.then(|| format!("a certificate has at most {MAX_HOSTS} hosts: name another Secret"))
                });
            match why {
                Some(why) => {
                    refusal = refusal.or(Some(format!(
                        "Secret \"{secret}\" gets no certificate for {host}: {why}"
                    )))
                }
                None => {
                    self.hosts.insert(host.clone());
                    let referrers = self.referrers_of.entry(host.clone()).or_default();
                    referrers.insert(reference.referrer.clone());
                }
            }
        }

        if let Some(refusal) = refusal {
            self.refusals.entry(reference.referrer.clone()).or_insert(refusal);
        }
    }
}

/// Returns why no HTTP-01 challenge proves a host.
fn unprovable(host: &str) -> Option<String> {
    if host.starts_with('*') {
        let why = "a wildcard is proved by DNS: install cert-manager with a DNS-01 solver, or list the names";
        return Some(why.to_owned());
    }
    let is_name = is_host_name(host) && host.parse::<IpAddr>().is_err();
    (!is_name).then(|| "it is no DNS name".to_owned())
}

/// Returns the Secrets that are cert-manager's, or for which an object declines a certificate.
fn left_to_others(references: &[Reference], state: &Snapshot) -> BTreeSet<Key> {
    let definition = Key::new(definition::RESOURCE, "", CERT_MANAGER_CERTIFICATES);
    let is_installed = state.get(&definition).is_some();
    let marked = references
        .iter()
        .filter(|one| one.declines || (is_installed && one.names_cert_manager));

    let certificates = Selection::of(CERT_MANAGER_CERTIFICATES);
    let of_certificates = state.list(&certificates).map(|(key, certificate)| {
        let spec = certificate.field_value("spec");
        Key::new("secrets", &key.namespace, CertificateSpec::new(&spec).secret_name())
    });
    marked.map(|one| one.secret.clone()).chain(of_certificates).collect()
}

struct Owners<'a> {
    of_ingresses: hosts::Hosts,
    listeners: &'a BTreeSet<(String, String)>,
    state: &'a Snapshot,
}

impl Owners<'_> {
    /// Returns why a namespace gets no certificate for a host.
    fn refusal(&self, namespace: &str, host: &str) -> Option<String> {
        let claimants = self.claimants(host);
        let Some(other) = claimants.iter().find(|one| **one != namespace) else {
            return claimants
                .is_empty()
                .then(|| "no rule has that host: add one to the Ingress".to_owned());
        };

        if !claimants.contains(namespace) {
            return Some(format!(
                "the host belongs to the namespace {other}, and only that gets a certificate for it"
            ));
        }
        // Gateways have no age by which they would compete, so a later claim neither gets a certificate nor stops a renewal.
        (!self.has_had_certificate(namespace, host)).then(|| {
            format!("the namespace {other} has that host too: remove its listener, or its Ingress and its record of the host")
        })
    }

    /// Returns the owner of a host among Ingresses, and the namespaces with a listener for it.
    fn claimants(&self, host: &str) -> BTreeSet<&str> {
        let owner = |host: &str| Some(self.of_ingresses.owner(host)?.id.namespace.as_str());
        let from_host = self.listeners.range((host.to_owned(), String::new())..);
        let listening = from_host.take_while(|(own, _)| own == host);

        let mut claimants = BTreeSet::from_iter(listening.map(|(_, namespace)| namespace.as_str()));
        claimants.extend(owner(host).or_else(|| owner(&hosts::wildcard_of(host)?)));
        // `from-to-www-redirect` serves this name without a rule.
        if claimants.is_empty() {
            claimants.extend(match host.strip_prefix("www.") {
                Some(bare) => owner(bare),
                None => owner(&format!("www.{host}")),
            });
        }
        claimants
    }

    fn has_had_certificate(&self, namespace: &str, host: &str) -> bool {
        let prefix = format!("{namespace}.");
        let all = Selection::of(sampan_api::acme::CERTIFICATES);
        let own = self.state.list(&all).filter(|(key, _)| key.name.starts_with(&prefix));
        let records = own.filter_map(|(_, object)| object.typed::<Record>().ok());
        let mut issued = records.flat_map(|record| History::of(&record.secret(), self.state).0);
        issued.any(|one| one.hosts.contains(host))
    }
}
