//! The difference between two sums of operations: the number of changed entries of each table, and the entries.
use super::describe::{Describe, shown};
use crate::{
    cluster_bounds::ClusterBounds,
    controller::NetworkController,
    plugins::{peers::Peers, planner::Planner, slots::Slots},
};
use sampan_sandbox::{
    ingress::{self, IngressPlugin},
    network::{self, Datapath, NetworkPlugin},
    tables::{TableEntry, Tables},
};
use std::collections::{BTreeMap, BTreeSet};

/// A world whose plugins can be compared.
pub trait ComparableWorld:
    Planner<Sum = Tables<Self::Entry>, Table = <Self::Entry as TableEntry>::Table> + Send + 'static
{
    type Entry: TableEntry<Key: Send, Table: Send + 'static> + Describe + Send + 'static;

    const TABLES: &'static [Self::Table];

    fn slots(controller: &NetworkController) -> &Slots<Self>;

    /// Returns the bounds that plans are checked against.
    fn bounds(cluster_bounds: &ClusterBounds) -> &Self::Bounds;

    /// Returns the overlay's peers and their addresses.
    fn peers(_: &Peers, _: &Self::Sum) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}

impl ComparableWorld for NetworkPlugin {
    type Entry = network::Entry;

    const TABLES: &'static [network::Table] = &[
        network::Table::Routes,
        network::Table::Frontends,
        network::Table::Policies,
    ];

    fn slots(controller: &NetworkController) -> &Slots<Self> {
        &controller.slots
    }

    fn bounds(cluster_bounds: &ClusterBounds) -> &network::Bounds {
        cluster_bounds.bounds()
    }

    fn peers(peers: &Peers, datapath: &Datapath) -> BTreeMap<String, String> {
        let peers = peers.of([datapath].into_iter()).into_iter();
        peers
            .map(|(name, peer)| (name, format!("at {}", peer.address)))
            .collect()
    }
}

impl ComparableWorld for IngressPlugin {
    type Entry = ingress::Entry;

    const TABLES: &'static [ingress::Table] = &[
        ingress::Table::Hosts,
        ingress::Table::Pools,
        ingress::Table::Certificates,
    ];

    fn slots(controller: &NetworkController) -> &Slots<Self> {
        &controller.ingresses
    }

    fn bounds(cluster_bounds: &ClusterBounds) -> &ingress::Bounds {
        cluster_bounds.ingress()
    }
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Added,
    Removed,
    Changed,
}

/// A changed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedEntry {
    pub table: String,
    pub key: String,
    pub change: Change,
    /// The facts that only the current entry has, and those that only the new one has. Empty if there is no such entry.
    pub now: String,
    pub then: String,
}

/// Number of entries of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableCounts {
    pub table: String,
    pub now: usize,
    pub then: usize,
    pub added: usize,
    pub removed: usize,
    pub changed: usize,
}

/// The difference between two sums.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanDifference {
    /// The tables that have entries, now or then.
    pub tables: Vec<TableCounts>,
    /// The first changed entries.
    pub rows: Vec<ChangedEntry>,
}

impl PlanDifference {
    /// Compares the current and the new sum. Returns at most `most` rows.
    pub fn between<P: ComparableWorld>(now: &P::Sum, then: &P::Sum, peers: &Peers, most: usize) -> Self {
        let mut difference = PlanDifference::default();
        for table in P::TABLES {
            difference.tables.push(TableCounts {
                table: table.to_string(),
                now: now.count(*table),
                then: then.count(*table),
                ..TableCounts::default()
            });
        }
        for (key, (before, after)) in now.differences(then) {
            let table = P::Entry::table_of(key).to_string();
            let row = || {
                let facts = |entry: Option<&P::Entry>| entry.map(Describe::facts).unwrap_or_default();
                (key.to_string(), facts(before), facts(after))
            };
            difference.add(&table, before.is_some(), after.is_some(), most, row);
        }
        difference.add_peers(&P::peers(peers, now), &P::peers(peers, then), most);
        difference.tables.retain(|counts| counts.now + counts.then > 0);
        difference
    }

    fn add_peers(&mut self, now: &BTreeMap<String, String>, then: &BTreeMap<String, String>, most: usize) {
        const PEERS: &str = "peers";
        self.tables.push(TableCounts {
            table: PEERS.to_owned(),
            now: now.len(),
            then: then.len(),
            ..TableCounts::default()
        });
        let names: BTreeSet<&String> = now.keys().chain(then.keys()).collect();
        for name in names {
            let (before, after) = (now.get(name), then.get(name));
            if before != after {
                let facts = |fact: Option<&String>| fact.cloned().into_iter().collect();
                let row = || (format!("peer {}", name.escape_debug()), facts(before), facts(after));
                self.add(PEERS, before.is_some(), after.is_some(), most, row);
            }
        }
    }

    /// Counts a changed entry, and adds a row for it as long as the limit permits. Only rows are described, since this
    /// is slow.
    fn add(
        &mut self,
        table: &str,
        is_now: bool,
        is_then: bool,
        most: usize,
        row: impl FnOnce() -> (String, Vec<String>, Vec<String>),
    ) {
        let change = match (is_now, is_then) {
            (false, _) => Change::Added,
            (true, false) => Change::Removed,
            (true, true) => Change::Changed,
        };
        if let Some(counts) = self.tables.iter_mut().find(|counts| counts.table == table) {
            *match change {
                Change::Added => &mut counts.added,
                Change::Removed => &mut counts.removed,
                Change::Changed => &mut counts.changed,
            } += 1;
        }
        if self.rows.len() >= most {
            return;
        }
        let (key, now, then) = row();
        self.rows.push(ChangedEntry {
            table: table.to_owned(),
            key: shown([key]),
            change,
            now: shown(without(&now, &then)),
            then: shown(without(&then, &now)),
        });
    }
}

/// Returns the facts that are not among `others`.
fn without(facts: &[String], others: &[String]) -> Vec<String> {
    let others: BTreeSet<&String> = others.iter().collect();
    facts.iter().filter(|fact| !others.contains(fact)).cloned().collect()
}

#[cfg(test)]
#[path = "difference_tests.rs"]
mod tests;
