//! Gives the data plane the sockets for Ingresses, while one names a host.
use crate::{NodeAddress, addresses::further::FurtherAddresses, config::IngressAddresses};
use sampan_data_plane::{Changes, DataPlane, sockets, tables::IngressSockets};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

/// Delay before an address that could not be bound is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl IngressAddresses {
    /// Adds the same ports at the node's addresses of the other family. Loopback and wildcard addresses remain as they
    /// are.
    fn with_both_families(&self, addresses: &[IpAddr]) -> IngressAddresses {
        let one = |place: &SocketAddr| {
            let at = place.ip();
            let port = place.port();
            let is_known = !at.is_loopback() && !at.is_unspecified();
            let others = addresses
                .iter()
                .filter(move |other| is_known && other.is_ipv4() != at.is_ipv4());
            std::iter::once(*place).chain(others.map(move |other| SocketAddr::new(*other, port)))
        };
        IngressAddresses {
            http: self.http.iter().flat_map(one).collect(),
            https: self.https.iter().flat_map(one).collect(),
        }
    }
}

/// The sockets of the ingress.
#[derive(Default)]
pub struct IngressListeners {
    /// At the node's first address.
    places: IngressAddresses,
    pub(crate) further: FurtherAddresses,
    /// The sockets that the data plane has, each with whether it serves HTTPS.
    open: BTreeMap<SocketAddr, bool>,
    failed: BTreeMap<SocketAddr, io::Error>,
    retry: Option<Instant>,
    /// The node stops.
    is_closed: bool,
}

impl IngressListeners {
    pub fn new(places: &IngressAddresses, data_plane: &DataPlane) -> Self {
        let open = data_plane.rows::<IngressSockets>().into_iter();
        IngressListeners {
            places: places.clone(),
            open: open.map(|(address, entry)| (address, entry.value)).collect(),
            ..Self::default()
        }
    }

    /// Returns the addresses that the ingress needs, in both IP families.
    pub fn addresses(&self, node: &NodeAddress) -> Vec<SocketAddr> {
        let all = self.places.with_both_families(&node.all());
        [all.http, all.https].concat()
    }

    pub fn is_https(&self, address: &SocketAddr) -> bool {
        self.places.https.iter().any(|at| at.port() == address.port())
    }

    /// Opens these addresses, and their ports at the further ones, and closes all others. Returns the ports that another socket
    /// has at the node's first address.
    pub fn listen(&mut self, wanted: &[SocketAddr], changes: &mut Changes) -> Vec<u16> {
        let wanted = if self.is_closed { &[] } else { wanted };
        let further = self.further.beside(wanted);
        let is_https = |address: &SocketAddr| self.places.https.iter().any(|at| at.port() == address.port());
        let is_kept = |address: &SocketAddr, was_https: &bool| {
            (wanted.contains(address) || further.contains(address)) && *was_https == is_https(address)
        };

        let mut closed = Vec::new();
        for (address, _) in self
            .open
            .extract_if(.., |address, was_https| !is_kept(address, was_https))
        {
            changes.set::<IngressSockets>(&address, None);
            closed.push(address.port());
        }

        self.failed.retain(|address, _| wanted.contains(address));
        let is_due = self.retry.take_if(|at| *at <= Instant::now()).is_some();
        let mut taken = Vec::new();
        for &address in wanted {
            if self.open.contains_key(&address) || (self.failed.contains_key(&address) && !is_due) {
                continue;
            }
            match sockets::listen(address) {
                Ok(socket) => {
                    tracing::info!(%address, "the ingress is open");
                    changes.set_with::<IngressSockets>(&address, &is_https(&address), Arc::new(socket));
                    self.open.insert(address, is_https(&address));
                    self.failed.remove(&address);
                }
                Err(error) => {
                    // The data plane may still have a socket that was just closed.
                    let is_taken = error.kind() == io::ErrorKind::AddrInUse && !closed.contains(&address.port());
                    taken.extend((is_taken && self.places.has(address)).then(|| address.port()));
                    self.failed.insert(address, error);
                    self.retry.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
                }
            }
        }

        // A port that fails at the node's own address is another program's.
        let has_failed = |port: u16| self.failed.keys().any(|at| at.port() == port && self.places.has(*at));
        for address in further.into_iter().filter(|address| !has_failed(address.port())) {
            if let btree_map::Entry::Vacant(place) = self.open.entry(address)
                && let Some(socket) = self.further.listen(address)
            {
                changes.set_with::<IngressSockets>(&address, place.insert(is_https(&address)), Arc::new(socket));
            }
        }

        taken
    }

    /// Returns the time at which [`IngressListeners::listen`] tries a failed address again.
    pub fn due(&self) -> Option<Instant> {
        self.retry
    }

    /// Returns why the ingress does not listen at the node's first address. `withheld` are the ports that others use.
    pub fn failure(&self, withheld: &BTreeSet<u16>) -> Option<String> {
        let mut places = self.places.http.iter().chain(&self.places.https);
        places.find_map(|address| {
            let in_use = withheld.contains(&address.port()).then(|| io::ErrorKind::AddrInUse.to_string());
            let why = self.failed.get(address).map(io::Error::to_string).or(in_use)?;
            Some(format!(
                "the ingress cannot listen on {address}: {why}: if another server has that port, stop it or give the ingress \
                 another"
            ))
        })
    }

    /// Returns why it does not listen at the node's address of the other IP family.
    pub fn second_failure(&self) -> Option<String> {
        let (address, why) = self.failed.iter().find(|(address, _)| !self.places.has(**address))?;
        Some(format!(
            "the ingress cannot listen at the node's second address, on {address}: {why}: free the port"
        ))
    }

    /// Makes the next [`IngressListeners::addresses`] use the machine's new address.
    pub fn moved(&mut self, address: IpAddr) {
        for place in self.places.http.iter_mut().chain(&mut self.places.https) {
            if !place.ip().is_unspecified() && !place.ip().is_loopback() {
                place.set_ip(address);
            }
        }
    }

    /// Closes all sockets for good.
    pub fn close(&mut self, changes: &mut Changes) {
        self.is_closed = true;
        self.listen(&[], changes);
    }
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
