//! The record of a namespace's hosts, which outlives its Ingresses. Each host of it competes as the Ingress did that had it.
use super::{Claims, Id, Use, wildcard_of};
use crate::list;

/// Size limit of a record, which is half of what the annotations of an object may have. Bytes.
const MAX_RECORD: usize = 128 << 10;

impl Claims {
    /// Reads a value of [`OWNED_HOSTS`](super::OWNED_HOSTS).
    pub fn of_record<'a>(namespace: &'a str, record: &'a str) -> impl Iterator<Item = Self> {
        list(record).filter_map(move |item| {
            let mut words = item.split(' ');
            let (host, since) = words.next()?.split_once('=')?;
            let mut claims = Claims::new(Id::of_record(namespace, host), since, None);
            claims.shared_with = words.map(str::to_owned).collect();
            claims.add(host, Use::Rules);
            Some(claims)
        })
    }

    pub fn is_record(&self) -> bool {
        self.id.recorded_host().is_some()
    }

    /// Returns the items of its consent that concern one of its hosts. One with a space names no namespace.
    pub fn guests_of<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a str> {
        let concerns = move |limit: &str| limit == host || wildcard_of(limit).is_some_and(|wider| wider == host);
        let items = self.shared_with.iter().map(String::as_str);
        items.filter(move |item| !item.contains(' ') && item.split_once('/').is_none_or(|(_, limit)| concerns(limit)))
    }
}

/// Returns a record without some hosts; `None` if it lacks one of them.
pub fn released(record: &str, hosts: &str) -> Option<String> {
    let is_of = |item: &str, host: &str| item.split_once('=').is_some_and(|(own, _)| own == host);
    let has_all = list(hosts).all(|host| list(record).any(|item| is_of(item, host)));
    let kept = list(record).filter(|item| !list(hosts).any(|host| is_of(item, host)));
    has_all.then(|| Vec::from_iter(kept).join(","))
}

/// A host in a record. If there is no room for all, the lesser ones are kept.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item<'a> {
    pub lacks_ingress: bool,
    pub since: u64,
    pub host: &'a str,
    pub guests: Vec<&'a str>,
}

/// Returns the value of [`OWNED_HOSTS`](super::OWNED_HOSTS). It is sorted by host, so that it stays the same when an Ingress is deleted.
pub(super) fn text_of(mut items: Vec<Item<'_>>) -> String {
    items.sort_unstable();

    let mut texts = Vec::new();
    let mut room = MAX_RECORD;
    for item in items {
        let mut text = format!("{}={}", item.host, item.since);
        text.extend(item.guests.into_iter().flat_map(|guest| [" ", guest]));
        if let Some(left) = room.checked_sub(text.len() + 1) {
            room = left;
            texts.push(text);
        }
    }

    texts.sort_unstable();
    texts.join(",")
}
