//! Finds the fewest NUMA nodes that hold a request.
use crate::topology::{Amounts, Claim, Ids, Resource};
use std::collections::BTreeMap;

/// Most sets of one size that are tried. Up to 12 NUMA nodes have no more.
const MAX_SETS: usize = 1000;

/// The part of a resource that is close to each of these NUMA nodes. Only devices have several, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    pub nodes: Ids,
    pub total: u64,
    pub free: u64,
}

pub type Pools = BTreeMap<Resource, Vec<Pool>>;

/// Returns the smallest allowed sets of NUMA nodes whose pools hold all amounts, the lowest first.
pub fn narrowest(
    wanted: &Amounts,
    pools: &Pools,
    measure: fn(&Pool) -> u64,
    allows: impl Fn(&Ids) -> bool,
) -> Vec<Ids> {
    let of = |resource: &Resource| pools.get(resource).into_iter().flatten();
    let holds = |set: &Ids| {
        let within = |resource| {
            of(resource)
                .filter(|pool| !pool.nodes.is_disjoint(set))
                .map(measure)
                .sum::<u64>()
        };
        wanted.iter().all(|(resource, amount)| within(resource) >= *amount)
    };

    let useful = wanted.keys().flat_map(of).filter(|pool| pool.total > 0);
    let all: Ids = useful.flat_map(|pool| &pool.nodes).copied().collect();
    let mut sets = Vec::from_iter(holds(&all).then(Ids::new));

    while !sets.is_empty() {
        let larger = sets.iter().flat_map(|set| {
            let higher = all.iter().filter(move |node| Some(*node) > set.last());
            higher.map(move |node| set | &Ids::from([*node]))
        });
        sets = larger.take(MAX_SETS).collect();
        let found = Vec::from_iter(sets.iter().filter(|set| holds(set) && allows(set)).cloned());
        if !found.is_empty() {
            return found;
        }
    }

    Vec::new()
}

/// Returns whether no resource would fit on fewer NUMA nodes of an empty machine. All kinds of memory count as one.
pub fn is_preferred(nodes: &Ids, wanted: &Amounts, pools: &Pools) -> bool {
    wanted.keys().all(|resource| {
        let mut part = wanted.clone();
        part.retain(|other, _| other == resource || other.is_memory() && resource.is_memory());
        narrowest(&part, pools, |pool| pool.total, |_| true)
            .iter()
            .all(|least| least.len() >= nodes.len())
    })
}

/// Takes an amount from the pools on these NUMA nodes, which hold it.
pub fn claim(resource: &Resource, mut rest: u64, pools: &Pools, nodes: &Ids) -> Vec<Claim> {
    let close = pools
        .get(resource)
        .into_iter()
        .flatten()
        .filter(|pool| !pool.nodes.is_disjoint(nodes));
    let claims = close.map(|pool| {
        let amount = pool.free.min(rest);
        rest -= amount;
        Claim {
            resource: resource.clone(),
            nodes: pool.nodes.clone(),
            amount,
        }
    });
    claims.filter(|claim| claim.amount > 0).collect()
}
