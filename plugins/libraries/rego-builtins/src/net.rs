//! The functions for ranges of IP addresses in CIDR notation.
use crate::{
    failure::{MAX_ITEMS, within},
    term::Term,
};
use ipnet::{IpAddrRange, IpNet, Ipv4AddrRange, Ipv6AddrRange};
use std::net::IpAddr;

/// As in Go, an IPv4 address that is written as `::ffff:10.0.0.1` is one of IPv4.
fn range(text: &str) -> Option<IpNet> {
    let (address, length) = text.split_once('/').filter(|(_, length)| !length.starts_with('+'))?;
    let range = IpNet::new(address.parse().ok()?, length.parse().ok()?).ok()?.trunc();
    match range.addr().to_canonical() {
        address if address == range.addr() => Some(range),
        mapped => IpNet::new(mapped, range.prefix_len().checked_sub(96)?).ok(),
    }
}

fn address(text: &str) -> Option<IpAddr> {
    Some(text.parse::<IpAddr>().ok()?.to_canonical())
}

fn has(outer: &str, inner: &str) -> Option<bool> {
    let inner = address(inner).map(IpNet::from).or_else(|| range(inner))?;
    Some(range(outer)?.contains(&inner))
}

pub fn is_valid(args: &[Term]) -> Option<Term> {
    Some(args[0].text().and_then(range).is_some().into())
}

pub fn contains(args: &[Term]) -> Option<Term> {
    has(args[0].text()?, args[1].text()?).map(Term::Bool)
}

pub fn intersects(args: &[Term]) -> Option<Term> {
    let one = range(args[0].text()?)?;
    let other = range(args[1].text()?)?;
    Some((one.contains(&other) || other.contains(&one)).into())
}

/// Returns the pairs of keys at which a range of the first argument contains an address or a range of the second.
pub fn contains_matches(args: &[Term]) -> Option<Term> {
    let outers = keyed(&args[0]);
    let inners = keyed(&args[1]);
    let mut pairs = Vec::new();
    for (outer_key, outer) in &outers {
        let outer = (*outer)?;
        for (inner_key, inner) in &inners {
            if has(outer.text()?, (*inner)?.text()?)? {
                within(pairs.len(), MAX_ITEMS)?;
                pairs.push(Term::Array(vec![outer_key.clone(), inner_key.clone()]));
            }
        }
    }
    Some(Term::Set(pairs))
}

/// A member is a text, or an array that starts with one. OPA minds another member only when it comes to it.
fn keyed(collection: &Term) -> Vec<(Term, Option<&Term>)> {
    let members: Vec<(Term, &Term)> = match collection {
        Term::Array(items) => (0..).map(|index: usize| Term::number(index)).zip(items).collect(),
        Term::Set(items) => items.iter().cloned().zip(items).collect(),
        Term::Object(pairs) => pairs.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Term::String(_) => vec![(collection.clone(), collection)],
        _ => Vec::new(),
    };
    let texts = members.into_iter().map(|(key, member)| match member {
        Term::Array(tuple) => (key, tuple.first()),
        _ => (key, member.text().and(Some(member))),
    });
    texts.collect()
}

pub fn expand(args: &[Term]) -> Option<Term> {
    let range = range(args[0].text()?)?;
    let bits = range.max_prefix_len() - range.prefix_len();
    within(2_usize.saturating_pow(bits.into()), MAX_ITEMS)?;
    let addresses: IpAddrRange = match range {
        IpNet::V4(range) => Ipv4AddrRange::new(range.network(), range.broadcast()).into(),
        IpNet::V6(range) => Ipv6AddrRange::new(range.network(), range.broadcast()).into(),
    };
    Some(Term::Set(addresses.map(|address| address.to_string().into()).collect()))
}

/// An IPv4 address without a length stands for the network of its class.
pub fn merge(args: &[Term]) -> Option<Term> {
    let read = |item: &Term| match address(item.text()?) {
        Some(IpAddr::V4(address)) => {
            let class = address.octets()[0].leading_ones().min(2) as u8;
            IpNet::new(address.into(), 8 * (class + 1)).ok()
        }
        _ => range(item.text()?),
    };
    let ranges = args[0].items()?.iter().map(read).collect::<Option<Vec<_>>>()?;
    // OPA keeps the host's bits of an address that it has not merged.
    let given = |merged: IpNet| {
        let mut parts = ranges.iter().filter(|range| merged.contains(*range));
        parts
            .next()
            .filter(|_| parts.next().is_none())
            .copied()
            .unwrap_or(merged)
    };
    let merged = IpNet::aggregate(&ranges).into_iter().map(given);
    Some(Term::Set(merged.map(|range| range.to_string().into()).collect()))
}
