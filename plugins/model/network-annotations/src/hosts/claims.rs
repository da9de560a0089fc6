//! The hosts that one Ingress asks for, and those with whom it shares them.
use super::{HELD_SINCE, RELEASE_HOSTS, SHARE_HOSTS};
use crate::{ingress::literal_prefix, list};
use object_views::{HTTPIngressPath, Ingress, IngressSpec, IngressTLS, List, ObjectMeta};
use serde_json::Value;
use std::collections::BTreeMap;

/// The beginning of the paths at which an ACME client answers HTTP-01 challenges.
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

/// The beginning of the name of an item of a record. No Ingress has such a name.
const RECORD: &str = "record/";

/// Names an Ingress, or a host in the record of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub namespace: String,
    pub name: String,
}

impl Id {
    pub fn new(namespace: &str, name: &str) -> Self {
        Id {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    pub(super) fn of_record(namespace: &str, host: &str) -> Self {
        Id::new(namespace, &format!("{RECORD}{host}"))
    }

    /// Returns the host if it names an item of a record, and no Ingress.
    pub fn recorded_host(&self) -> Option<&str> {
        self.name.strip_prefix(RECORD)
    }
}

/// What an Ingress does with a host; the greatest use counts. Each needs the owner's consent, and only rules make an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// It redirects from this name to one of its hosts.
    Redirect,
    Certificate,
    /// It has only paths for challenges.
    Challenges,
    Rules,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Claims {
    pub id: Id,
    /// The digits of the time, which sort as it does.
    pub created: u64,
    /// The items of [`HELD_SINCE`].
    pub held_since: BTreeMap<String, u64>,
    /// The items of [`SHARE_HOSTS`].
    pub shared_with: Vec<String>,
    /// A wildcard begins with `*.`.
    pub hosts: BTreeMap<String, Use>,
}

object_views::declare! {
    /// A Certificate of cert-manager.
    Certificate {
        metadata: ObjectMeta<'a>;
        spec: CertificateSpec<'a>;
    }

    CertificateSpec {
        common_name: &'a str = "commonName";
        dns_names: List<'a, &'a str> = "dnsNames";
    }
}

impl Claims {
    /// `created` is a `creationTimestamp`, and `shared_with` the value of [`SHARE_HOSTS`].
    pub fn new(id: Id, created: &str, shared_with: Option<&str>) -> Self {
        let digits = String::from_iter(created.chars().filter(char::is_ascii_digit));
        Claims {
            id,
            created: digits.parse().unwrap_or(0),
            held_since: BTreeMap::new(),
            shared_with: list(shared_with.unwrap_or_default()).map(str::to_owned).collect(),
            hosts: BTreeMap::new(),
        }
    }

    /// Adds the value of [`HELD_SINCE`].
    #[must_use]
    pub fn held(mut self, annotation: Option<&str>) -> Self {
        let items = list(annotation.unwrap_or_default()).filter_map(|item| item.split_once('='));
        let times = items.filter_map(|(host, time)| Some((host.to_owned(), time.parse().ok()?)));
        self.held_since = times.collect();
        self
    }

    /// Returns the value of [`HELD_SINCE`]; `None` if it needs none.
    pub fn held_annotation(&self) -> Option<String> {
        let items = Vec::from_iter(self.held_since.iter().map(|(host, time)| format!("{host}={time}")));
        (!items.is_empty()).then(|| items.join(","))
    }

    /// Returns the time by which it competes for a host.
    pub(super) fn since(&self, host: &str) -> u64 {
        self.held_since.get(host).copied().unwrap_or(self.created)
    }

    /// Reads an Ingress in JSON.
    pub fn of(ingress: &Value) -> Self {
        let ingress = Ingress::new(ingress);
        Self::of_metadata(ingress.metadata()).with_spec(ingress.spec().json())
    }

    /// Reads a Certificate of cert-manager, whose solver has an Ingress only during a challenge.
    pub fn of_certificate(certificate: &Value) -> Self {
        let certificate = Certificate::new(certificate);
        let mut claims = Self::of_metadata(certificate.metadata());
        // No Ingress has such a name.
        claims.id.name.insert_str(0, "certificate/");

        let spec = certificate.spec();
        let names = spec.dns_names().iter().chain([spec.common_name()]);
        // A wildcard is proved by DNS.
        for host in names.filter(|host| !host.starts_with('*')) {
            claims.add(host, Use::Challenges);
        }
        claims
    }

    fn of_metadata(metadata: ObjectMeta<'_>) -> Self {
        let id = Id::new(metadata.namespace(), metadata.name());
        let created = metadata.creation_timestamp().unwrap_or_default();
        let annotations = metadata.annotations();
        Claims::new(id, created, annotations.get(SHARE_HOSTS)).held(annotations.get(HELD_SINCE))
    }

    /// Adds the hosts of a spec in JSON.
    #[must_use]
    pub fn with_spec(mut self, spec: &Value) -> Self {
        let spec = IngressSpec::new(spec);
        for rule in spec.rules() {
            let paths = rule.http().paths().iter().map(HTTPIngressPath::path);
            self.add_rule(rule.host(), paths, spec.default_backend().json().is_object());
        }
        for host in spec.tls().iter().flat_map(IngressTLS::hosts) {
            self.add(host, Use::Certificate);
        }
        self
    }

    pub fn add_rule<'a>(&mut self, host: &str, paths: impl Iterator<Item = &'a str>, has_default_backend: bool) {
        let is_for_challenges = |path| format!("{}/", literal_prefix(path)).starts_with(CHALLENGE_PATH);
        let mut paths = paths.peekable();
        let is_solver = !has_default_backend && paths.peek().is_some() && paths.all(is_for_challenges);
        self.add(host, if is_solver { Use::Challenges } else { Use::Rules });
    }

    pub fn add(&mut self, host: &str, usage: Use) {
        if !host.is_empty() {
            let known = self.hosts.entry(host.to_owned()).or_insert(usage);
            *known = usage.max(*known);
        }
    }

    /// Returns whether it shares a host with a namespace. `owned` is that host or its wildcard.
    pub(super) fn shares(&self, namespace: &str, host: &str, owned: &str) -> bool {
        self.shared_with.iter().any(|item| {
            let (guest, limit) = item.split_once('/').unwrap_or((item, host));
            [namespace, "*"].contains(&guest) && [host, owned].contains(&limit)
        })
    }

    /// Returns the cause and the remedy, if this Ingress keeps a namespace from a host.
    pub(super) fn refusal_of(&self, guest: &str, host: &str) -> String {
        let Id { namespace, name } = &self.id;
        if let Some(owned) = self.id.recorded_host() {
            return format!(
                "the host {host} belongs to the namespace {namespace}, which has had an Ingress for it. An administrator frees it \
                 with `sampan annotate namespace {namespace} '{RELEASE_HOSTS}={owned}'`"
            );
        }
        format!(
            "the host {host} belongs to the namespace {namespace}, which can share it: add {guest}/{host} to the annotation \
             {SHARE_HOSTS} of its Ingress {name}"
        )
    }
}
