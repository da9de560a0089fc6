//! Makes this machine the router of a throwaway cluster's subnet, with a table that ends with this process.
use super::{
    forwarding,
    nft::{
        Batch, Expression, Hook, HookPoint, Register, Socket, Verdict,
        expression::{Meta, STATE_ESTABLISHED, STATE_RELATED},
    },
    registers::{SCRATCH, bits, rule, verdict},
};
use sampan_node_plugins::network::Family;
use std::io;

pub struct Masquerade {
    _owner: Socket,
    /// IP forwarding was disabled before.
    pub has_enabled_forwarding: bool,
}

impl Masquerade {
    /// Gives connections from the interface `link` this machine's address. Only this machine can open connections to it, and the
    /// interfaces whose names begin with `peers`.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn create(link: &str, peers: &str) -> io::Result<Self> {
        let begins = |name: Meta, start: &str| {
            vec![
                Expression::Meta(name, Register(0)),
                Expression::Equal(Register(0), start.as_bytes().to_vec()),
            ]
        };

        let point = |hook, priority, is_nat| Some(HookPoint { hook, priority, is_nat });
        let whole = format!("{link}\0");
        let mut batch = Batch::new(link, None);
        batch.owned_table();

        batch.chain("leaving", point(Hook::Postrouting, 100, true));
        batch.rule(
            "leaving",
            &rule([begins(Meta::InputName, &whole), vec![Expression::Masquerade]]),
        );

        batch.chain("entering", point(Hook::Forward, 0, false));
        batch.rule(
            "entering",
            &rule([begins(Meta::InputName, peers), verdict(Verdict::Accept)]),
        );
        let is_new = bits(Expression::State(SCRATCH), STATE_ESTABLISHED | STATE_RELATED, true);
        batch.rule(
            "entering",
            &rule([begins(Meta::OutputName, &whole), is_new, verdict(Verdict::Drop)]),
        );

        let mut owner = Socket::open()?;
        owner.submit(&mut batch)?;
        Ok(Masquerade {
            _owner: owner,
            has_enabled_forwarding: forwarding::enable([Family::V4].into_iter()).map_err(io::Error::other)?,
        })
    }
}
