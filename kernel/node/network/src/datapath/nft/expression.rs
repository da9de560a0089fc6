//! Expressions that rules consist of. Each reads and writes registers, or ends the rule.
use super::message::Bytes;

/// One of sixteen registers of four bytes; wider values take several in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::datapath) struct Register(pub(in crate::datapath) u8);

impl Register {
    fn number(self) -> u32 {
        8 + u32::from(self.0)
    }
}

/// A verdict on a packet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::datapath) enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

impl Verdict {
    pub(super) fn write(&self, bytes: &mut Bytes) {
        let (code, chain) = match self {
            Verdict::Drop => (0, None),
            Verdict::Accept => (1, None),
            Verdict::Jump(chain) => (-3_i32, Some(chain)),
            Verdict::Goto(chain) => (-4, Some(chain)),
            Verdict::Return => (-5, None),
        };
        bytes.nested(2, |bytes| {
            bytes.u32(1, code.cast_unsigned());
            if let Some(chain) = chain {
                bytes.text(2, chain);
            }
        });
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::datapath) enum Meta {
    /// The packet's priority, which selects its queue.
    Priority,
    Mark,
    InputName,
    OutputName,
    Family,
    Protocol,
    /// The user of the local socket that sends the packet.
    User,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::datapath) enum Layer {
    Network,
    Transport,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::datapath) enum Expression {
    Meta(Meta, Register),
    /// Sets the packet's mark from a register.
    SetMark(Register),
    SetPriority(Register),
    /// Loads bytes of a header, by offset and count.
    Payload(Layer, u32, u32, Register),
    /// Loads the conntrack state, one bit for each state.
    State(Register),
    /// Loads the conntrack status, one bit for each flag.
    Status(Register),
    /// Loads the type of the destination address, such as [`LOCAL`].
    DestinationKind(Register),
    Value(Register, Vec<u8>),
    Verdict(Verdict),
    Equal(Register, Vec<u8>),
    Unequal(Register, Vec<u8>),
    /// Matches values from the first to the last, both included.
    Within(Register, Vec<u8>, Vec<u8>),
    /// Keeps the bits of the first mask, then flips those of the second.
    Bits(Register, Vec<u8>, Vec<u8>),
    /// Matches if the set contains the value.
    In(String, Register),
    NotIn(String, Register),
    /// Loads the map's value for a key. Matches if there is one.
    Map(String, Register, Register),
    /// Executes the map's verdict for a key, if there is one.
    VerdictMap(String, Register),
    /// Loads a random number below the limit.
    Random(Register, u32),
    /// Translates the destination to an address (4 or 16 bytes) and a port.
    Destination {
        v6: bool,
        address: Register,
        port: Register,
    },
    /// Translates the source to an address (4 or 16 bytes).
    Source {
        v6: bool,
        address: Register,
    },
    Masquerade,
    RejectReset,
    RejectUnreachable,
    /// Adds `data` for `key` to a map, or removes it. A set takes no data.
    Note {
        map: String,
        key: Register,
        data: Option<Register>,
        seconds: u32,
    },
    Forget {
        map: String,
        key: Register,
        data: Register,
    },
    Counter,
    /// Passes the packet to the program that reads this queue, or accepts it if there is none.
    Queue(u16),
    /// The same with the target `NFQUEUE` of iptables, for kernels without `CONFIG_NFT_QUEUE`.
    QueueTarget(u16),
}

/// An address of this machine, as the kernel calls it (`RTN_LOCAL`).
pub(in crate::datapath) const LOCAL: u32 = 2;
pub(in crate::datapath) const STATE_INVALID: u32 = 1;
pub(in crate::datapath) const STATE_ESTABLISHED: u32 = 2;
pub(in crate::datapath) const STATE_RELATED: u32 = 4;
pub(in crate::datapath) const STATE_NEW: u32 = 8;
/// The destination was translated (`IPS_DST_NAT`).
pub(in crate::datapath) const STATUS_DNAT: u32 = 1 << 5;

/// `NF_NAT_RANGE_PROTO_RANDOM_FULLY`: random ports, so that simultaneous connections do not compete for the same one.
const RANDOM_FULLY: u32 = 1 << 4;

/// `NFT_QUEUE_FLAG_BYPASS` and `NFQ_FLAG_BYPASS`.
const QUEUE_BYPASS: u16 = 1;

fn value(bytes: &mut Bytes, kind: u16, data: &[u8]) {
    bytes.nested(kind, |bytes| bytes.bytes(1, data));
}

fn length(data: &[u8]) -> u32 {
    u32::try_from(data.len()).unwrap_or(u32::MAX)
}

impl Expression {
    fn name(&self) -> &'static str {
        use Expression::*;
        match self {
            Meta(..) | SetMark(_) | SetPriority(_) => "meta",
            Payload(..) => "payload",
            State(_) | Status(_) => "ct",
            DestinationKind(_) => "fib",
            Value(..) | Verdict(_) => "immediate",
            Equal(..) | Unequal(..) => "cmp",
            Within(..) => "range",
            Bits(..) => "bitwise",
            In(..) | NotIn(..) | Map(..) | VerdictMap(..) => "lookup",
            Random(..) => "numgen",
            Destination { .. } | Source { .. } => "nat",
            Masquerade => "masq",
            RejectReset | RejectUnreachable => "reject",
            Note { .. } | Forget { .. } => "dynset",
            Counter => "counter",
            Queue(_) => "queue",
            QueueTarget(_) => "target",
        }
    }

    /// Writes the expression as an element of a list.
    pub(super) fn write(&self, bytes: &mut Bytes) {
        bytes.nested(1, |bytes| self.write_alone(bytes));
    }

    /// Writes the expression as a single one, without a list.
    pub(super) fn write_alone(&self, bytes: &mut Bytes) {
        bytes.text(1, self.name());
        bytes.nested(2, |bytes| self.write_loading(bytes));
    }

    fn write_loading(&self, bytes: &mut Bytes) {
        match self {
            Expression::Meta(key, to) => {
                bytes.u32(1, to.number());
                let key = match key {
                    Meta::Priority => 2,
                    Meta::Mark => 3,
                    Meta::InputName => 6,
                    Meta::OutputName => 7,
                    Meta::User => 10,
                    Meta::Family => 15,
                    Meta::Protocol => 16,
                };
                bytes.u32(2, key);
            }
            Expression::SetMark(from) | Expression::SetPriority(from) => {
                bytes.u32(2, if matches!(self, Expression::SetMark(_)) { 3 } else { 2 });
                bytes.u32(3, from.number());
            }
            Expression::Payload(layer, offset, count, to) => {
                bytes.u32(1, to.number());
                bytes.u32(2, if *layer == Layer::Network { 1 } else { 2 });
                bytes.u32(3, *offset);
                bytes.u32(4, *count);
            }
            Expression::State(to) | Expression::Status(to) => {
                bytes.u32(1, to.number());
                bytes.u32(2, if matches!(self, Expression::State(_)) { 0 } else { 2 });
            }
            Expression::DestinationKind(to) => {
                bytes.u32(1, to.number());
                // Look up the destination; the result is its type.
                bytes.u32(2, 3);
                bytes.u32(3, 2);
            }
            Expression::Value(to, data) => {
                bytes.u32(1, to.number());
                value(bytes, 2, data);
            }
            Expression::Verdict(verdict) => {
                bytes.u32(1, 0);
                bytes.nested(2, |bytes| verdict.write(bytes));
            }
            Expression::Random(to, below) => {
                bytes.u32(1, to.number());
                bytes.u32(2, *below);
                bytes.u32(3, 1);
            }
            _ => self.write_matching(bytes),
        }
    }

    fn write_matching(&self, bytes: &mut Bytes) {
        match self {
            Expression::Equal(of, data) | Expression::Unequal(of, data) => {
                bytes.u32(1, of.number());
                bytes.u32(2, u32::from(matches!(self, Expression::Unequal(..))));
                value(bytes, 3, data);
            }
            Expression::Within(of, first, last) => {
                bytes.u32(1, of.number());
                bytes.u32(2, 0);
                value(bytes, 3, first);
                value(bytes, 4, last);
            }
            Expression::Bits(of, mask, flip) => {
                bytes.u32(1, of.number());
                bytes.u32(2, of.number());
                bytes.u32(3, length(mask));
                value(bytes, 4, mask);
                value(bytes, 5, flip);
            }
            Expression::In(set, key) | Expression::NotIn(set, key) => {
                bytes.text(1, set);
                bytes.u32(2, key.number());
                if matches!(self, Expression::NotIn(..)) {
                    bytes.u32(5, 1);
                }
            }
            Expression::Map(map, key, to) => {
                bytes.text(1, map);
                bytes.u32(2, key.number());
                bytes.u32(3, to.number());
            }
            Expression::VerdictMap(map, key) => {
                bytes.text(1, map);
                bytes.u32(2, key.number());
                bytes.u32(3, 0);
            }
            _ => self.write_acting(bytes),
        }
    }

    fn write_acting(&self, bytes: &mut Bytes) {
        match self {
            Expression::Destination { v6, address, port } => {
                bytes.u32(1, 1);
                bytes.u32(2, if *v6 { 10 } else { 2 });
                bytes.u32(3, address.number());
                bytes.u32(5, port.number());
            }
            Expression::Source { v6, address } => {
                bytes.u32(1, 0);
                bytes.u32(2, if *v6 { 10 } else { 2 });
                bytes.u32(3, address.number());
                bytes.u32(7, RANDOM_FULLY);
            }
            Expression::Masquerade => bytes.u32(1, RANDOM_FULLY),
            Expression::RejectReset => bytes.u32(1, 1),
            Expression::RejectUnreachable => {
                // ICMP or ICMPv6, port unreachable.
                bytes.u32(1, 2);
                bytes.u8(2, 1);
            }
            Expression::Note {
                map,
                key,
                data,
                seconds,
            } => {
                bytes.text(1, map);
                bytes.u32(3, 1);
                bytes.u32(4, key.number());
                data.iter().for_each(|data| bytes.u32(5, data.number()));
                bytes.u64(6, u64::from(*seconds) * 1000);
            }
            Expression::Forget { map, key, data } => {
                bytes.text(1, map);
                bytes.u32(3, 2);
                bytes.u32(4, key.number());
                bytes.u32(5, data.number());
            }
            Expression::Queue(number) => {
                bytes.bytes(1, &number.to_be_bytes());
                bytes.bytes(3, &QUEUE_BYPASS.to_be_bytes());
            }
            Expression::QueueTarget(number) => {
                bytes.text(1, "NFQUEUE");
                bytes.u32(2, 3);
                // `xt_NFQ_info_v3`: the first queue, the number of queues, flags; and padding.
                bytes.bytes(3, &[*number, 1, QUEUE_BYPASS, 0].map(u16::to_ne_bytes).concat());
            }
            // A counter has no attributes; all others are handled above.
            _ => {}
        }
    }
}
