//! An Ingress with its annotations read and its paths converted.
use crate::pools::PoolKey;
use network_annotations::{
    hosts::{CHALLENGE_PATH, Claims, HELD_SINCE, Id, SHARE_HOSTS, Use},
    ingress::{
        FILTER, MAX_PATH_BYTES, MERGEABLE, has_operators, is_host_name, is_rewrite, literal_prefix, needs_https,
    },
    nginx::{Access, Rules, Settings, Upstream, path_regex},
};
use sampan_sdk::{
    ingress_02::{HostName, NamespacedName, Path, Reference},
    network::{Ingress, IngressBackend, IngressPath},
    pod_model::well_known::{INGRESS_TIMEOUT as TIMEOUT, REWRITE, SSL_REDIRECT},
};
use std::collections::BTreeSet;

/// The beginning of the name of the Service with which cert-manager answers an HTTP-01 challenge.
const CHALLENGE_SERVICE: &str = "cm-acme-http-solver-";

pub struct Parsed {
    pub name: NamespacedName,
    /// The digits of the time, which sort as it does.
    pub created: u64,
    pub settings: Settings,
    pub filter: Option<String>,
    pub https_only: bool,
    pub prefix_rewrite: Option<String>,
    /// Its annotations apply to all Ingresses of its hosts.
    pub is_master: bool,
    /// The hosts that it has rules for.
    pub hosts: BTreeSet<HostName>,
    /// The hosts of `spec.tls`, also those without a Secret. An entry without hosts stands for any.
    pub tls_hosts: BTreeSet<HostName>,
    /// Hosts with the names of their Secrets.
    pub certificates: Vec<(HostName, String)>,
    /// The hosts of its rules that no entry of `spec.tls` names exactly, if it has Secrets. One of these may be valid for them.
    pub unlisted_hosts: Vec<HostName>,
    /// The hosts that it names, and that belong to another namespace.
    pub refused: BTreeSet<HostName>,
    pub rules: Vec<Rule>,
}

/// A path of a host, or its default backend.
pub struct Rule {
    pub host: HostName,
    /// The path as it is written.
    pub text: String,
    /// The length of its literal prefix, without trailing slashes.
    pub literal_bytes: usize,
    pub path: Path,
    pub kind: Kind,
    pub pool: PoolKey,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Plain,
    /// Other controllers also match `/admin.php` with `/admin`.
    ImplementationSpecific,
    /// It is written as a pattern, and compared as text.
    Pattern,
    Challenge,
    Default,
}

impl Rule {
    /// Returns whether it is only for the HTTP-01 challenges of an ACME client, which need not be cert-manager.
    pub fn is_for_challenges(&self) -> bool {
        format!("{}/", literal_prefix(&self.text)).starts_with(CHALLENGE_PATH)
    }
}

impl Parsed {
    pub fn new(name: &NamespacedName, ingress: &Ingress) -> Self {
        let spec = &ingress.spec;
        let annotations = &ingress.metadata.annotations;
        let all = || annotations.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let paths = spec.rules.iter().flat_map(|rule| &rule.http.paths);
        let rules = Rules {
            namespace: &name.namespace,
            hosts: spec.rules.iter().map(|rule| rule.host.as_str()).collect(),
            paths: paths.count(),
        };

        let mut settings = Settings::read(all(), &rules);
        let timeout = annotations.get(TIMEOUT).and_then(|text| text.parse().ok());
        settings.timeout_seconds = timeout.or(settings.timeout_seconds);

        // An invalid name must not disable the filter. No filter has this name, so requests are answered with 503.
        let slot = |text: &String| {
            if is_host_name(text) {
                text.clone()
            } else {
                "no-name".to_owned()
            }
        };
        let digits = ingress.metadata.creation_timestamp.chars().filter(char::is_ascii_digit);
        let mut parsed = Parsed {
            name: name.clone(),
            created: String::from_iter(digits).parse().unwrap_or(0),
            settings,
            filter: annotations.get(FILTER).map(slot),
            https_only: match annotations.get(SSL_REDIRECT) {
                Some(value) => value == "true",
                None => all().any(|(key, value)| needs_https(key, value)),
            },
            prefix_rewrite: annotations.get(REWRITE).filter(|text| is_rewrite(text)).cloned(),
            is_master: annotations.get(MERGEABLE).is_some_and(|role| role == "master"),
            hosts: rules.hosts.iter().copied().filter_map(host_name).collect(),
            tls_hosts: tls_hosts(ingress),
            certificates: ingress
                .tls()
                .filter_map(|(host, secret)| Some((host_name(host)?, secret.to_owned())))
                .collect(),
            unlisted_hosts: Vec::new(),
            refused: BTreeSet::new(),
            rules: Vec::new(),
        };

        let unlisted = parsed.hosts.iter().filter(|host| parsed.is_unlisted(host));
        parsed.unlisted_hosts = unlisted.cloned().collect();
        if spec.rules.is_empty() && spec.default_backend.is_some() {
            parsed.hosts.insert(HostName::Any);
        }
        parsed.rules = parsed.rules_of(ingress);
        parsed
    }

    /// Returns the hosts that it asks for.
    pub fn claims(&self, ingress: &Ingress) -> Claims {
        let metadata = &ingress.metadata;
        let spec = &ingress.spec;
        let shared_with = metadata.annotations.get(SHARE_HOSTS).map(String::as_str);
        let id = Id::new(&self.name.namespace, &self.name.name);
        let held_since = metadata.annotations.get(HELD_SINCE).map(String::as_str);
        let mut claims = Claims::new(id, &metadata.creation_timestamp, shared_with).held(held_since);

        for rule in &spec.rules {
            let paths = rule.http.paths.iter().map(|path| path.path.as_str());
            claims.add_rule(&rule.host, paths, spec.default_backend.is_some());
        }
        for host in spec.tls.iter().flat_map(|tls| &tls.hosts) {
            claims.add(host, Use::Certificate);
        }
        for host in self.hosts.iter().filter_map(|host| self.redirected_to(host)) {
            claims.add(&text_of(&host), Use::Redirect);
        }
        claims
    }

    /// Removes all that it says about some hosts.
    pub fn without(mut self, refused: BTreeSet<HostName>) -> Self {
        self.hosts.retain(|host| !refused.contains(host));
        self.unlisted_hosts.retain(|host| !refused.contains(host));
        self.rules.retain(|rule| !refused.contains(&rule.host));
        Parsed { refused, ..self }
    }

    /// Returns the name with `www.` added or removed, if it is redirected to this host.
    pub fn redirected_to(&self, host: &HostName) -> Option<HostName> {
        let (true, HostName::Exact(name)) = (self.settings.redirects_www, host) else {
            return None;
        };
        let other = host_name(name.strip_prefix("www.").unwrap_or(&format!("www.{name}")));
        other.filter(|other| !self.hosts.contains(other) && !self.refused.contains(other))
    }

    fn is_unlisted(&self, host: &HostName) -> bool {
        let mut listed = self.certificates.iter().map(|(listed, _)| listed);
        *host != HostName::Any && !self.certificates.is_empty() && !listed.any(|one| one == host)
    }

    fn rules_of(&self, ingress: &Ingress) -> Vec<Rule> {
        let mut rules = Vec::new();
        for rule in &ingress.spec.rules {
            let paths = rule.http.paths.iter();
            rules.extend(paths.filter_map(|path| self.rule(host_name(&rule.host)?, path)));
        }
        if let Some(backend) = &ingress.spec.default_backend {
            rules.extend(self.hosts.iter().map(|host| Rule {
                host: host.clone(),
                text: String::new(),
                literal_bytes: 0,
                path: all_paths(),
                kind: Kind::Default,
                pool: self.pool(backend),
            }));
        }
        rules
    }

    fn pool(&self, backend: &IngressBackend) -> PoolKey {
        PoolKey::new(&self.name.namespace, backend, &self.settings.upstream)
    }

    /// Converts a path; `None` if it is invalid. A trailing slash of a prefix has no meaning.
    fn rule(&self, host: HostName, written: &IngressPath) -> Option<Rule> {
        let text = if written.path.is_empty() { "/" } else { &written.path };
        let prefix = || match text.trim_end_matches('/') {
            "" => all_paths(),
            elements => Path::Prefix(elements.to_owned()),
        };
        let (mut path, mut kind) = match written.path_type.as_str() {
            _ if !text.starts_with('/') || text.len() > MAX_PATH_BYTES => return None,
            "Exact" => (Path::Exact(text.to_owned()), Kind::Plain),
            "Prefix" => (prefix(), Kind::Plain),
            "ImplementationSpecific" => (prefix(), Kind::ImplementationSpecific),
            _ => return None,
        };

        let mut pool = self.pool(&written.backend);
        let stays_literal =
            literal_prefix(text) == text && (written.path_type == "Exact" || self.prefix_rewrite.is_some());
        if text.starts_with(CHALLENGE_PATH) && pool.service.name.starts_with(CHALLENGE_SERVICE) {
            (path, kind, pool.upstream) = (Path::Exact(text.to_owned()), Kind::Challenge, Upstream::default());
        } else if self.settings.uses_regex && !stays_literal {
            (path, kind) = path_regex(text).map_or((path, Kind::Pattern), |regex| (Path::Regex(regex), Kind::Plain));
        } else if has_operators(&written.path_type, text) {
            kind = Kind::Pattern;
        }

        Some(Rule {
            host,
            text: text.to_owned(),
            literal_bytes: literal_prefix(text).trim_end_matches('/').len(),
            path,
            kind,
            pool,
        })
    }

    /// Returns whether ingress-nginx's annotations keep some clients out.
    pub fn is_restricted(&self) -> bool {
        self.settings.access != Access::default()
    }

    /// Returns the beginnings of paths that its filter and its redirect to HTTPS are meant for, although other rules match them.
    pub fn covered_prefixes<'a>(&'a self, host: &HostName) -> Vec<&'a str> {
        if self.settings.canary.is_some() || (self.filter.is_none() && !self.https_only) {
            return Vec::new();
        }
        let patterns = self
            .rules
            .iter()
            .filter(|rule| rule.kind == Kind::Pattern && rule.host == *host);
        let prefixes = patterns.map(|rule| literal_prefix(&rule.text));
        prefixes.chain(self.is_master.then_some("")).collect()
    }

    /// Returns whether it changes the routes of other Ingresses, or the TLS of the host.
    pub fn affects(&self, host: &HostName) -> bool {
        let Settings { access, canary, .. } = &self.settings;
        canary.is_some() || access.clients.is_some() || access.passthrough || !self.covered_prefixes(host).is_empty()
    }

    pub fn secret(&self, name: &str) -> Reference {
        Reference {
            namespace: self.name.namespace.clone(),
            name: name.to_owned(),
        }
    }
}

fn tls_hosts(ingress: &Ingress) -> BTreeSet<HostName> {
    let named = ingress.spec.tls.iter().flat_map(|tls| &tls.hosts).map(String::as_str);
    // Charts write an empty entry for "no TLS".
    let all = named
        .filter(|host| !host.is_empty())
        .chain(ingress.tls().map(|(host, _)| host));
    all.filter_map(host_name).collect()
}

/// Parses the host of an Ingress; `None` if it is invalid.
pub fn host_name(text: &str) -> Option<HostName> {
    let name = |name: &str| is_host_name(name).then(|| name.to_owned());
    match text.strip_prefix("*.") {
        _ if text.is_empty() => Some(HostName::Any),
        Some(domain) => name(domain).map(HostName::Wildcard),
        None => name(text).map(HostName::Exact),
    }
}

/// The inverse of [`host_name`].
pub fn text_of(host: &HostName) -> String {
    match host {
        HostName::Exact(name) => name.clone(),
        HostName::Wildcard(domain) | HostName::Suffix(domain) => format!("*.{domain}"),
        HostName::Any => String::new(),
    }
}

/// Returns the wildcard that covers an exact name.
pub fn wildcard_of(host: &HostName) -> Option<HostName> {
    let HostName::Exact(name) = host else { return None };
    Some(HostName::Wildcard(name.split_once('.')?.1.to_owned()))
}

pub fn all_paths() -> Path {
    Path::Prefix("/".to_owned())
}
