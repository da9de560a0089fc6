//! DNS messages: which requests are valid, and how answers are made to fit.
//!
//! The header is checked before anything is parsed, so that a request with false record counts costs nothing.
//!
//! Keeps the invariant D3 of `docs/internals/networking.md`.
use hickory_proto::{
    op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{DNSClass, Name, Record, RecordType},
};

/// Maximum size of a request, in bytes.
pub const MAX_REQUEST: usize = 4096;

/// Maximum size of a UDP answer, in bytes: this size passes everywhere without fragmentation.
const MAX_UDP: u16 = 1232;

/// Maximum size of a UDP answer for clients that do not specify one, in bytes.
const DEFAULT_MAX_UDP: u16 = 512;

const HEADER: usize = 12;

/// Transport protocol of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsTransport {
    Udp,
    Tcp,
}

/// A question. The name is in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Question {
    pub name: Name,
    pub kind: RecordType,
}

/// A valid request.
#[derive(Clone, Debug)]
pub struct Request {
    id: u16,
    recursion_desired: bool,
    query: Query,
    edns: bool,
    /// Maximum size of the answer, in bytes.
    limit: u16,
}

/// The content of an answer.
#[derive(Clone, Debug)]
pub struct Reply {
    pub code: ResponseCode,
    /// The answer is from the cluster's own zones.
    pub authoritative: bool,
    pub answers: Vec<Record>,
    pub authorities: Vec<Record>,
    pub additionals: Vec<Record>,
}

impl Reply {
    pub fn code(code: ResponseCode) -> Self {
        Reply {
            code,
            authoritative: false,
            answers: Vec::new(),
            authorities: Vec::new(),
            additionals: Vec::new(),
        }
    }
}

/// The answer to an invalid request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvalidRequest {
    /// No answer is sent: the packet is too short, or is an answer itself.
    Silently,
    With(ResponseCode, Vec<u8>),
}

impl Request {
    /// Parses a packet.
    ///
    /// # Errors
    /// The error response to send, if any.
    pub fn read(packet: &[u8], way: DnsTransport) -> Result<Self, InvalidRequest> {
        let Some(&[a, b, flags, _, counts @ .., many, additionals]) = packet.first_chunk::<HEADER>() else {
            return Err(InvalidRequest::Silently);
        };

        let is_response = flags & 0x80 != 0;
        if is_response {
            return Err(InvalidRequest::Silently);
        }
        let refused = |code| InvalidRequest::With(code, bare([a, b], flags, code));
        if flags & 0x78 != 0 {
            return Err(refused(ResponseCode::NotImp));
        }
        // One question, no answers or authorities, and few additional records.
        if counts != [0, 1, 0, 0, 0, 0] || many > 0 || additionals > 4 || packet.len() > MAX_REQUEST {
            return Err(refused(ResponseCode::FormErr));
        }

        let mut message = Message::from_vec(packet).map_err(|_| refused(ResponseCode::FormErr))?;
        let query = message.queries.pop().ok_or(InvalidRequest::Silently)?;
        let request = Request {
            id: u16::from_be_bytes([a, b]),
            recursion_desired: flags & 1 != 0,
            limit: match (way, &message.edns) {
                (DnsTransport::Tcp, _) => u16::MAX,
                (DnsTransport::Udp, None) => DEFAULT_MAX_UDP,
                (DnsTransport::Udp, Some(edns)) => edns.max_payload().clamp(DEFAULT_MAX_UDP, MAX_UDP),
            },
            edns: message.edns.is_some(),
            query,
        };

        let no = match () {
            () if message.edns.is_some_and(|edns| edns.version() > 0) => ResponseCode::BADVERS,
            () if request.query.query_class != DNSClass::IN => ResponseCode::Refused,
            () if matches!(request.query.query_type, RecordType::AXFR | RecordType::IXFR) => ResponseCode::Refused,
            () => return Ok(request),
        };
        Err(InvalidRequest::With(no, request.encode(Reply::code(no)).0))
    }

    pub fn question(&self) -> Question {
        Question {
            name: self.query.name.to_lowercase(),
            kind: self.query.query_type,
        }
    }

    /// Returns the name as the client wrote it.
    pub fn name(&self) -> &Name {
        &self.query.name
    }

    /// Encodes an answer. Returns whether it was truncated because it is too large for the transport.
    pub fn encode(&self, mut reply: Reply) -> (Vec<u8>, bool) {
        self.rotate_addresses(&mut reply.answers);
        let mut message = Message::response(self.id, OpCode::Query);
        message.metadata.recursion_desired = self.recursion_desired;
        message.metadata.recursion_available = true;
        message.metadata.authoritative = reply.authoritative;
        message.metadata.response_code = reply.code;
        message.queries.push(self.query.clone());
        message.answers = reply.answers;
        message.authorities = reply.authorities;
        message.additionals = reply.additionals;
        if self.edns {
            let mut edns = Edns::new();
            edns.set_max_payload(MAX_UDP);
            message.set_edns(edns);
        }
        let limit = usize::from(self.limit);
        if let Ok(bytes) = message.to_vec()
            && bytes.len() <= limit
        {
            return (bytes, false);
        }
        // Additional records are dropped first.
        message.additionals.clear();
        match message.to_vec() {
            Ok(bytes) if bytes.len() <= limit => (bytes, false),
            _ => (truncated(message, limit).unwrap_or_else(|| self.failed()), true),
        }
    }

    fn failed(&self) -> Vec<u8> {
        bare(self.id.to_be_bytes(), 0, ResponseCode::ServFail)
    }

    /// Rotates the addresses, so that clients that use only the first one are distributed. The request's id serves as a
    /// random number.
    fn rotate_addresses(&self, answers: &mut [Record]) {
        let alike = answers.windows(2).all(|pair| match pair {
            [a, b] => a.record_type() == b.record_type() && a.name == b.name,
            _ => true,
        });
        if alike && !answers.is_empty() {
            let by = usize::from(self.id) % answers.len();
            answers.rotate_left(by);
        }
    }
}

/// Encodes a message with as many of its answers as fit: musl before 1.2.4 uses them, and does not ask again by TCP.
fn truncated(mut message: Message, limit: usize) -> Option<Vec<u8>> {
    /// A compressed name, type, class, TTL and length, in bytes.
    const MIN_RECORD: usize = 12;
    message.metadata.truncation = true;
    message.authorities.clear();
    let answers = std::mem::take(&mut message.answers);
    let mut encode = |count: usize| {
        message.answers = answers[..count].to_vec();
        message.to_vec().ok().filter(|bytes| bytes.len() <= limit)
    };
    let counts: Vec<usize> = (1..=answers.len().min(limit / MIN_RECORD)).collect();
    let fitting = counts.partition_point(|count| encode(*count).is_some());
    encode(fitting)
}

/// Returns a header without records.
fn bare(id: [u8; 2], flags: u8, code: ResponseCode) -> Vec<u8> {
    let mut bytes = vec![id[0], id[1], 0x80 | (flags & 0x79), code.low()];
    bytes.resize(HEADER, 0);
    bytes
}

/// Encodes a query to an upstream server. None: the name cannot be encoded, which does not happen for parsed names.
pub fn ask(id: u16, question: &Question) -> Option<Vec<u8>> {
    let mut message = Message::new(id, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.queries.push(Query::query(question.name.clone(), question.kind));
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_UDP);
    message.set_edns(edns);
    message.to_vec().ok()
}

/// Parses an upstream server's answer to [`ask`]. None: the packet does not match the query.
pub fn parse_response(packet: &[u8], id: u16, question: &Question) -> Option<Message> {
    let questions = packet.get(4..6)?;
    let is_response = packet.get(2)? & 0xf8 == 0x80;
    if packet.get(..2)? != id.to_be_bytes() || !is_response || questions != [0, 1] {
        return None;
    }
    let message = Message::from_vec(packet).ok()?;
    let asked = message.queries.first()?;
    let same = asked.name == question.name && asked.query_type == question.kind && asked.query_class == DNSClass::IN;
    same.then_some(message)
}
