//! Answers packets: from the zone immediately, or with the help of upstream servers later.
//!
//! Keeps the invariant D2 of `docs/internals/networking.md`.
use super::{
    forward::Forwarder,
    message::{DnsTransport, InvalidRequest, Question, Reply, Request},
    metrics::{DnsCounter, DnsMetrics},
    zone::{DnsAnswer, Zone},
};
use hickory_proto::{
    op::ResponseCode,
    rr::{Name, Record, RecordType},
};
use parking_lot::RwLock;
use std::sync::Arc;

/// Maximum number of aliases followed for an answer.
const MAX_ALIASES: usize = 8;

pub struct Responder {
    pub zone: RwLock<Zone>,
    pub forwarder: Arc<Forwarder>,
    pub metrics: Arc<DnsMetrics>,
}

/// The response to a packet.
pub enum ResponseAction {
    Nothing,
    Send(Vec<u8>),
    /// Upstream servers must be asked.
    Ask(Request, PendingQuery),
}

/// A question for the upstream servers, with the answer so far.
pub struct PendingQuery {
    /// The aliases that led to the question.
    answers: Vec<Record>,
    pub question: Question,
}

impl Responder {
    /// Answers without waiting, if possible.
    pub fn respond_now(&self, packet: &[u8], way: DnsTransport) -> ResponseAction {
        let request = match Request::read(packet, way) {
            Ok(request) => request,
            Err(refused) => {
                self.metrics.count(DnsCounter::Malformed);
                return match refused {
                    InvalidRequest::Silently => ResponseAction::Nothing,
                    InvalidRequest::With(_, bytes) => ResponseAction::Send(bytes),
                };
            }
        };
        match self.own(request.name().clone(), request.question()) {
            Ok(reply) => ResponseAction::Send(self.encode(&request, reply)),
            Err(onward) => match self.forwarder.cached(&onward.question) {
                Some(cached) => ResponseAction::Send(self.encode(&request, onward.with(cached))),
                None => ResponseAction::Ask(request, onward),
            },
        }
    }

    /// Completes an answer with the help of upstream servers.
    pub async fn respond_forwarded(&self, request: Request, onward: PendingQuery) -> Vec<u8> {
        let reply = match self.forwarder.resolve(onward.question.clone()).await {
            Some(answer) => onward.with(answer),
            None => {
                self.metrics.count(DnsCounter::Unanswered);
                Reply::code(ResponseCode::ServFail)
            }
        };
        self.encode(&request, reply)
    }

    /// Answers a question of this process. None: no upstream server has answered.
    pub async fn resolve(&self, question: Question) -> Option<Reply> {
        match self.own(question.name.clone(), question) {
            Ok(reply) => Some(reply),
            Err(onward) => self
                .forwarder
                .resolve(onward.question.clone())
                .await
                .map(|answer| onward.with(answer)),
        }
    }

    fn encode(&self, request: &Request, reply: Reply) -> Vec<u8> {
        if !reply.authoritative {
            self.metrics.count(DnsCounter::Forwarded);
        }
        let (bytes, truncated) = request.encode(reply);
        if truncated {
            self.metrics.count(DnsCounter::Truncated);
        }
        bytes
    }

    /// Answers from the zone, and follows aliases within it. `name` is that of the question, as the client spelled it.
    fn own(&self, mut name: Name, mut question: Question) -> Result<Reply, PendingQuery> {
        let zone = self.zone.read();
        let mut answers = Vec::new();
        for _ in 0..MAX_ALIASES {
            let mut reply = Reply {
                authoritative: true,
                ..Reply::code(ResponseCode::NoError)
            };
            let figure = match zone.answer(&name, question.kind) {
                DnsAnswer::NotOurs => return Err(PendingQuery { answers, question }),
                DnsAnswer::Alias { record, target } => {
                    answers.push(record);
                    if !matches!(question.kind, RecordType::CNAME | RecordType::ANY) {
                        question.name = target.to_lowercase();
                        name = target;
                        continue;
                    }
                    DnsCounter::Found
                }
                DnsAnswer::Found {
                    answers: found,
                    additionals,
                } => {
                    answers.extend(found);
                    reply.additionals = additionals;
                    DnsCounter::Found
                }
                DnsAnswer::NoData { soa } => {
                    reply.authorities.push(soa);
                    DnsCounter::NoData
                }
                DnsAnswer::NoName { soa } => {
                    reply.code = ResponseCode::NXDomain;
                    reply.authorities.push(soa);
                    DnsCounter::NoName
                }
            };

            self.metrics.count(figure);
            reply.answers = answers;
            return Ok(reply);
        }

        // ExternalName Services that refer to each other.
        Ok(Reply {
            authoritative: true,
            ..Reply::code(ResponseCode::ServFail)
        })
    }
}

impl PendingQuery {
    fn with(self, resolved: super::forward::UpstreamAnswer) -> Reply {
        let mut answers = self.answers;
        answers.extend(resolved.answers);
        Reply {
            answers,
            authorities: resolved.authorities,
            ..Reply::code(resolved.code)
        }
    }
}
