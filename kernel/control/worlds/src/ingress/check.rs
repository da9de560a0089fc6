//! Checks ingress plans, before any operation is applied.
//!
//! A refusal stops the changes of all tenants, so only what endangers the node is refused. The proxy answers for a route with
//! any other mistake.
//!
//! Keeps the invariant I2 of `docs/internals/networking.md`.
use super::{Bounds, Entry, HostName, Listener, Op, Path, Pool, Route, Routing, Table, may_be_backend};
use crate::tables::{EntriesAfterPlan, short};
use network_annotations::ingress::{MAX_PATH_BYTES, is_rootless_pod};
use sampan_api::{is_name, ranges::NODE_PORTS};
use sampan_sandbox::{InvalidAnswer, invalid};

pub const MAX_BACKENDS: usize = 10_000;

/// Limit of a name, in bytes.
pub const MAX_NAME_BYTES: usize = 1024;

/// Checks a plan of a plugin that fills these tables.
///
/// # Errors
/// The first refused operation, and why.
pub fn check(ops: &[Op], tables: &[Table], bounds: &Bounds, routing: &Routing) -> Result<(), InvalidAnswer> {
    let check_entry = |entry: &Entry| match entry {
        Entry::Pool(pool) => check_pool(pool, bounds),
        Entry::Route(route) => check_route(route),
        Entry::Host(host) => check_host(&host.key.name).and(check_names(&[&host.key.listener, &host.group], 0)),
        Entry::Listener(listener) => check_listener(listener),
    };
    EntriesAfterPlan::of(ops, tables, routing, check_entry).map(drop)
}

fn check_names(names: &[&str], least: usize) -> Result<(), InvalidAnswer> {
    let mut lengths = names.iter().map(|name| name.len());
    match lengths.find(|length| !(least..=MAX_NAME_BYTES).contains(length)) {
        Some(length) => Err(invalid!(
            "a name has {least} to {MAX_NAME_BYTES} bytes, and this one {length}"
        )),
        None => Ok(()),
    }
}

fn check_pool(pool: &Pool, bounds: &Bounds) -> Result<(), InvalidAnswer> {
    check_names(&[&pool.name], 1)?;
    if pool.backends.len() > MAX_BACKENDS {
        let count = pool.backends.len();
        return Err(invalid!("{count} backends: {MAX_BACKENDS} are the limit"));
    }
    for backend in &pool.backends {
        let address = backend.address;
        if !(may_be_backend(address.into()) || (bounds.is_rootless && is_rootless_pod(address.into()))) {
            return Err(invalid!(
                "the backend {address} has a loopback, link-local, multicast or unspecified address"
            ));
        }
        if backend.port == 0 {
            return Err(invalid!("the backend {address} has port 0"));
        }
    }
    Ok(())
}

fn check_host(host: &HostName) -> Result<(), InvalidAnswer> {
    match host {
        HostName::Exact(name) | HostName::Wildcard(name) | HostName::Suffix(name) if !is_name(name) => {
            Err(invalid!("\"{}\" is not a host name", short(name)))
        }
        _ => Ok(()),
    }
}

fn check_path(path: &str) -> Result<(), InvalidAnswer> {
    if !path.starts_with('/') || path.len() > MAX_PATH_BYTES {
        return Err(invalid!(
            "\"{}\" is not a path: it must begin with / and have at most {MAX_PATH_BYTES} bytes",
            short(path)
        ));
    }
    Ok(())
}

fn check_route(route: &Route) -> Result<(), InvalidAnswer> {
    check_host(&route.key.host)?;
    check_names(&[&route.key.group, &route.key.id, &route.name], 0)?;
    match &route.path {
        Path::Exact(path) | Path::Prefix(path) => check_path(path),
        Path::Regex(_) => Ok(()),
    }
}

fn check_listener(listener: &Listener) -> Result<(), InvalidAnswer> {
    if !NODE_PORTS.contains(&listener.node_port) {
        return Err(invalid!("{} is not a node port", listener.node_port));
    }
    check_names(&[&listener.name], 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::{Backend, ListenerProtocol};

    fn passes(entry: Entry) -> bool {
        let tables = [Table::Pools, Table::Listeners];
        check(&[Op::Set(entry)], &tables, &Bounds::default(), &Routing::default()).is_ok()
    }

    #[test]
    fn a_backend_may_be_outside_the_cluster_but_not_local_to_the_node() {
        let local = "127.0.0.2 169.254.7.7 0.0.0.0 224.0.0.1 ::1 :: fe80::1 ff02::1 ::ffff:127.0.0.1";
        for (addresses, expected) in [("192.0.2.7 2001:db8::7", true), (local, false)] {
            for text in addresses.split(' ') {
                let address = text.parse::<std::net::IpAddr>().unwrap().into();
                let backend = Backend {
                    address,
                    port: 80,
                    weight: 1,
                };
                assert_eq!(passes(Entry::Pool(Pool::new("web", vec![backend]))), expected, "{text}");
            }
        }
    }

    #[test]
    fn a_listener_has_a_name_and_a_node_port() {
        for (name, node_port, expected) in [("a", 30_000, true), ("a", 53, false), ("", 30_000, false)] {
            let listener = Listener {
                name: name.to_owned(),
                node_port,
                port: 80,
                protocol: ListenerProtocol::Http,
            };
            assert_eq!(passes(Entry::Listener(listener)), expected, "{name} {node_port}");
        }
    }
}
