//! Functions of lists, and of lists as sets.
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
    operators,
    tree::Operator,
};
use std::cmp::Ordering;

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    match (name, arguments) {
        ("lists.range", [V::Int(count)]) => {
            budget.charge(usize::try_from(*count).unwrap_or(0))?;
            Ok(V::list((0..*count).map(V::Int).collect()))
        }
        (_, [list, rest @ ..]) if list.is_list() => of_items(name, list.items(budget)?, rest, budget),
        _ => Err(EvalError::NoOverload),
    }
}

fn of_items<'a>(name: &str, mut items: Vec<V<'a>>, rest: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    Ok(match (name, rest) {
        ("first", []) => V::optional(items.into_iter().next()),
        ("last", []) => V::optional(items.pop()),
        ("reverse", []) => V::list(items.into_iter().rev().collect()),
        ("sort", []) => sorted(items.into_iter().map(|item| (item.clone(), item)).collect(), budget)?,
        ("isSorted", []) => {
            let orders = items.windows(2).map(|pair| pair[0].compare(&pair[1], budget));
            V::Bool(orders.collect::<Evaluated<Vec<_>>>()?.into_iter().all(Ordering::is_le))
        }
        ("sum", []) => {
            let first = items.pop().unwrap_or(V::Int(0));
            items
                .iter()
                .try_fold(first, |sum, item| operators::apply(Operator::Add, &sum, item, budget))?
        }
        ("min", []) => extreme(name, Ordering::Less, items, budget)?,
        ("max", []) => extreme(name, Ordering::Greater, items, budget)?,
        ("indexOf" | "lastIndexOf", [wanted]) => {
            let same = items.iter().map(|item| item.equals(wanted, budget));
            let same = same.collect::<Evaluated<Vec<_>>>()?;
            let at = if name == "indexOf" {
                same.iter().position(|same| *same)
            } else {
                same.iter().rposition(|same| *same)
            };
            at.map_or(V::Int(-1), V::count)
        }
        ("slice", [V::Int(start), V::Int(end)]) => V::list(sliced(&items, *start, *end)?),
        ("distinct", []) => V::list(distinct(items, budget)?),
        ("flatten", []) => V::list(flattened(items, 1, budget)?),
        ("flatten", [V::Int(depth @ 0..)]) => V::list(flattened(items, *depth, budget)?),
        ("sets.contains" | "sets.equivalent" | "sets.intersects", [other]) => {
            V::Bool(compare_sets(name, &items, &other.items(budget)?, budget)?)
        }
        _ => return Err(EvalError::NoOverload),
    })
}

/// Returns the item that compares as `better` with all others. `name` is the function's.
fn extreme<'a>(name: &str, better: Ordering, mut items: Vec<V<'a>>, budget: &mut Budget) -> Evaluated<V<'a>> {
    let first = items
        .pop()
        .ok_or_else(|| EvalError::failed(format!("{name} called on empty list")))?;
    items.into_iter().try_fold(first, |best, item| {
        let order = item.compare(&best, budget)?;
        Ok(if order == better { item } else { best })
    })
}

fn sliced<'a>(items: &[V<'a>], start: i64, end: i64) -> Evaluated<Vec<V<'a>>> {
    let range = usize::try_from(start).ok().zip(usize::try_from(end).ok());
    let part = range.and_then(|(start, end)| items.get(start..end));
    part.map(<[_]>::to_vec)
        .ok_or_else(|| EvalError::failed(format!("cannot slice({start}, {end})")))
}

fn distinct<'a>(items: Vec<V<'a>>, budget: &mut Budget) -> Evaluated<Vec<V<'a>>> {
    let mut distinct = Vec::new();
    for item in items {
        if !item.is_in(&distinct, budget)? {
            distinct.push(item);
        }
    }
    Ok(distinct)
}

fn compare_sets<'a>(name: &str, items: &[V<'a>], others: &[V<'a>], budget: &mut Budget) -> Evaluated<bool> {
    let shared = count_in(others, items, budget)?;
    Ok(match name {
        "sets.intersects" => shared > 0,
        "sets.contains" => shared == others.len(),
        _ => shared == others.len() && count_in(items, others, budget)? == items.len(),
    })
}

fn count_in<'a>(wanted: &[V<'a>], items: &[V<'a>], budget: &mut Budget) -> Evaluated<usize> {
    wanted
        .iter()
        .map(|item| item.is_in(items, budget).map(usize::from))
        .sum()
}

fn flattened<'a>(items: Vec<V<'a>>, depth: i64, budget: &mut Budget) -> Evaluated<Vec<V<'a>>> {
    let mut flat = Vec::new();
    for item in items {
        if depth > 0 && item.is_list() {
            flat.extend(flattened(item.items(budget)?, depth - 1, budget)?);
        } else {
            flat.push(item);
        }
    }
    Ok(flat)
}

/// Sorts items by the keys beside them.
pub(crate) fn sorted<'a>(mut pairs: Vec<(V<'a>, V<'a>)>, budget: &mut Budget) -> Evaluated<V<'a>> {
    // The keys are checked and charged first, since the comparisons of the sort itself cannot fail.
    let rounds = pairs.len().max(2).ilog2();
    for (_, key) in &pairs {
        if key.type_name() != pairs[0].1.type_name() {
            return Err(EvalError::failed("the items to sort must have the same type"));
        }
        (0..rounds).try_for_each(|_| budget.charge(1).and(key.compare(key, budget)).map(drop))?;
    }
    pairs.sort_by(|(_, one), (_, other)| one.compare(other, &mut Budget::default()).unwrap_or(Ordering::Equal));
    Ok(V::list(pairs.into_iter().map(|(item, _)| item).collect()))
}
