//! Finds the chains of other programs that drop packets by default. A packet must pass the chains of all tables, so no
//! rule in our own table can overrule them.
use super::{
    Bytes, F_DUMP, Hook, Socket,
    message::{INET, NFTABLES, attribute, attributes},
    query::{GET_CHAIN, GET_RULE, number},
};
use std::io;

/// The families of tables, with their names in `nft`.
const FAMILIES: [(u8, &str); 3] = [(INET, "inet"), (2, "ip"), (10, "ip6")];

/// `NF_DROP`
const DROP: u32 = 0;

/// A chain for forwarded or incoming packets that drops those which none of its rules accepts.
pub(crate) struct DroppingChain {
    pub family: &'static str,
    pub table: String,
    pub name: String,
    /// The chain sees the packets for this machine, not the forwarded ones.
    pub is_input: bool,
}

/// Lists such chains in the thread's network namespace.
pub(crate) fn dropping_chains() -> io::Result<Vec<DroppingChain>> {
    Socket::open()?.again(|socket| {
        let mut found = Vec::new();
        for (code, family) in FAMILIES {
            let mut chains = Vec::new();
            socket.ask_of(
                NFTABLES | GET_CHAIN,
                F_DUMP,
                code,
                |_| {},
                |chain| chains.push(chain.to_vec()),
            )?;

            for chain in chains {
                let hook = attribute(&chain, 4).and_then(|hook| number(hook, 1));
                if hook != Some(Hook::Forward as u32) && hook != Some(Hook::Input as u32) {
                    continue;
                }

                let table = text(&chain, 1).to_owned();
                let name = text(&chain, 3).to_owned();
                let mut drops = number(&chain, 5) == Some(DROP);
                let select = |bytes: &mut Bytes| {
                    bytes.text(1, &table);
                    bytes.text(2, &name);
                };
                socket.ask_of(NFTABLES | GET_RULE, F_DUMP, code, select, |rule| {
                    drops |= drops_all(rule)
                })?;

                let is_input = hook == Some(Hook::Input as u32);
                found.extend(drops.then_some(DroppingChain {
                    family,
                    table,
                    name,
                    is_input,
                }));
            }
        }

        Ok(found)
    })
}

/// Returns whether a rule drops or rejects without a condition.
fn drops_all(rule: &[u8]) -> bool {
    let first = attributes(attribute(rule, 4).unwrap_or_default())
        .map(|(_, expression)| (text(expression, 1), attribute(expression, 2).unwrap_or_default()))
        .find(|(name, _)| !matches!(*name, "counter" | "log"));
    let verdict = |data| number(attribute(attribute(data, 2)?, 2)?, 1);
    match first {
        Some(("reject", _)) => true,
        Some(("target", data)) => text(data, 1) == "REJECT",
        Some(("immediate", data)) => verdict(data) == Some(DROP),
        _ => false,
    }
}

fn text(bytes: &[u8], kind: u16) -> &str {
    let text = std::str::from_utf8(attribute(bytes, kind).unwrap_or_default());
    text.unwrap_or_default().trim_end_matches('\0')
}
