//! The desired routing table, as the sum of operations, and the display of its keys.
use super::{Entry, EntryKey, HostKey, HostName, Op, RouteKey, Table};
use crate::tables::{Tables, short, tabled};
use std::fmt::{Display, Formatter, Result};

/// Entries by key, table by table.
pub type Routing = Tables<Entry>;

impl EntryKey {
    pub fn table(&self) -> Table {
        match self {
            EntryKey::Pool(_) => Table::Pools,
            EntryKey::Route(_) => Table::Routes,
            EntryKey::Host(_) => Table::Hosts,
            EntryKey::Listener(_) => Table::Listeners,
        }
    }
}

tabled!();

impl HostName {
    /// Parses the host of an Ingress' rule.
    pub fn of_rule(text: &str) -> Self {
        match text.strip_prefix("*.") {
            Some(domain) => HostName::Wildcard(domain.to_owned()),
            None if text.is_empty() => HostName::Any,
            None => HostName::Exact(text.to_owned()),
        }
    }
}

impl Display for HostName {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            HostName::Exact(name) => write!(f, "{}", name.escape_debug()),
            HostName::Wildcard(name) | HostName::Suffix(name) => write!(f, "*.{}", name.escape_debug()),
            HostName::Any => f.write_str("*"),
        }
    }
}

impl Display for EntryKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let within = |name: &str| match name {
            "" => String::new(),
            name => format!(" in {}", short(name)),
        };
        match self {
            EntryKey::Pool(name) => write!(f, "pool {}", short(name)),
            EntryKey::Route(RouteKey { group, host, id }) => {
                write!(f, "route {} of host {host}{}", short(id), within(group))
            }
            EntryKey::Host(HostKey { listener, name }) => write!(f, "host {name}{}", within(listener)),
            EntryKey::Listener(name) => write!(f, "listener {}", short(name)),
        }
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(match self {
            Table::Pools => "pools",
            Table::Routes => "routes",
            Table::Hosts => "hosts",
            Table::Listeners => "listeners",
        })
    }
}
