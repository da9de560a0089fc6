//! Converts the entries of ingress plugins to rows of the data plane.
use super::options::IngressOptions;
use sampan_data_plane::ingress::TableChange;
use sampan_node_plugins::ingress::{Entry, EntryKey, Routing};
use std::collections::BTreeMap;

/// New values of entries; None: removed. Pools sort before the hosts that name them.
pub type ChangedEntries<'a> = BTreeMap<EntryKey, Option<&'a Entry>>;

/// Returns all entries of a routing table, and the hosts that have only closed prefixes.
pub fn all_entries<'a>(routing: &'a Routing, options: &IngressOptions) -> ChangedEntries<'a> {
    let closed = options.hosts_with_closed_prefixes();
    let closed = closed.map(|host| (EntryKey::Host(host.clone()), None));
    closed
        .chain(routing.entries().map(|entry| (entry.key(), Some(entry))))
        .collect()
}

/// Returns the rows of changed entries.
pub fn of(changed: ChangedEntries<'_>, options: &IngressOptions) -> Vec<TableChange> {
    let row = |(key, entry): (EntryKey, Option<&Entry>)| match (key, entry) {
        (EntryKey::Pool(name), Some(Entry::Pool(pool))) => TableChange::Pool(name, Some(pool.clone())),
        (EntryKey::Pool(name), _) => TableChange::Pool(name, None),
        (EntryKey::Certificate(host), Some(Entry::Certificate(certificate))) => {
            TableChange::Secret(host, Some(certificate.secret.clone()))
        }
        (EntryKey::Certificate(host), _) => TableChange::Secret(host, None),
        (EntryKey::Host(name), entry) => {
            let planned = match entry {
                Some(Entry::Host(host)) => Some(host),
                _ => None,
            };
            let host = options.host(&name, planned);
            TableChange::Host(name, host)
        }
    };
    changed.into_iter().map(row).collect()
}
