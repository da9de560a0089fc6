//! Temporary copies of the base chains, so that no packet skips both tables while one replaces the other.
//!
//! A transaction takes effect at one instant, but a packet can be between two chains of a hook then. If it has passed the new
//! table's chain, which was still empty, the old table's chain is empty when it arrives there: it would be neither translated nor
//! checked against policies. So the transaction also adds a copy of each new chain that runs after the old one, and a second
//! transaction deletes the copies.
//!
//! Keeps the invariant N12 of `docs/internals/networking.md`.
use super::{
    changes::Changes,
    nft::{Batch, HookPoint},
};

/// Distance between the priorities of a chain and its copy. Tables of earlier releases have chains up to 39 later than ours.
const PRIORITY_OFFSET: i32 = 40;

fn copy_of(chain: &str) -> String {
    format!("{chain}-copy")
}

/// Adds the copies to the batch that creates the table.
pub(super) fn add_copies(table: &Changes, batch: &mut Batch) {
    for (name, point, rules) in table.base_chains() {
        let name = copy_of(name);
        let priority = point.priority + PRIORITY_OFFSET;
        batch.chain(&name, Some(HookPoint { priority, ..point }));
        rules.iter().for_each(|rule| batch.rule(&name, rule));
    }
}

pub(super) fn delete_copies(table: &Changes, batch: &mut Batch) {
    for (name, ..) in table.base_chains() {
        let name = copy_of(name);
        batch.flush_chain(&name);
        batch.delete_chain(&name);
    }
}
