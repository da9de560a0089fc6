//! Decides which namespaces may receive the requests for a host.
//!
//! A host belongs to the namespace of its oldest Ingress, which may share it with others. A later Ingress of the owner
//! inherits that age. The owner of a wildcard decides about the names below it that no older Ingress has. Rules without a host belong to
//! nobody. The record in a Namespace stands in for its deleted Ingresses.
//!
//! Keeps the invariant I10 of `docs/internals/networking.md`.
//!
//! ```
//! use network_annotations::hosts::{Claims, Hosts};
//! use serde_json::json;
//!
//! let ingress = |namespace: &str, created: &str| Claims::of(&json!({
//!     "metadata": {"namespace": namespace, "name": "web", "creationTimestamp": created},
//!     "spec": {"rules": [{"host": "shop.example"}]},
//! }));
//! let hosts = Hosts::from_iter([ingress("shop", "2026-01-01T00:00:00Z"), ingress("blog", "2026-02-01T00:00:00Z")]);
//! assert!(hosts.refusal("shop", "shop.example").is_none());
//! assert_eq!(hosts.refusal("blog", "shop.example").unwrap().id.namespace, "shop");
//! ```
mod claims;
mod records;
mod sharing;
#[cfg(test)]
mod tests;

pub use claims::{CHALLENGE_PATH, Claims, Id, Use};
pub use records::released;
pub use sharing::annotations_that_keep_sharing;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// This annotation of an Ingress shares its hosts with other namespaces. Each item is a namespace or `*`, and may end in `/HOST`.
pub const SHARE_HOSTS: &str = "ingress.sampan.dev/share-hosts-with";

/// The annotation in which the servers record another age than its own, by which an Ingress competes for a host.
/// Each item is `HOST=YYYYMMDDhhmmss`.
pub const HELD_SINCE: &str = "ingress.sampan.dev/hosts-held-since";

/// The annotation of a Namespace in which the servers record its hosts. Each item is `HOST=YYYYMMDDhhmmss`, and after spaces the
/// items of [`SHARE_HOSTS`] that concern the host.
pub const OWNED_HOSTS: &str = "ingress.sampan.dev/owned-hosts";

/// The annotation with which a client removes hosts from the record of a Namespace. It is never stored.
pub const RELEASE_HOSTS: &str = "ingress.sampan.dev/release-hosts";

/// Times have whole seconds. Within one, a record goes first. Of Ingresses that are applied together, one that shares its hosts
/// is meant to own them.
type Rank = (u64, bool, bool, Id);

/// The name after the first label, and the whole name. So a wildcard sorts beside the names that it covers.
type HostKey = (String, String);

#[derive(Default)]
struct Host {
    /// The Ingresses with [`Use::Rules`], and the records.
    candidates: BTreeMap<Rank, Rc<Claims>>,
    /// The namespaces that have any use for the host.
    users: BTreeMap<String, User>,
}

#[derive(Default)]
struct User {
    ingresses: BTreeSet<String>,
    is_refused: bool,
}

/// The hosts of all Ingresses that Sampan serves, and of all records.
#[derive(Default)]
pub struct Hosts {
    ingresses: BTreeMap<Id, Rc<Claims>>,
    hosts: BTreeMap<HostKey, Host>,
}

fn key_of(host: &str) -> HostKey {
    let domain = host.split_once('.').map_or("", |(_, domain)| domain);
    (domain.to_owned(), host.to_owned())
}

/// Returns the wildcard that covers an exact name.
pub fn wildcard_of(host: &str) -> Option<String> {
    let (label, domain) = host.split_once('.')?;
    (label != "*").then(|| format!("*.{domain}"))
}

impl FromIterator<Claims> for Hosts {
    fn from_iter<T: IntoIterator<Item = Claims>>(all: T) -> Self {
        let mut hosts = Hosts::default();
        for claims in all {
            hosts.replace(&claims.id.clone(), Some(claims));
        }
        hosts
    }
}

impl Hosts {
    /// Sets or removes an Ingress. Returns the other Ingresses that gain or lose a host by that.
    pub fn set(&mut self, id: &Id, claims: Option<Claims>) -> BTreeSet<Id> {
        let mut changed = self.replace(id, claims);
        changed.retain(|other| other.recorded_host().is_none());
        changed
    }

    /// Sets the value of [`OWNED_HOSTS`] of a namespace. Returns the hosts whose items have changed, and the Ingresses that gain
    /// or lose a host by that.
    pub fn set_record(&mut self, namespace: &str, record: &str) -> (Vec<String>, BTreeSet<Id>) {
        let stored = self.ingresses.range(Id::of_record(namespace, "")..).map(|(id, _)| id);
        let stored = stored.take_while(|id| id.namespace == namespace && id.recorded_host().is_some());
        let mut items = BTreeMap::from_iter(stored.map(|id| (id.clone(), None)));
        items.extend(Claims::of_record(namespace, record).map(|claims| (claims.id.clone(), Some(claims))));
        items.retain(|id, claims| self.ingresses.get(id).map(Rc::as_ref) != claims.as_ref());

        let hosts = items.keys().filter_map(Id::recorded_host).map(str::to_owned).collect();
        let changed = items.into_iter().flat_map(|(id, claims)| self.set(&id, claims));
        (hosts, changed.collect())
    }

    /// Returns the value of [`OWNED_HOSTS`] for each namespace that owns a host.
    pub fn records(&self) -> BTreeMap<String, String> {
        let mut items = BTreeMap::<&str, Vec<_>>::new();
        for (_, host) in self.hosts.keys() {
            let Some(oldest) = self.oldest(host) else { continue };
            let deciding = || self.deciding(&oldest.id.namespace, host);
            let guests = BTreeSet::from_iter(deciding().flat_map(|one| one.guests_of(host)));
            items.entry(&oldest.id.namespace).or_default().push(records::Item {
                lacks_ingress: deciding().all(Claims::is_record),
                since: oldest.since(host),
                host,
                guests: Vec::from_iter(guests),
            });
        }
        let texts = items
            .into_iter()
            .map(|(namespace, items)| (namespace.to_owned(), records::text_of(items)));
        texts.collect()
    }

    /// As [`Hosts::set`], and also returns the items of records.
    fn replace(&mut self, id: &Id, claims: Option<Claims>) -> BTreeSet<Id> {
        if self.ingresses.get(id).map(Rc::as_ref) == claims.as_ref() {
            return BTreeSet::new();
        }

        let before = self.ingresses.remove(id);
        let after = claims.map(Rc::new);
        before.iter().for_each(|claims| self.remove(claims));
        after.iter().for_each(|claims| self.insert(claims));

        let mut changed = BTreeSet::new();
        for (host, usage) in before.iter().chain(&after).flat_map(|claims| &claims.hosts) {
            if *usage == Use::Rules {
                let covered = Vec::from_iter(self.below(host).map(str::to_owned));
                for host in covered.iter().chain([host]) {
                    let users = self.host(host).into_iter().flat_map(|host| host.users.keys());
                    for namespace in Vec::from_iter(users.cloned()) {
                        self.judge(&namespace, host, &mut changed);
                    }
                }
            } else {
                self.judge(&id.namespace, host, &mut changed);
            }
        }
        changed.remove(id);
        changed
    }

    /// Returns the Ingress or the record that keeps a namespace from using a host.
    pub fn refusal(&self, namespace: &str, host: &str) -> Option<&Claims> {
        match self.owner(host) {
            Some(owner) => (!self.admits(owner, host, namespace, host)).then_some(owner),
            None => self.wildcard_refusal(namespace, host),
        }
    }

    /// Returns the oldest Ingress that the owner of a host has for it, or else the owner's record.
    pub fn owner(&self, host: &str) -> Option<&Claims> {
        self.deciding(&self.oldest(host)?.id.namespace, host).next()
    }

    /// Returns whether a namespace owns a host. For the same path, its Ingresses go before those of its guests.
    pub fn is_owner(&self, namespace: &str, host: &str) -> bool {
        self.oldest(host).is_some_and(|oldest| oldest.id.namespace == namespace)
    }

    /// Returns the oldest candidate for a host, among those that an older wildcard does not keep out.
    fn oldest(&self, host: &str) -> Option<&Claims> {
        let mut candidates = self.host(host)?.candidates.values().map(Rc::as_ref);
        candidates.find(|one| {
            let wildcard = self.wildcard_refusal(&one.id.namespace, host).and(wildcard_of(host));
            let since = wildcard.and_then(|wildcard| Some(self.oldest(&wildcard)?.since(&wildcard)));
            since.is_none_or(|since| since >= one.since(host))
        })
    }

    /// Returns the Ingresses of a namespace with rules for a host, or else its record of the host.
    fn deciding<'a>(&'a self, namespace: &'a str, host: &str) -> impl Iterator<Item = &'a Claims> + use<'a> {
        let candidates = self.host(host).into_iter().flat_map(|all| all.candidates.values());
        let own = candidates
            .map(Rc::as_ref)
            .filter(move |one| one.id.namespace == namespace);
        let has_ingress = !own.clone().all(Claims::is_record);
        own.filter(move |one| one.is_record() != has_ingress)
    }

    /// Returns whether the rules of a host's wildcard may have the requests that match none of its own.
    pub fn falls_to_wildcard(&self, host: &str) -> bool {
        let Some(wildcard) = wildcard_of(host).filter(|wildcard| self.owner(wildcard).is_some()) else {
            return false;
        };
        let candidates = self.host(&wildcard).into_iter().flat_map(|all| all.candidates.values());
        candidates
            .map(|one| one.id.namespace.as_str())
            .filter(|namespace| self.refusal(namespace, &wildcard).is_none())
            .all(|namespace| self.refusal(namespace, host).is_none())
    }

    /// Returns all names and wildcards in use.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.hosts.keys().map(|(_, host)| host.as_str())
    }

    /// Returns the names in use that a wildcard covers; none for another host.
    pub fn below<'a>(&'a self, wildcard: &'a str) -> impl Iterator<Item = &'a str> {
        let of_domain = |domain: &'a str| {
            let keys = self
                .hosts
                .range((domain.to_owned(), String::new())..)
                .map(|(key, _)| key);
            keys.take_while(move |(own, _)| own == domain)
        };
        let keys = wildcard.strip_prefix("*.").into_iter().flat_map(of_domain);
        keys.map(|(_, host)| host.as_str())
            .filter(move |host| *host != wildcard)
    }

    /// Returns a message for each host that a served Ingress names in vain. A redirect and the certificate for
    /// a wildcard are left out, since the Ingress works without them.
    pub fn refusals<'a>(&'a self, id: &'a Id) -> impl Iterator<Item = String> {
        let hosts = self.ingresses.get(id).into_iter().flat_map(|claims| &claims.hosts);
        let needed = hosts.filter(|(host, usage)| match usage {
            Use::Certificate => !host.starts_with('*'),
            other => **other != Use::Redirect,
        });
        needed.filter_map(|(host, _)| Some(self.refusal(&id.namespace, host)?.refusal_of(&id.namespace, host)))
    }

    /// Gives an Ingress the age of its namespace's hosts, so that it keeps them when the older Ingresses are deleted. For the host
    /// of another namespace it becomes younger than the owner, even if that is of the same second.
    pub fn inherit(&self, next: &mut Claims) {
        next.held_since.retain(|host, _| next.hosts.contains_key(host));

        let with_rules = next.hosts.iter().filter(|(_, usage)| **usage == Use::Rules);
        let changed = with_rules.filter_map(|(host, _)| {
            let owner = self.oldest(host)?;
            let own = next.since(host);
            let since = if owner.id.namespace == next.id.namespace {
                own.min(owner.since(host))
            } else {
                own.max(owner.since(host) + 1)
            };
            (since != own).then(|| (host.clone(), since))
        });
        let changed = Vec::from_iter(changed);
        next.held_since.extend(changed);
    }

    /// Sets an Ingress. Returns each other Ingress or record that loses the rules for a host by that, with that host.
    pub fn take(&mut self, claims: Claims) -> Vec<(Id, String)> {
        let changed = self.replace(&claims.id.clone(), Some(claims));
        let lost = |other: Id| {
            let mut hosts = self.ingresses.get(&other)?.hosts.iter();
            let (host, _) =
                hosts.find(|(host, usage)| **usage == Use::Rules && self.refusal(&other.namespace, host).is_some())?;
            Some((other, host.clone()))
        };
        changed.into_iter().filter_map(lost).collect()
    }

    /// Checks the hosts that a write adds to an Ingress. The hosts have the stored form of that Ingress.
    ///
    /// # Errors
    /// A message, if the Ingress would not get such a host, or would take one from another namespace because it is older.
    pub fn check(mut self, next: Claims) -> Result<(), String> {
        let id = next.id.clone();
        let mut kept = next.clone();
        let stored = self.ingresses.get(&id);
        kept.hosts
            .retain(|host, usage| stored.and_then(|stored| stored.hosts.get(host)) >= Some(usage));

        let added = next.hosts.iter().filter(|(host, _)| !kept.hosts.contains_key(*host));
        for (host, _) in added.filter(|(_, usage)| **usage >= Use::Challenges) {
            if let Some(owner) = self.refusal(&id.namespace, host) {
                return Err(owner.refusal_of(&id.namespace, host));
            }
        }

        // An owner that creates its Ingress again may stop sharing.
        for host in next.hosts.keys() {
            let record = Id::of_record(&id.namespace, host);
            if let Some(mut unshared) = self.ingresses.get(&record).map(|one| Claims::clone(one)) {
                unshared.shared_with.clear();
                self.set(&record, Some(unshared));
            }
        }

        self.set(&id, Some(kept));
        let loser = self.take(next).into_iter().next();
        loser.map_or(Ok(()), |(Id { namespace, .. }, host)| {
            Err(format!(
                "by its age this Ingress would take the host {host} from the namespace {namespace}: give it the annotation \
                 {SHARE_HOSTS}: {namespace}/{host}, or put the rule into a new Ingress"
            ))
        })
    }

    /// Checks the record that a namespace has after it has given up hosts.
    ///
    /// # Errors
    /// A message, if a guest would lose a host by that.
    pub fn check_release(mut self, namespace: &str, record: &str) -> Result<(), String> {
        let others = self
            .ingresses
            .values()
            .filter(|one| one.id.namespace != namespace && !one.is_record());
        let rules = others.flat_map(|one| {
            let hosts = one.hosts.iter().filter(|(_, usage)| **usage == Use::Rules);
            hosts.map(|(host, _)| (one.id.namespace.clone(), host.clone()))
        });
        let served = Vec::from_iter(rules.filter(|(user, host)| self.refusal(user, host).is_none()));

        self.set_record(namespace, record);
        for (guest, host) in served {
            if let Some(heir) = self.refusal(&guest, &host) {
                let cause = heir.refusal_of(&guest, &host);
                return Err(format!(
                    "the namespace {guest} would lose its requests to an older claim. By that, {cause}"
                ));
            }
        }
        Ok(())
    }

    fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.get(&key_of(name))
    }

    fn wildcard_refusal(&self, namespace: &str, host: &str) -> Option<&Claims> {
        let wildcard = wildcard_of(host)?;
        let owner = self.owner(&wildcard)?;
        (!self.admits(owner, &wildcard, namespace, host)).then_some(owner)
    }

    /// Any Ingress that the owner's namespace has for the owned name can share it.
    fn admits(&self, owner: &Claims, owned: &str, namespace: &str, host: &str) -> bool {
        let deciding = || self.deciding(&owner.id.namespace, owned);
        owner.id.namespace == namespace || deciding().any(|one| one.shares(namespace, host, owned))
    }

    /// Adds the Ingresses of a namespace to `changed` if the decision about their host is another one now.
    fn judge(&mut self, namespace: &str, host: &str, changed: &mut BTreeSet<Id>) {
        let is_refused = self.refusal(namespace, host).is_some();
        let host = self.hosts.get_mut(&key_of(host));
        if let Some(user) = host.and_then(|host| host.users.get_mut(namespace))
            && std::mem::replace(&mut user.is_refused, is_refused) != is_refused
        {
            changed.extend(user.ingresses.iter().map(|name| Id::new(namespace, name)));
        }
    }

    fn insert(&mut self, claims: &Rc<Claims>) {
        for (name, usage) in &claims.hosts {
            let host = self.hosts.entry(key_of(name)).or_default();
            let user = host.users.entry(claims.id.namespace.clone()).or_default();
            user.ingresses.insert(claims.id.name.clone());
            if *usage == Use::Rules {
                host.candidates.insert(rank(claims, name), claims.clone());
            }
        }
        self.ingresses.insert(claims.id.clone(), claims.clone());
    }

    fn remove(&mut self, claims: &Claims) {
        let Id { namespace, name } = &claims.id;
        for key in claims.hosts.keys().map(|host| key_of(host)) {
            let Some(host) = self.hosts.get_mut(&key) else { continue };
            host.candidates.remove(&rank(claims, &key.1));

            let user = host.users.get_mut(namespace);
            if user.is_some_and(|user| user.ingresses.remove(name) && user.ingresses.is_empty()) {
                host.users.remove(namespace);
            }
            if host.users.is_empty() {
                self.hosts.remove(&key);
            }
        }
    }
}

fn rank(claims: &Claims, host: &str) -> Rank {
    let is_ingress = !claims.is_record();
    let shares_nothing = claims.shared_with.is_empty();
    (claims.since(host), is_ingress, shares_nothing, claims.id.clone())
}
