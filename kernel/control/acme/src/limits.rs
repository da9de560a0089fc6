//! Keeps the orders of an account within the limits of Let's Encrypt: <https://letsencrypt.org/docs/rate-limits/>.
//!
//! As there, each limit is a token bucket, of which only the time is stored at which it is full again. The buckets here are a
//! little smaller than those of the authority, whose clock differs.
//!
//! Keeps the invariant A4 of `docs/internals/acme.md`.
use crate::{
    failure::Failure,
    record::Hosts,
    stored::{Stored, digest},
};
use jiff::Timestamp;
use sampan_api::acme::LETS_ENCRYPT;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

/// The most buckets that are not full. That keeps a ledger far below the limit of an object.
const MAX_BUCKETS: usize = 16_000;

/// What a limit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Order,
    Certificate,
    FailedValidation,
}

#[derive(Clone, Copy)]
struct Limit {
    name: &'static str,
    counts: Counted,
    tokens: i64,
    /// Seconds in which the bucket gains a token.
    refill: i64,
}

impl Limit {
    const fn new(name: &'static str, counts: Counted, tokens: i64, period: i64) -> Self {
        Limit {
            name,
            counts,
            tokens,
            refill: period / tokens,
        }
    }
}

const OF_ACCOUNT: Limit = Limit::new("the limit of orders for the cluster", Counted::Order, 250, 3 * HOUR);
const OF_NAMESPACE: Limit = Limit::new("the limit of orders for one namespace", Counted::Order, 100, 3 * HOUR);
const OF_DOMAIN: Limit = Limit::new(
    "the limit of certificates for one domain",
    Counted::Certificate,
    48,
    WEEK,
);
const SHARE_OF_DOMAIN: Limit = Limit::new(
    "its namespace's share of the domain's limit",
    Counted::Certificate,
    40,
    WEEK,
);
const OF_SET: Limit = Limit::new(
    "the limit of certificates for the same hosts",
    Counted::Certificate,
    4,
    WEEK,
);
const FAILURES: Limit = Limit::new("the limit of failed validations", Counted::FailedValidation, 4, HOUR);
const FAILURES_IN_A_ROW: Limit = Limit::new(
    "the limit of failures in a row",
    Counted::FailedValidation,
    1000,
    1000 * DAY,
);

/// Other authorities may issue certificates that last for hours, and any number for a domain.
const OF_SET_ELSEWHERE: Limit = Limit::new(OF_SET.name, Counted::Certificate, 4, HOUR);

/// The name of the limits that the authority sets by `Retry-After`.
const DELAY: &str = "the delay that the authority has asked for";

/// What the limits know of an order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    pub directory: String,
    pub namespace: String,
    pub hosts: Hosts,
    /// It is due, and has the hosts of the present certificate. Let's Encrypt exempts it from the limits that tenants share.
    pub is_renewal: bool,
}

/// Returns the last two labels. That is the registered domain or a suffix of it, so no list of public suffixes is needed to stay
/// within the limit.
fn domain_of(host: &str) -> &str {
    host.rmatch_indices('.').nth(1).map_or(host, |(at, _)| &host[at + 1..])
}

fn bucket(limit: &str, subject: &str) -> String {
    digest(&format!("{limit}/{subject}"), 8)
}

impl Request {
    fn buckets(&self) -> Vec<(Limit, String)> {
        let is_lets_encrypt = self.directory == LETS_ENCRYPT;
        let of_set = if is_lets_encrypt { OF_SET } else { OF_SET_ELSEWHERE };
        let mut all = vec![(of_set, Vec::from_iter(self.hosts.clone()).join(","))];
        for host in &self.hosts {
            all.extend([FAILURES, FAILURES_IN_A_ROW].map(|limit| (limit, host.clone())));
        }

        if !self.is_renewal {
            all.extend([(OF_ACCOUNT, String::new()), (OF_NAMESPACE, self.namespace.clone())]);
            let domains = BTreeSet::from_iter(self.hosts.iter().map(|host| domain_of(host)));
            for domain in domains.into_iter().filter(|_| is_lets_encrypt) {
                all.push((OF_DOMAIN, domain.to_owned()));
                all.push((SHARE_OF_DOMAIN, format!("{}/{domain}", self.namespace)));
            }
        }
        let keyed = all
            .into_iter()
            .map(|(limit, subject)| (limit, bucket(limit.name, &subject)));
        keyed.collect()
    }
}

/// The use of one authority's limits: for each bucket, the second at which it is full again, or at which a delay ends.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger(BTreeMap<String, i64>);

impl Stored for Ledger {
    const PREFIX: &str = "acme-limits-";
}

impl Ledger {
    /// Fails if an order must wait.
    pub fn check(&self, request: &Request, now: Timestamp) -> Result<(), Failure> {
        let buckets = request.buckets().into_iter().filter_map(|(limit, key)| {
            let has_token_at = self.0.get(&key)? - (limit.tokens - 1) * limit.refill;
            Some((has_token_at, limit.name))
        });
        let delays = request.hosts.iter().filter_map(|host| self.delay_of(host));
        refuse_until(buckets.chain(delays).chain(self.delay_of("")).max(), now)
    }

    /// Fails while the authority wants no requests at all.
    pub fn check_pause(&self, now: Timestamp) -> Result<(), Failure> {
        refuse_until(self.delay_of(""), now)
    }

    fn delay_of(&self, host: &str) -> Option<(i64, &'static str)> {
        Some((*self.0.get(&bucket(DELAY, host))?, DELAY))
    }

    /// Takes a token from each of the request's buckets that counts this.
    pub fn spend(&mut self, request: &Request, what: Counted, now: Timestamp) {
        for (limit, key) in request.buckets().into_iter().filter(|(limit, _)| limit.counts == what) {
            let full_at = self.0.entry(key).or_default();
            *full_at = now.as_second().max(*full_at) + limit.refill;
        }
    }

    /// Notes that these hosts were validated.
    pub fn forgive(&mut self, hosts: &Hosts) {
        for host in hosts {
            self.0.remove(&bucket(FAILURES_IN_A_ROW.name, host));
        }
    }

    /// Notes the delay of a failure that has one. A delay for some hosts must not hold up the other tenants.
    pub fn defer(&mut self, hosts: &Hosts, failure: &Failure) {
        let Failure::Deferred { until, is_for_all, .. } = failure else {
            return;
        };
        let all = Hosts::from([String::new()]);
        for host in if *is_for_all || hosts.is_empty() { &all } else { hosts } {
            let known = self.0.entry(bucket(DELAY, host)).or_default();
            *known = until.as_second().max(*known);
        }
    }

    /// Forgets the full buckets, and if too many are left, those that are full soonest.
    pub fn trim(&mut self, now: Timestamp) {
        let mut times = Vec::from_iter(self.0.values().copied());
        times.sort_unstable_by(|a, b| b.cmp(a));
        let forgotten = times.get(MAX_BUCKETS).copied().unwrap_or(0).max(now.as_second());
        self.0.retain(|_, full_at| *full_at > forgotten);
    }
}

fn refuse_until(latest: Option<(i64, &'static str)>, now: Timestamp) -> Result<(), Failure> {
    match latest {
        Some((second, limit)) if second > now.as_second() => Err(Failure::Limited {
            limit,
            until: Timestamp::from_second(second).unwrap_or(Timestamp::MAX),
        }),
        _ => Ok(()),
    }
}
