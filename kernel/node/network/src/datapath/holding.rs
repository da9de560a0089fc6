//! A second table, which sends the first packets of connections to some frontends to a queue.
//!
//! Its chains run before those that refuse and balance connections. So a packet that is released meets the frontend as
//! it is by then, and all policies. The table exists only while it is needed, and ends with this process.
use super::{
    layout::kind,
    nft::{
        Batch, Element, Expression, Hook, HookPoint, Socket, Verdict,
        expression::STATE_NEW,
        set::{Field, MapValue},
    },
    registers::{FAMILIES, PacketRegisters, SCRATCH, bits, named, rule, verdict},
    rules::is_local,
    services::{bytes, family},
};
use sampan_node_plugins::network::{Family, FrontendKey};
use std::{collections::BTreeSet, io};

/// After connection tracking, and before the chain `refusing`.
const PRIORITY: i32 = -149;

const HELD: &str = "held";

pub(crate) struct HoldingTable {
    socket: Socket,
    name: String,
    held: BTreeSet<FrontendKey>,
}

impl HoldingTable {
    /// Creates the table for the queue with this number.
    pub(crate) fn create(queue: u16) -> io::Result<Self> {
        let mut table = HoldingTable {
            socket: Socket::open()?,
            name: format!("sampan-holding-{queue}"),
            held: BTreeSet::new(),
        };
        table
            .lay_out(&Expression::Queue(queue))
            .or_else(|_| table.lay_out(&Expression::QueueTarget(queue)))?;
        Ok(table)
    }

    fn lay_out(&mut self, enqueue: &Expression) -> io::Result<()> {
        let mut batch = Batch::new(&self.name, None);
        batch.owned_table();
        for family in FAMILIES {
            let key: &'static [Field] = match family {
                Family::V4 => &[Field::V4, Field::Protocol, Field::Port],
                Family::V6 => &[Field::V6, Field::Protocol, Field::Port],
            };
            batch.set(&kind(named(HELD, family), key, MapValue::Keys));
        }
        for (chain, hook) in [("holding", Hook::Prerouting), ("holding-own", Hook::Output)] {
            let point = HookPoint {
                hook,
                priority: PRIORITY,
                is_nat: false,
            };
            batch.chain(chain, Some(point));
            rules(enqueue).iter().for_each(|rule| batch.rule(chain, rule));
        }
        Ok(self.socket.submit(&mut batch)?)
    }

    /// Holds the connections to exactly these frontends.
    pub(crate) fn set(&mut self, held: BTreeSet<FrontendKey>) -> io::Result<()> {
        if held == self.held {
            return Ok(());
        }
        let mut batch = Batch::new(&self.name, None);
        for key in self.held.symmetric_difference(&held) {
            let set = named(HELD, family(key));
            let element = Element::key(bytes(key));
            if held.contains(key) {
                batch.add(&set, [(u32::MAX, &element)]);
            } else {
                batch.remove(&set, [(u32::MAX, &element)]);
            }
        }
        self.socket.submit(&mut batch)?;
        self.held = held;
        Ok(())
    }
}

fn rules(enqueue: &Expression) -> Vec<Vec<Expression>> {
    let is_known = bits(Expression::State(SCRATCH), STATE_NEW, true);
    let mut rules = vec![rule([is_known, verdict(Verdict::Accept)])];
    for family in FAMILIES {
        let registers = PacketRegisters(family);
        let hold = |at_node: bool| {
            let is_held = vec![Expression::In(named(HELD, family), registers.destination())];
            let local = if at_node { is_local() } else { Vec::new() };
            rule([
                registers.is_family(),
                registers.load_frontend(at_node),
                is_held,
                local,
                vec![enqueue.clone()],
            ])
        };
        // The agent proxies node ports at the loopback addresses, and this table holds the proxy's own connection.
        let skip = rule([registers.is_family(), registers.is_loopback(), verdict(Verdict::Accept)]);
        rules.extend([hold(false), skip, hold(true)]);
    }
    rules
}
