//! The routing table, converted for fast matching of requests. It is equivalent to the plugins' entries.
use super::{Access, ClosedPrefix, Exception, Host, RouteOptions, request_target};
use sampan_node_plugins::ingress::{Backend, HostName, Path, Pool, Protocol, Secret};
use std::{collections::HashMap, net::SocketAddr, sync::Arc};

/// A new value of a row; None: removed.
pub enum TableChange {
    Pool(String, Option<Pool>),
    Host(HostName, Option<Host>),
    Secret(HostName, Option<Secret>),
}

/// A routing table; cloning it is cheap.
#[derive(Clone, Debug, Default)]
pub struct Table {
    exact: imbl::HashMap<String, Arc<HostRoutes>>,
    wildcard: imbl::HashMap<String, Arc<HostRoutes>>,
    any: Option<Arc<HostRoutes>>,
    pools: imbl::OrdMap<usize, Arc<BackendPool>>,
    /// The number of each pool by its name. A pool keeps it until it is removed.
    numbers: imbl::HashMap<String, usize>,
    next_number: usize,
    certificates: imbl::HashMap<HostName, Secret>,
}

/// Backends and their weights.
#[derive(Debug)]
pub struct BackendPool {
    /// The name in logs: `default/web:http`.
    pub name: String,
    pub protocol: Protocol,
    /// Backends with a weight above zero.
    pub backends: Vec<(SocketAddr, u16)>,
}

/// The routes of a host by path, with their indexes in `routes`.
#[derive(Debug, Default)]
struct HostRoutes {
    exact: HashMap<String, usize>,
    /// Without trailing slashes.
    prefixes: HashMap<String, usize>,
    longest: usize,
    routes: Vec<RouteTarget>,
    otherwise: Option<RouteTarget>,
    closed: Vec<ClosedPrefix>,
}

#[derive(Debug)]
struct RouteTarget {
    pool: usize,
    rewrite: Option<String>,
    filter: Option<String>,
    options: RouteOptions,
}

/// The route of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RouteMatch<'a> {
    /// Number of the pool.
    pub pool: usize,
    pub filter: Option<&'a str>,
    pub options: RouteOptions,
    rewrite: Option<&'a str>,
    /// Length of the matched part of the path, in bytes.
    matched: usize,
}

impl Table {
    /// Applies changes, and returns the numbers of the pools among them. Pools must come before the hosts that name them.
    pub fn change(&mut self, changes: impl IntoIterator<Item = TableChange>) -> Vec<usize> {
        let mut pools = Vec::new();
        for change in changes {
            match change {
                TableChange::Pool(name, Some(pool)) => {
                    let number = *self.numbers.entry(name).or_insert(self.next_number);
                    self.next_number += 1;
                    self.pools.insert(number, Arc::new(place(&pool)));
                    pools.push(number);
                }
                TableChange::Pool(name, None) => {
                    let removed = self.numbers.remove(&name);
                    pools.extend(removed.inspect(|number| drop(self.pools.remove(number))));
                }
                TableChange::Host(name, host) => {
                    self.set_host(&name, host.map(|host| Arc::new(HostRoutes::of(host, &self.numbers))));
                }
                TableChange::Secret(host, Some(secret)) => drop(self.certificates.insert(host, secret)),
                TableChange::Secret(host, None) => drop(self.certificates.remove(&host)),
            }
        }
        pools
    }

    fn set_host(&mut self, host: &HostName, site: Option<Arc<HostRoutes>>) {
        match (host, site) {
            (HostName::Exact(name), Some(site)) => drop(self.exact.insert(name.clone(), site)),
            (HostName::Exact(name), None) => drop(self.exact.remove(name)),
            (HostName::Wildcard(name), Some(site)) => drop(self.wildcard.insert(name.clone(), site)),
            (HostName::Wildcard(name), None) => drop(self.wildcard.remove(name)),
            (HostName::Any, site) => self.any = site,
        }
    }

    /// Returns the pools by their numbers.
    pub fn pools(&self) -> &imbl::OrdMap<usize, Arc<BackendPool>> {
        &self.pools
    }

    /// Returns the number of the pool with a name.
    pub fn number_of(&self, pool: &str) -> Option<usize> {
        self.numbers.get(pool).copied()
    }

    /// Returns the route for a host (in lower case, without port and trailing dot; empty if there is none) and a path.
    pub fn find(&self, host: &str, path: &str) -> Option<RouteMatch<'_>> {
        let mut found = self.find_literal(host, path)?;
        let Some(other) = request_target::normalized(path).and_then(|path| self.find_literal(host, &path)) else {
            return Some(found);
        };
        found.options.redirects |= other.options.redirects;
        if found.options.access == Access::Open
            && (other.options.access != Access::Open || (other.filter.is_some() && other.filter != found.filter))
        {
            found.options.access = Access::Ambiguous;
        }
        Some(found)
    }

    fn find_literal(&self, host: &str, path: &str) -> Option<RouteMatch<'_>> {
        let wildcard = || host.split_once('.').and_then(|(_, parent)| self.wildcard.get(parent));
        let wider = std::iter::once_with(wildcard).flatten().chain(&self.any);
        let mut otherwise: Option<&RouteTarget> = None;
        for site in self.exact.get(host).into_iter().chain(wider) {
            if let Some(mut found) = site.find(path) {
                if let Some(default) = otherwise {
                    default.restrict(&mut found);
                }
                return Some(found);
            }
            otherwise = otherwise.or(site.otherwise.as_ref());
        }
        otherwise.map(|default| default.matching(0))
    }

    /// Returns the Secret with the certificate for a host name (empty if there is none).
    pub fn certificate(&self, host: &str) -> Option<&Secret> {
        let exact = || self.certificates.get(&HostName::Exact(host.to_owned()));
        let wildcard = || {
            let (_, parent) = host.split_once('.')?;
            self.certificates.get(&HostName::Wildcard(parent.to_owned()))
        };
        exact()
            .or_else(wildcard)
            .or_else(|| self.certificates.get(&HostName::Any))
    }
}

fn place(pool: &Pool) -> BackendPool {
    let backends = pool.backends.iter().filter(|backend| backend.weight > 0);
    let backends =
        backends.map(|Backend { address, port, weight }| (SocketAddr::new((*address).into(), *port), *weight));
    BackendPool {
        name: pool.name.clone(),
        protocol: pool.protocol,
        backends: backends.collect(),
    }
}

impl HostRoutes {
    fn of(host: Host, pools: &imbl::HashMap<String, usize>) -> Self {
        let mut site = HostRoutes::default();
        for (route, options) in host.routes {
            // The check of plans ensures that the pool exists.
            let Some(pool) = pools.get(route.pool.as_str()) else {
                continue;
            };
            let number = site.routes.len();
            match &route.path {
                Path::Exact(path) => {
                    site.exact.entry(path.clone()).or_insert(number);
                }
                Path::Prefix(path) => {
                    let elements = path.trim_end_matches('/');
                    site.longest = site.longest.max(elements.len());
                    site.prefixes.entry(elements.to_owned()).or_insert(number);
                }
            }
            site.routes.push(RouteTarget {
                pool: *pool,
                rewrite: route.rewrite,
                filter: route.filter,
                options,
            });
        }
        site.otherwise = host.otherwise.and_then(|backend| {
            Some(RouteTarget {
                pool: *pools.get(&backend.pool)?,
                rewrite: None,
                filter: backend.filter,
                options: backend.options,
            })
        });
        site.closed = host.closed;
        site
    }

    fn find(&self, path: &str) -> Option<RouteMatch<'_>> {
        let mut found = self.route(path);
        let matched = found.map_or(0, |found| found.matched);
        for prefix in self.closed.iter().filter(|prefix| prefix.covers(path, matched)) {
            match (&prefix.unless, &mut found) {
                (Some(Exception::Filtered(name)), Some(route)) if route.filter == Some(name) => {}
                (Some(Exception::Encrypted), Some(route)) => route.options.redirects = true,
                _ => found.get_or_insert_default().options.access = Access::Closed,
            }
        }
        found
    }

    /// Returns the first route that matches.
    fn route(&self, path: &str) -> Option<RouteMatch<'_>> {
        let exact = self.exact.get(path).map(|number| (*number, path.len()));
        // The path must end after the prefix, or continue with a slash.
        let ends = path
            .bytes()
            .enumerate()
            .filter(|(_, byte)| *byte == b'/')
            .map(|(at, _)| at);
        let ends = ends.chain([path.len()]).take_while(|end| *end <= self.longest);
        let prefixes = ends.filter_map(|end| Some((*self.prefixes.get(path.get(..end)?)?, end)));
        let (number, matched) = prefixes.chain(exact).min()?;
        Some(self.routes.get(number)?.matching(matched))
    }
}

impl RouteTarget {
    /// Applies the restrictions of a host's default backend to the route of a wider host, which goes before it. With
    /// ingress-nginx the default backend would get the request.
    fn restrict(&self, route: &mut RouteMatch<'_>) {
        route.options.redirects |= self.options.redirects;
        if self.options.access != Access::Open {
            route.options.access = self.options.access;
        } else if self.filter.is_some() && self.filter.as_deref() != route.filter {
            route.options.access = Access::Closed;
        }
    }

    fn matching(&self, matched: usize) -> RouteMatch<'_> {
        RouteMatch {
            pool: self.pool,
            filter: self.filter.as_deref(),
            options: self.options,
            rewrite: self.rewrite.as_deref(),
            matched,
        }
    }
}

impl RouteMatch<'_> {
    /// Returns the path for the backend, if it differs from the requested one.
    pub fn rewritten(&self, path: &str) -> Option<String> {
        let rewrite = self.rewrite?;
        Some(match path.get(self.matched..).unwrap_or_default() {
            "" => rewrite.to_owned(),
            rest => format!("{}{rest}", rewrite.trim_end_matches('/')),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_table_shares_the_other_hosts_with_the_former_one() {
        let host = |name: &str| {
            [TableChange::Host(
                HostName::Exact(name.to_owned()),
                Some(Host::default()),
            )]
        };
        let mut before = Table::default();
        before.change(host("stays"));
        let mut after = before.clone();
        after.change(host("comes"));
        assert!(Arc::ptr_eq(&before.exact["stays"], &after.exact["stays"]));
    }
}
