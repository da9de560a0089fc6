//! The functions for ranges, subsets and graphs.
use crate::{
    failure::{MAX_BYTES, MAX_ITEMS, within},
    term::Term,
};

pub fn range_step(args: &[Term]) -> Option<Term> {
    let from = args[0].integer()?;
    let to = args[1].integer()?;
    let is_huge = matches!(&args[2], Term::Number(text) if text.bytes().all(|digit| digit.is_ascii_digit()));
    let step = args[2]
        .integer()
        .or(is_huge.then_some(i64::MAX))
        .filter(|step| *step > 0)?;
    let steps = from.abs_diff(to) / step.unsigned_abs();
    within(steps.try_into().unwrap_or(usize::MAX), MAX_ITEMS)?;
    let step = i128::from(if to < from { -step } else { step });
    let numbers = (0..=steps).map(|index| Term::number(i128::from(from) + i128::from(index) * step));
    Some(Term::Array(numbers.collect()))
}

/// The arguments are the whole and the part.
pub fn subset(args: &[Term]) -> Option<Term> {
    match args {
        // In OPA, an empty array does not even have the empty set.
        [Term::Array(whole), Term::Set(part)] => Some((!whole.is_empty() && has_all(whole, part)).into()),
        _ => has_part(&args[0], &args[1]).map(Term::Bool),
    }
}

/// Returns `None` unless both are collections of one type. The part of an array has no gaps.
fn has_part(whole: &Term, part: &Term) -> Option<bool> {
    Some(match (whole, part) {
        (Term::Set(whole), Term::Set(part)) => has_all(whole, part),
        (Term::Array(whole), Term::Array(part)) => {
            let is_part = |window: &[Term]| window.iter().zip(part).all(|(one, other)| one.equals(other));
            part.is_empty() || whole.windows(part.len()).any(is_part)
        }
        (Term::Object(whole), Term::Object(part)) => {
            let whole = Sorted::new(whole);
            let has = |own: &Term, value| has_part(own, value).unwrap_or_else(|| own.equals(value));
            part.iter()
                .all(|(key, value)| whole.get(key).is_some_and(|own| has(own, value)))
        }
        _ => return None,
    })
}

fn has_all(whole: &[Term], part: &[Term]) -> bool {
    let mut whole = Vec::from_iter(whole);
    whole.sort_by(|one, other| one.compare(other));
    part.iter()
        .all(|item| whole.binary_search_by(|own| own.compare(item)).is_ok())
}

/// The fields of an object, by their keys.
struct Sorted<'a>(Vec<&'a (Term, Term)>);

impl<'a> Sorted<'a> {
    fn new(pairs: &'a [(Term, Term)]) -> Self {
        let mut pairs = Vec::from_iter(pairs);
        pairs.sort_by(|one, other| one.0.compare(&other.0));
        Sorted(pairs)
    }

    fn get(&self, key: &Term) -> Option<&'a Term> {
        Some(&self.0[self.0.binary_search_by(|pair| pair.0.compare(key)).ok()?].1)
    }
}

/// The arguments are the neighbours of each vertex, and the roots. A path ends before a vertex that it has visited already, or
/// that the graph lacks.
pub fn reachable_paths(args: &[Term]) -> Option<Term> {
    let graph = Sorted::new(args[0].pairs()?);
    let roots = args[1].items()?.iter().filter(|root| graph.get(root).is_some());
    let mut pending = Vec::from_iter(roots.map(|root| vec![root]));
    let mut paths = Vec::new();
    let mut bytes = 0;
    while let Some(path) = pending.pop() {
        let neighbours = graph.get(path.last()?)?.items().unwrap_or_default();
        let mut ends = neighbours.is_empty();
        let size: usize = path.iter().map(|vertex| vertex.measure().0).sum();
        for next in neighbours {
            bytes += size;
            within(bytes, MAX_BYTES)?;
            if graph.get(next).is_none() || path.iter().any(|vertex| vertex.equals(next)) {
                ends = true;
            } else {
                pending.push([&path[..], &[next]].concat());
            }
        }
        if ends {
            paths.push(Term::Array(path.into_iter().cloned().collect()));
        }
    }
    Some(Term::set(paths))
}
