//! The routing table with the pools that it names.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use super::{
    pool::BackendPool,
    table::{Table, TableChange},
    trials::Trials,
};
use crate::{
    AvoidedAddresses,
    tables::{Challenge, ListenerSocket},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// The state for new requests; cloning it is cheap. A request uses the same state until it ends.
#[derive(Clone, Default)]
pub struct RoutingState {
    pub table: Table,
    pub avoided: Arc<AvoidedAddresses>,
    /// The addresses of the nodes, if backends outside the cluster are refused.
    pub only_nodes: Option<Arc<BTreeSet<IpAddr>>>,
    /// The addresses of nodes and Services beyond the cluster's ranges.
    pub cluster_addresses: Arc<BTreeSet<IpAddr>>,
    pub pools: imbl::HashMap<String, Arc<BackendPool>>,
    pub trials: Trials,
    /// `None` while no certificate is ordered.
    pub challenges: Option<Arc<[Challenge]>>,
}

impl RoutingState {
    pub fn change(&mut self, change: TableChange) {
        match change {
            TableChange::Pool(name, Some(pool)) => {
                let pool = BackendPool::new(pool, self.pools.get(&name).map(Arc::as_ref));
                self.pools.insert(name, Arc::new(pool));
            }
            TableChange::Pool(name, None) => drop(self.pools.remove(&name)),
            change => self.table.change(change),
        }
    }

    /// Returns the addresses of a pool's backends.
    pub fn addresses(&self, pool: &str) -> impl Iterator<Item = SocketAddr> + use<> {
        let backends = self.pools.get(pool).map(|pool| pool.backends()).unwrap_or_default();
        Vec::from_iter(backends.all().map(|backend| backend.address)).into_iter()
    }

    /// Chooses the pool for a connection that is not HTTP.
    pub fn stream_pool(&self, socket: &ListenerSocket, server_name: &str, client: IpAddr) -> Option<&str> {
        let host = self.table.host(&socket.listener, server_name)?;
        self.table.stream_pool(&host.group, server_name, client)
    }
}
