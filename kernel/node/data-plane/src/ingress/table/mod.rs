//! The virtual hosts and routes of `wit/ingress`, indexed for the lookup of requests.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
mod hosts;
mod overlaps;
mod paths;
mod restrictions;
#[cfg(test)]
mod tests;

use super::{
    request_target,
    route::{CompiledRoute, Outcome},
    route_metrics::MetricsByRoute,
};
use hosts::HostIndex;
use http::request::Parts;
use imbl::OrdMap;
use paths::PathIndex;
use sampan_metrics::Exposition;
use sampan_node_plugins::ingress::{HostKey, Pool, Route, RouteKey, VirtualHost};
use std::{net::IpAddr, sync::Arc};

/// A new value of a row; None: removed.
pub enum TableChange {
    Pool(String, Option<Pool>),
    Route(RouteKey, Option<Box<Route>>),
    Host(HostKey, Option<VirtualHost>),
}

/// A routing table; cloning it is cheap.
#[derive(Clone, Default)]
pub struct Table {
    /// By listener.
    hosts: HostIndex<Arc<VirtualHost>>,
    /// By group.
    paths: HostIndex<PathIndex>,
    routes: OrdMap<RouteKey, Arc<CompiledRoute>>,
    metrics: MetricsByRoute,
    /// The number of routes with a condition about a header that names the client.
    matching_clients: usize,
}

/// The route of a request.
pub struct Lookup<'a> {
    pub route: &'a Arc<CompiledRoute>,
    /// A backend may read the path as that of a route with a restriction that this one lacks.
    pub is_ambiguous: bool,
    pub https_only: bool,
}

impl Table {
    /// Applies the change of a host or a route. Routes have only the names of pools.
    pub fn change(&mut self, change: TableChange) {
        match change {
            TableChange::Pool(..) => {}
            TableChange::Host(key, host) => self.hosts.update(&key.listener, &key.name, |_| host.map(Arc::new)),
            TableChange::Route(key, route) => self.set_route(key, route.map(|route| *route)),
        }
    }

    fn set_route(&mut self, key: RouteKey, route: Option<Route>) {
        let after = route.map(|route| Arc::new(CompiledRoute::new(self.metrics.acquire(&route.name), route)));
        let before = self.routes.remove(&key);
        if let Some(before) = &before {
            self.metrics.release(&before.entry.name);
            self.matching_clients -= usize::from(before.matches_client());
        }
        self.paths.update(&key.group, &key.host, |paths| {
            paths.unwrap_or_default().replaced(before.as_deref(), after.clone())
        });
        if let Some(after) = after {
            self.matching_clients += usize::from(after.matches_client());
            self.routes.insert(key, after);
        }
    }

    /// Returns whether a lookup may read the headers that name a request's client.
    pub(super) fn matches_clients(&self) -> bool {
        self.matching_clients > 0
    }

    /// Returns the virtual host for a name: in lower case, without port and trailing dot; empty if there is none.
    pub fn host(&self, listener: &str, name: &str) -> Option<&Arc<VirtualHost>> {
        self.hosts.matching(listener, name).next()
    }

    /// Returns the group of routes for a name.
    pub fn group(&self, listener: &str, name: &str) -> Option<&str> {
        let own = self.host(listener, name).map(|host| host.group.as_str());
        own.or(listener.is_empty().then_some(""))
    }

    /// Returns whether a name has other routes than those for all hosts.
    pub(super) fn has_own_routes(&self, group: &str, name: &str) -> bool {
        self.paths.matching(group, name).count() > self.paths.matching(group, "").count()
    }

    /// Returns the route of a request.
    pub fn lookup(&self, group: &str, host: &str, head: &Parts) -> Option<Lookup<'_>> {
        let find = |path: &str| self.first(group, host, |paths| overlaps::find(paths, path, head));
        let route = find(head.uri.path())?;
        let mut lookup = Lookup {
            route,
            is_ambiguous: false,
            https_only: route.entry.access.https_only,
        };
        let spellings = request_target::other_spellings(head.uri.path());
        // The spellings name one path. If the route goes before another under one of them, that order holds for all.
        let own = spellings
            .iter()
            .find(|path| find(path).is_some_and(|found| Arc::ptr_eq(found, route)));
        let others = spellings.iter().filter_map(|path| find(path));
        for other in others.filter(|other| own.is_none_or(|path| !other.matcher.matches(path, head))) {
            lookup.https_only |= other.entry.access.https_only;
            lookup.is_ambiguous |= !route.is_as_restricted_as(other);
        }
        Some(lookup)
    }

    /// Chooses the pool of a connection that is not HTTP. None: it is to be closed.
    pub fn stream_pool(&self, group: &str, server_name: &str, client: IpAddr) -> Option<&str> {
        let route = self.stream_route(group, server_name, client)?;
        match &route.target(route.choose()).outcome {
            Outcome::Pool(pool) => Some(pool),
            _ => None,
        }
    }

    /// Returns whether [`Table::stream_pool`] can choose this pool for a client without a server name.
    pub fn has_stream_pool(&self, group: &str, client: IpAddr, pool: &str) -> bool {
        let forward = self.stream_route(group, "", client).and_then(CompiledRoute::forward);
        let mut targets = forward.iter().flat_map(|forward| &forward.targets);
        targets.any(|target| target.weight > 0 && target.pool.as_deref() == Some(pool))
    }

    fn stream_route(&self, group: &str, server_name: &str, client: IpAddr) -> Option<&CompiledRoute> {
        let route = self.first(group, server_name, PathIndex::first)?;
        route
            .guard
            .as_ref()
            .is_none_or(|guard| guard.admits_address(client))
            .then_some(route)
    }

    /// Returns the first of the routes that `find` has for the hosts that match.
    fn first<'a>(
        &'a self,
        group: &str,
        host: &str,
        find: impl Fn(&'a PathIndex) -> Option<&'a Arc<CompiledRoute>>,
    ) -> Option<&'a Arc<CompiledRoute>> {
        let mut fallback = None;
        for route in self.paths.matching(group, host).filter_map(find) {
            if !route.entry.fallback {
                return Some(route);
            }
            fallback = fallback.or(Some(route));
        }
        fallback
    }

    /// Adds the metrics of the routes.
    pub fn add_metrics(&self, exposition: &mut Exposition) {
        self.metrics.add_to(exposition);
    }
}
