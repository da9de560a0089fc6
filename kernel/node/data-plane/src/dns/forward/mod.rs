//! Forwards queries for names outside the cluster to the node's own name servers.
//!
//! Identical queries in flight are sent once, answers are cached, and only the parts of an answer that belong to the
//! query are used.
mod cache;
mod exchange;
mod upstreams;

pub use upstreams::Upstream;

use super::{
    message::Question,
    metrics::{DnsCounter, DnsMetrics},
};
use cache::Cache;
use exchange::exchange;
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use hickory_proto::{
    op::{Message, ResponseCode},
    rr::{DNSClass, RData, Record, RecordType},
};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use upstreams::Upstreams;

/// Timeout of a query over all attempts: clients give up after five seconds.
const RESOLVE_TIMEOUT: Duration = Duration::from_millis(4500);

/// Maximum number of different queries in flight.
const MAX_IN_FLIGHT: usize = 512;

/// Number of attempts at each server.
const ATTEMPTS_PER_SERVER: usize = 2;

/// Maximum length of a chain of aliases.
const MAX_ALIASES: usize = 16;

/// An answer of an upstream server.
#[derive(Clone, Debug, PartialEq)]
pub struct UpstreamAnswer {
    pub code: ResponseCode,
    pub answers: Vec<Record>,
    pub authorities: Vec<Record>,
}

impl UpstreamAnswer {
    /// Extracts what belongs to the question: the aliases from its name on, the records of the last alias, and the SOA
    /// record with the TTL of a negative answer.
    pub fn of(message: Message, question: &Question) -> Self {
        let mut name = question.name.clone();
        let mut answers = Vec::new();
        let alias = |record: &Record| matches!(record.data, RData::CNAME(_));
        let mut rest: Vec<Record> = message.answers;
        rest.retain(|record| record.dns_class == DNSClass::IN);
        for _ in 0..MAX_ALIASES {
            let at = rest.iter().position(|record| alias(record) && record.name == name);
            let Some(at) = at.filter(|_| question.kind != RecordType::CNAME) else {
                break;
            };
            let record = rest.swap_remove(at);
            if let RData::CNAME(target) = &record.data {
                name = target.0.clone();
            }
            answers.push(record);
        }
        rest.retain(|record| {
            let wanted = question.kind == RecordType::ANY || record.record_type() == question.kind;
            record.name == name && wanted
        });
        answers.append(&mut rest);
        let mut authorities = message.authorities;
        authorities.retain(|record| matches!(record.data, RData::SOA(_)) && record.name.zone_of(&name));
        authorities.truncate(1);
        UpstreamAnswer {
            code: message.metadata.response_code,
            answers,
            authorities,
        }
    }

    /// Returns the time for which the answer may be cached, in seconds. None: it has no TTL.
    fn lifetime(&self) -> Option<u32> {
        if !matches!(self.code, ResponseCode::NoError | ResponseCode::NXDomain) {
            return None;
        }
        let of_answers = self.answers.iter().map(|record| record.ttl);
        let of_nothing = self.authorities.iter().map(|record| match &record.data {
            RData::SOA(soa) => record.ttl.min(soa.minimum),
            _ => 0,
        });
        let is_nothing = self.answers.iter().all(|record| matches!(record.data, RData::CNAME(_)));
        match (self.answers.is_empty(), is_nothing) {
            (false, false) => of_answers.min(),
            (true, _) => of_nothing.min(),
            // An alias without records.
            (false, true) => of_answers.chain(of_nothing).min(),
        }
    }
}

type InFlightQuery = Shared<BoxFuture<'static, Option<Arc<UpstreamAnswer>>>>;

/// Forwards queries to the upstream servers.
pub struct Forwarder {
    upstreams: Upstreams,
    /// Index of the server that answered last. It is asked first.
    first: AtomicUsize,
    cache: Mutex<Cache>,
    in_flight: Mutex<HashMap<Question, InFlightQuery>>,
    metrics: Arc<DnsMetrics>,
}

impl Forwarder {
    /// `own` are the addresses of this DNS server. Queries are never forwarded to them.
    pub fn new(upstream: Upstream, own: Vec<SocketAddr>, metrics: Arc<DnsMetrics>) -> Self {
        Forwarder {
            upstreams: Upstreams::new(upstream, own),
            first: AtomicUsize::new(0),
            cache: Mutex::default(),
            in_flight: Mutex::default(),
            metrics,
        }
    }

    /// Returns a cached answer.
    pub fn cached(&self, question: &Question) -> Option<UpstreamAnswer> {
        let cached = self.cache.lock().get(question, Instant::now())?;
        self.metrics.count(DnsCounter::CacheHits);
        Some(cached)
    }

    /// Returns the answer from the cache or from an upstream server. None: there is no answer.
    pub async fn resolve(self: &Arc<Self>, question: Question) -> Option<UpstreamAnswer> {
        if let Some(cached) = self.cached(&question) {
            return Some(cached);
        }
        let answer = self.joined(question)?.await?;
        Some((*answer).clone())
    }

    /// Joins an identical query in flight, or starts a new one. None: too many are in flight.
    fn joined(self: &Arc<Self>, question: Question) -> Option<InFlightQuery> {
        let mut in_flight = self.in_flight.lock();
        if let Some(same) = in_flight.get(&question) {
            self.metrics.count(DnsCounter::Joined);
            return Some(same.clone());
        }
        if in_flight.len() >= MAX_IN_FLIGHT {
            self.metrics.count(DnsCounter::Overload);
            return None;
        }
        let (this, of) = (self.clone(), question.clone());
        // In a separate task, so that the query ends and is removed from the map even if the caller is cancelled.
        let task = tokio::spawn(async move {
            let answer = tokio::time::timeout(RESOLVE_TIMEOUT, this.ask_all(&of))
                .await
                .ok()
                .flatten();
            this.in_flight.lock().remove(&of);
            answer
        });
        let waiting = async move { task.await.ok().flatten() }.boxed().shared();
        in_flight.insert(question, waiting.clone());
        Some(waiting)
    }

    /// Asks the servers in turn until one has an answer. An error response is returned only if no server has an answer.
    async fn ask_all(&self, question: &Question) -> Option<Arc<UpstreamAnswer>> {
        let servers = self.upstreams.servers();
        let first = self.first.load(Ordering::Relaxed);
        let mut last = None;
        for number in 0..servers.len() * ATTEMPTS_PER_SERVER {
            let at = (first + number) % servers.len();
            let (message, bytes) = match exchange(servers[at], question, &self.metrics).await {
                Ok(exchanged) => exchanged,
                Err(error) => {
                    tracing::debug!(server = %servers[at], %error, "a name server does not answer");
                    self.metrics.count(DnsCounter::UpstreamFailures);
                    continue;
                }
            };
            let answer = Arc::new(UpstreamAnswer::of(message, question));
            if !matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain) {
                self.metrics.count(DnsCounter::UpstreamFailures);
                last = Some(answer);
                continue;
            }
            self.first.store(at, Ordering::Relaxed);
            self.cache
                .lock()
                .put(question.clone(), answer.clone(), bytes, Instant::now());
            return Some(answer);
        }
        last
    }
}
