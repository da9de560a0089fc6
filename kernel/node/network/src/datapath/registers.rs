//! Registers for the parts of a packet's addresses, and building blocks of rules.
use super::nft::{Expression, Register, Verdict, expression::*};
use sampan_node_plugins::network::Family;

pub(super) const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

/// Register for short-lived values.
pub(super) const SCRATCH: Register = Register(15);

/// Returns a name with its family, such as `inside4`.
pub(super) fn named(name: &str, family: Family) -> String {
    match family {
        Family::V4 => format!("{name}4"),
        Family::V6 => format!("{name}6"),
    }
}

/// Registers for the parts of a packet's addresses: source, destination, protocol, port, backend and its port. They are
/// adjacent, so that ranges of them are keys of maps.
#[derive(Clone, Copy)]
pub(super) struct PacketRegisters(pub(super) Family);

impl PacketRegisters {
    fn width(self) -> u8 {
        match self.0 {
            Family::V4 => 1,
            Family::V6 => 4,
        }
    }

    pub(super) fn source(self) -> Register {
        Register(0)
    }

    pub(super) fn destination(self) -> Register {
        Register(self.width())
    }

    pub(super) fn protocol(self) -> Register {
        Register(2 * self.width())
    }

    pub(super) fn port(self) -> Register {
        Register(2 * self.width() + 1)
    }

    /// Also holds the number of a place.
    pub(super) fn backend(self) -> Register {
        Register(2 * self.width() + 2)
    }

    pub(super) fn backend_port(self) -> Register {
        Register(3 * self.width() + 2)
    }

    pub(super) fn load_source(self) -> Expression {
        self.load_source_to(self.source())
    }

    pub(super) fn load_source_to(self, to: Register) -> Expression {
        match self.0 {
            Family::V4 => Expression::Payload(Layer::Network, 12, 4, to),
            Family::V6 => Expression::Payload(Layer::Network, 8, 16, to),
        }
    }

    pub(super) fn load_destination(self) -> Expression {
        match self.0 {
            Family::V4 => Expression::Payload(Layer::Network, 16, 4, self.destination()),
            Family::V6 => Expression::Payload(Layer::Network, 24, 16, self.destination()),
        }
    }

    /// Loads the hop limit, which IPv4 calls the time to live, into [`SCRATCH`].
    pub(super) fn load_hop_limit(self) -> Expression {
        match self.0 {
            Family::V4 => Expression::Payload(Layer::Network, 8, 1, SCRATCH),
            Family::V6 => Expression::Payload(Layer::Network, 7, 1, SCRATCH),
        }
    }

    /// Loads the key of a frontend: the packet's destination, or the same port at any address of the node.
    pub(super) fn load_frontend(self, at_node: bool) -> Vec<Expression> {
        let destination = if at_node {
            Expression::Value(self.destination(), vec![0; usize::from(self.width()) * 4])
        } else {
            self.load_destination()
        };
        vec![
            destination,
            Expression::Meta(Meta::Protocol, self.protocol()),
            Expression::Payload(Layer::Transport, 2, 2, self.port()),
        ]
    }

    /// Loads the key of the sentinel frontend, which no packet can have as its destination.
    pub(super) fn load_sentinel(self) -> Vec<Expression> {
        vec![
            Expression::Value(self.destination(), vec![0; usize::from(self.width()) * 4]),
            Expression::Value(self.protocol(), number(0)),
            Expression::Value(self.port(), number(0)),
        ]
    }

    /// Returns the sentinel's key for maps.
    pub(super) fn sentinel_key(self) -> Vec<u8> {
        vec![0; usize::from(self.width()) * 4 + 8]
    }

    pub(super) fn is_family(self) -> Vec<Expression> {
        let number = match self.0 {
            Family::V4 => 2,
            Family::V6 => 10,
        };
        vec![
            Expression::Meta(Meta::Family, SCRATCH),
            Expression::Equal(SCRATCH, vec![number]),
        ]
    }

    pub(super) fn is_loopback(self) -> Vec<Expression> {
        match self.0 {
            Family::V4 => vec![
                Expression::Payload(Layer::Network, 16, 1, SCRATCH),
                Expression::Equal(SCRATCH, vec![127]),
            ],
            Family::V6 => {
                let mut one = vec![0; 16];
                one[15] = 1;
                vec![self.load_destination(), Expression::Equal(self.destination(), one)]
            }
        }
    }
}

/// Joins parts into a rule.
pub(super) fn rule(parts: impl IntoIterator<Item = Vec<Expression>>) -> Vec<Expression> {
    parts.into_iter().flatten().collect()
}

pub(super) fn verdict(verdict: Verdict) -> Vec<Expression> {
    vec![Expression::Verdict(verdict)]
}

pub(super) fn goto(chain: String) -> Vec<Expression> {
    verdict(Verdict::Goto(chain))
}

pub(super) fn number(value: u32) -> Vec<u8> {
    value.to_ne_bytes().to_vec()
}

/// Executes the verdict that a map has for the number in the scratch register, if there is one. The number takes a
/// detour through the packet's priority, because the program `nft` crashes when it lists a rule that uses one map's
/// value as another map's key. Only the first packet of a connection gets here, and the kernel resets its priority
/// anyway when it forwards the packet.
pub(super) fn act(map: &str) -> Vec<Expression> {
    vec![
        Expression::SetPriority(SCRATCH),
        Expression::Meta(Meta::Priority, SCRATCH),
        Expression::VerdictMap(map.to_owned(), SCRATCH),
    ]
}

/// Resets the priority that [`act`] has changed.
pub(super) fn no_priority() -> Vec<Expression> {
    vec![Expression::Value(SCRATCH, number(0)), Expression::SetPriority(SCRATCH)]
}

/// Matches if any bit of the mask is set, or, with `none`, if no bit is set.
pub(super) fn bits(load: Expression, mask: u32, none: bool) -> Vec<Expression> {
    let keep = Expression::Bits(SCRATCH, number(mask), number(0));
    let nothing = number(0);
    let compare = if none {
        Expression::Equal(SCRATCH, nothing)
    } else {
        Expression::Unequal(SCRATCH, nothing)
    };
    vec![load, keep, compare]
}
/// The bit of the packet mark for packets that leave with the node's address. kube-proxy uses the same.
pub(super) const MASQUERADE_MARK: u32 = 0x4000;

/// Sets [`MASQUERADE_MARK`].
pub(super) fn mark() -> Vec<Expression> {
    vec![
        Expression::Meta(Meta::Mark, SCRATCH),
        Expression::Bits(SCRATCH, number(!MASQUERADE_MARK), number(MASQUERADE_MARK)),
        Expression::SetMark(SCRATCH),
    ]
}
