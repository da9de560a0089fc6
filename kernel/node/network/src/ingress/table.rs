//! The routing table, converted for fast matching of requests. It is equivalent to the plugins' entries.
use super::options::{IngressOptions, RouteKey, RouteOptions, route_key};
use sampan_sandbox::ingress::{
    Backend, Certificate, Entry, HostName, Path, Pool, Protocol, Routing, Secret, VirtualHost,
};
use std::{collections::HashMap, net::SocketAddr};

/// A routing table.
#[derive(Debug, Default)]
pub struct Table {
    exact: HashMap<String, HostRoutes>,
    wildcard: HashMap<String, HostRoutes>,
    any: Option<HostRoutes>,
    pools: Vec<BackendPool>,
    certificates: HashMap<HostName, Secret>,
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
    otherwise: Option<(usize, RouteOptions)>,
}

#[derive(Debug)]
struct RouteTarget {
    pool: usize,
    rewrite: Option<String>,
    filter: Option<String>,
    options: RouteOptions,
}

/// The route of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteMatch<'a> {
    /// Index of the pool.
    pub pool: usize,
    pub filter: Option<&'a str>,
    pub options: RouteOptions,
    rewrite: Option<&'a str>,
    /// Length of the matched part of the path, in bytes.
    matched: usize,
}

impl Table {
    /// Converts the entries of plugins.
    pub fn of(routing: &Routing) -> Self {
        Table::with_options(routing, &IngressOptions::default())
    }

    /// Like [`Table::of`], with the options of Ingresses.
    pub fn with_options(routing: &Routing, options: &IngressOptions) -> Self {
        let by_route = options.by_route();
        let options = |route: RouteKey| by_route.get(&route).copied().unwrap_or_default();
        let mut table = Table::default();
        let mut numbers = HashMap::new();
        for entry in routing.entries() {
            if let Entry::Pool(pool) = entry {
                numbers.insert(pool.name.as_str(), table.pools.len());
                table.pools.push(place(pool));
            }
        }
        for entry in routing.entries() {
            match entry {
                Entry::Pool(_) => {}
                Entry::Host(host) => {
                    let site = HostRoutes::of(host, &numbers, options);
                    match &host.host {
                        HostName::Exact(name) => drop(table.exact.insert(name.clone(), site)),
                        HostName::Wildcard(name) => drop(table.wildcard.insert(name.clone(), site)),
                        HostName::Any => table.any = Some(site),
                    }
                }
                Entry::Certificate(Certificate { host, secret }) => {
                    table.certificates.insert(host.clone(), secret.clone());
                }
            }
        }
        table
    }

    /// Returns the pools. Their numbers are the indexes.
    pub fn pools(&self) -> &[BackendPool] {
        &self.pools
    }

    /// Returns the route for a host (in lower case, without port and trailing dot; empty if there is none) and a path.
    pub fn find(&self, host: &str, path: &str) -> Option<RouteMatch<'_>> {
        let sites = || {
            let exact = self.exact.get(host);
            let wildcard = host.split_once('.').and_then(|(_, parent)| self.wildcard.get(parent));
            exact.into_iter().chain(wildcard).chain(&self.any)
        };
        let otherwise = || {
            let (pool, options) = sites().find_map(|site| site.otherwise)?;
            Some(RouteMatch {
                pool,
                filter: None,
                options,
                rewrite: None,
                matched: 0,
            })
        };
        sites().find_map(|site| site.find(path)).or_else(otherwise)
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

    /// Returns the Secrets that contain the certificates.
    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.certificates.values()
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
    fn of(host: &VirtualHost, pools: &HashMap<&str, usize>, options: impl Fn(RouteKey) -> RouteOptions) -> Self {
        let mut site = HostRoutes::default();
        for route in &host.routes {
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
                rewrite: route.rewrite.clone(),
                filter: route.filter.clone(),
                options: options(route_key(&host.host, &route.path)),
            });
        }
        let otherwise = host.otherwise.as_ref();
        site.otherwise =
            otherwise.and_then(|pool| Some((*pools.get(pool.as_str())?, options((host.host.clone(), None)))));
        site
    }

    /// Returns the first route that matches.
    fn find(&self, path: &str) -> Option<RouteMatch<'_>> {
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
        let target = self.routes.get(number)?;
        Some(RouteMatch {
            pool: target.pool,
            filter: target.filter.as_deref(),
            options: target.options,
            rewrite: target.rewrite.as_deref(),
            matched,
        })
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
#[path = "table_tests.rs"]
mod tests;
