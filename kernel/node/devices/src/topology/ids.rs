//! Sets of CPUs or NUMA nodes, in the list format of cpuset(7): `0-3,8`.
use std::collections::BTreeSet;

pub type Ids = BTreeSet<u32>;

/// Linux has at most 8,192 CPUs.
const MAX: u32 = 8191;

pub fn parse(text: &str) -> Option<Ids> {
    let mut ids = Ids::new();
    for part in text.trim().split_terminator(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first: u32 = first.trim().parse().ok()?;
        let last: u32 = last.trim().parse().ok()?;
        ids.extend((first <= last && last <= MAX).then_some(first..=last)?);
    }
    Some(ids)
}

/// Returns the text that Linux prints.
pub fn format(ids: &Ids) -> String {
    let ids = Vec::from_iter(ids.iter().copied());
    let runs = ids.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    Vec::from_iter(runs).join(",")
}
