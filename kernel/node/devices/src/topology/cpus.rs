//! Chooses CPUs: packed into few sockets, NUMA nodes, caches and cores, or spread evenly over NUMA nodes.
use crate::topology::{Ids, Machine, machine::Groups, policies::Options};
use std::cmp::Reverse;

/// Returns `count` of the free CPUs, or all if they are fewer.
pub fn choose(machine: &Machine, options: Options, free: &Ids, count: usize) -> Ids {
    let nodes: Groups = machine.nodes.values().map(|node| node.cpus.clone()).collect();
    let mut levels = vec![&machine.sockets, &nodes];
    levels.extend(options.by_cache.then_some(&machine.caches));
    levels.push(&machine.cores);
    // A socket may have several NUMA nodes, or the reverse.
    levels.sort_by_key(|groups| Reverse(groups.iter().map(Ids::len).max()));
    let unit = if options.whole_cores {
        machine.threads_per_core()
    } else {
        1
    };
    let shares = options
        .distribute
        .then(|| even_shares(&nodes, free, count / unit, unit))
        .flatten();
    let shares = shares.unwrap_or_else(|| vec![(free.clone(), count)]);
    shares
        .into_iter()
        .flat_map(|(free, count)| pack(machine, &levels, free, count))
        .collect()
}

/// Descends into the fullest group that has room, so that large gaps remain. While none has, it takes the emptiest whole.
fn pack(machine: &Machine, levels: &[&Groups], mut free: Ids, count: usize) -> Ids {
    let Some((groups, lower)) = levels.split_first() else {
        return free.into_iter().take(count).collect();
    };
    let mut parts = Vec::from_iter(groups.iter().map(|group| group & &free));
    parts.sort_by_key(|part| Reverse(part.len()));
    let mut taken = Ids::new();
    let threads = machine.threads_per_core();
    for (index, largest) in parts.iter().enumerate() {
        let rest = count - taken.len();
        let splits_cores = |part: &Ids| machine.whole_cores(part).len() < rest - rest % threads;
        let fitting = parts[index..].iter().filter(|part| part.len() >= rest);
        if let Some(best) = fitting.min_by_key(|part| (splits_cores(part), part.len())) {
            free.clone_from(best);
            break;
        }
        taken.extend(largest);
    }
    &taken | &pack(machine, lower, &free - &taken, count - taken.len())
}

/// Divides units of CPUs evenly among as few NUMA nodes as possible. Returns the free CPUs of each, with its share.
fn even_shares(nodes: &Groups, free: &Ids, units: usize, unit: usize) -> Option<Vec<(Ids, usize)>> {
    let mut parts = Vec::from_iter(nodes.iter().map(|node| node & free));
    parts.sort_by_key(|part| Reverse(part.len()));
    (1..=parts.len()).find_map(|width| {
        let shares = parts[..width].iter().enumerate().map(|(index, part)| {
            let share = (units / width + usize::from(index < units % width)) * unit;
            (share <= part.len()).then(|| (part.clone(), share))
        });
        shares.collect()
    })
}
