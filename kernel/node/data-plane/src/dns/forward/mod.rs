//! Forwards queries for names outside the cluster to the upstream servers.
//!
//! Identical queries in flight are sent once, answers are cached, and only the parts of an answer that belong to the
//! query are used.
mod cache;
mod exchange;
mod name_server;
mod upstreams;

pub use name_server::NameServer;
pub use upstreams::{Forwarding, Upstream};

use super::{
    message::Question,
    metrics::{DnsCounter, DnsMetrics},
};
use crate::failures::{Failures, Subject};
use cache::Cache;
use exchange::exchange;
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared},
    stream::FuturesUnordered,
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
use tokio::time::timeout_at;
use upstreams::{Servers, Upstreams};

/// Timeout of a query over all attempts: clients give up after five seconds.
const RESOLVE_TIMEOUT: Duration = Duration::from_millis(4500);

/// Time after which the next server is asked as well.
const LATE_AFTER: Duration = Duration::from_millis(1200);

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
    pub upstreams: Upstreams,
    pub failures: Failures,
    /// Number of changes of the cluster's servers. It changes while `cache` is locked.
    generation: AtomicUsize,
    cache: Mutex<Cache>,
    in_flight: Mutex<HashMap<Question, InFlightQuery>>,
    metrics: Arc<DnsMetrics>,
}

impl Forwarder {
    /// `own` are the addresses of this DNS server. Queries are never forwarded to them.
    pub fn new(upstream: Upstream, own: Vec<SocketAddr>, metrics: Arc<DnsMetrics>) -> Self {
        Forwarder {
            upstreams: Upstreams::new(upstream, own),
            failures: Failures::default(),
            generation: AtomicUsize::new(0),
            cache: Mutex::default(),
            in_flight: Mutex::default(),
            metrics,
        }
    }

    /// Sets the cluster's servers, and forgets the answers of the earlier ones.
    pub fn configure(&self, forwarding: &Forwarding, service: &[SocketAddr]) {
        self.upstreams.configure(forwarding, service);
        let mut cache = self.cache.lock();
        self.generation.fetch_add(1, Ordering::SeqCst);
        *cache = Cache::default();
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
        let this = self.clone();
        let of = question.clone();
        // In a separate task, so that the query ends and is removed from the map even if the caller is cancelled.
        let task = tokio::spawn(async move {
            let answer = this.ask_all(&of).await;
            this.in_flight.lock().remove(&of);
            answer
        });
        let waiting = async move { task.await.ok().flatten() }.boxed().shared();
        in_flight.insert(question, waiting.clone());
        Some(waiting)
    }

    /// Counts a query that the server at this index has not answered. Only one with a cause counts against its health.
    fn count_failure(&self, servers: &Servers, at: usize, cause: Option<&str>) {
        let server = servers.all[at].address;
        tracing::debug!(%server, cause, "a name server has no answer");
        self.metrics.count(DnsCounter::UpstreamFailures);
        if let Some(cause) = cause {
            let subject = || Subject::NameServer(Some(server));
            self.failures.record(&servers.outcomes[at], &subject, cause);
        }
    }

    /// Asks the servers in turn until one has an answer. If one is late, the next is asked as well, and either may answer. An
    /// error response is returned only if no server has an answer.
    async fn ask_all(&self, question: &Question) -> Option<Arc<UpstreamAnswer>> {
        let generation = self.generation.load(Ordering::SeqCst);
        let servers = self.upstreams.servers(&question.name);
        if let Some(outcomes) = servers.unserved.as_ref().filter(|_| servers.all.is_empty()) {
            let cause = "the node's /etc/resolv.conf names no name server";
            self.failures.record(outcomes, &|| Subject::NameServer(None), cause);
        }

        let first = servers.first(Instant::now());
        let deadline = tokio::time::Instant::now() + RESOLVE_TIMEOUT;
        let index = |attempt: usize| (first + attempt) % servers.all.len();
        let fail = |attempt, cause: Option<&str>| self.count_failure(&servers, index(attempt), cause);

        let mut attempts = 0..servers.all.len() * ATTEMPTS_PER_SERVER;
        let mut waiting = FuturesUnordered::new();
        // The last attempt and the time at which it is late, until it has failed.
        let mut current = None;
        let mut last = None;
        loop {
            if current.is_none()
                && let Some(attempt) = attempts.next()
            {
                let asked = exchange(&servers.all[index(attempt)], question, &self.metrics);
                waiting.push(asked.map(move |result| (attempt, result)));
                current = Some((attempt, deadline.min(tokio::time::Instant::now() + LATE_AFTER)));
            }

            let until = current.map_or(deadline, |(_, late)| late);
            let (attempt, result) = match timeout_at(until, waiting.next()).await {
                Ok(Some(ended)) => ended,
                Err(_) if until < deadline => {
                    current
                        .take()
                        .inspect(|(attempt, _)| fail(*attempt, Some("it does not answer in time")));
                    continue;
                }
                Ok(None) | Err(_) => return last,
            };

            // An earlier attempt was counted when it became late.
            let is_current = current.take_if(|(current, _)| *current == attempt).is_some();
            let (answer, bytes) = match result {
                Ok((message, bytes)) => (Arc::new(UpstreamAnswer::of(message, question)), bytes),
                Err(error) => {
                    if is_current {
                        fail(attempt, Some(&error.to_string()));
                    }
                    continue;
                }
            };
            if !matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain) {
                // The other servers get only the names that have failed, for which their domains may be to blame.
                let cause = format!("it answers with the error \"{}\"", answer.code);
                if is_current {
                    fail(attempt, (attempt == 0).then_some(&cause));
                }
                last = Some(answer);
                continue;
            }

            servers.answered(first, index(attempt), Instant::now());
            servers.outcomes[index(attempt)].succeeded();
            let mut cache = self.cache.lock();
            if self.generation.load(Ordering::SeqCst) == generation {
                cache.put(question.clone(), answer.clone(), bytes, Instant::now());
            }
            return Some(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::{
        op::OpCode,
        rr::{Name, rdata::A},
    };
    use std::net::Ipv4Addr;
    use tokio::net::UdpSocket;

    /// Starts a name server that gives this address to the first name that it is asked for.
    async fn name_server(address: Ipv4Addr) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let bound = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut packet = [0; 512];
            let (length, from) = socket.recv_from(&mut packet).await.unwrap();
            let query = Message::from_vec(&packet[..length]).unwrap();
            let mut answer = Message::response(query.metadata.id, OpCode::Query);
            let name = query.queries[0].name.clone();
            answer
                .answers
                .push(Record::from_rdata(name, 3600, RData::A(A(address))));
            answer.queries = query.queries;
            socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
        });
        bound
    }

    #[tokio::test]
    async fn a_new_stub_domain_applies_to_names_that_were_cached() {
        let public = Upstream::These(vec![name_server(Ipv4Addr::new(192, 0, 2, 1)).await]);
        let forwarder = Arc::new(Forwarder::new(public, Vec::new(), Arc::default()));
        let question = Question {
            name: Name::from_ascii("db.corp.example.").unwrap(),
            kind: RecordType::A,
        };
        let first = forwarder.resolve(question.clone()).await.unwrap();
        assert_eq!(first.answers[0].data.to_string(), "192.0.2.1");
        assert!(forwarder.cached(&question).is_some());
        let private = name_server(Ipv4Addr::new(192, 0, 2, 2)).await;
        let forwarding = Forwarding {
            stub_domains: [("corp.example".to_owned(), vec![private.to_string()])].into(),
            upstream: Vec::new(),
        };
        forwarder.configure(&forwarding, &[]);
        let second = forwarder.resolve(question).await.unwrap();
        assert_eq!(second.answers[0].data.to_string(), "192.0.2.2");
    }
}
