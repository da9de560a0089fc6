//! Opens the sockets of the table `listeners`. Each is at its node port, which is unique in the cluster, and the datapath
//! leads all addresses of the port's Service there.
use sampan_data_plane::{
    Changes, DataPlane, sockets,
    tables::{ListenerSocket, ListenerSockets},
};
use sampan_node_plugins::{
    ingress::{Listener, ListenerProtocol},
    network::Protocol,
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

/// Delay before an address that could not be bound is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct GatewaySockets {
    addresses: Vec<IpAddr>,
    /// The listeners that the rows were made of.
    applied: Option<BTreeMap<String, Listener>>,
    /// With the time of the next attempt.
    failure: Option<(String, Instant)>,
}

impl GatewaySockets {
    pub fn new(addresses: Vec<IpAddr>) -> Self {
        GatewaySockets {
            addresses,
            applied: None,
            failure: None,
        }
    }

    /// Opens the sockets that the data plane lacks, and closes all others.
    pub fn listen(&mut self, listeners: &BTreeMap<String, Listener>, data_plane: &DataPlane, changes: &mut Changes) {
        if self.applied.as_ref() == Some(listeners) && self.due().is_none_or(|at| at > Instant::now()) {
            return;
        }
        (self.applied, self.failure) = (Some(listeners.clone()), None);

        let mut wanted = BTreeMap::new();
        for listener in listeners.values() {
            let transport = match listener.protocol {
                ListenerProtocol::Udp => Protocol::Udp,
                _ => Protocol::Tcp,
            };
            for address in &self.addresses {
                wanted
                    .entry((SocketAddr::new(*address, listener.node_port), transport))
                    .or_insert(listener);
            }
        }

        changes.clear::<ListenerSockets>();
        for (key @ (address, transport), listener) in wanted {
            let row = ListenerSocket {
                listener: listener.name.clone(),
                protocol: listener.protocol,
                port: listener.port,
            };
            let open = data_plane
                .get::<ListenerSockets>(&key)
                .and_then(|entry| entry.descriptor);
            match open.map_or_else(|| sockets::bind_early(address, transport).map(Arc::new), Ok) {
                Ok(socket) => changes.set_with::<ListenerSockets>(&key, &row, socket),
                Err(error) => {
                    let problem = format!(
                        "the listener {} cannot open {address}: {error}: free the port, or give its Service another nodePort",
                        listener.name.escape_debug()
                    );
                    self.failure = Some((problem, Instant::now() + RETRY_DELAY));
                }
            }
        }
    }

    /// Returns the time at which [`GatewaySockets::listen`] tries a failed address again.
    pub fn due(&self) -> Option<Instant> {
        self.failure.as_ref().map(|(_, at)| *at)
    }

    pub fn failure(&self) -> Option<String> {
        self.failure.as_ref().map(|(problem, _)| problem.clone())
    }

    /// Closes all sockets for good.
    pub fn close(&mut self, changes: &mut Changes) {
        self.addresses.clear();
        changes.clear::<ListenerSockets>();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TIMEOUT, TestDataPlane};
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_socket_waits_for_its_port_outlasts_the_agent_and_goes_with_its_listener() {
        let (data_plane, at) = (TestDataPlane::start(), test_support::ports::reserve().unwrap());
        let listener = Listener {
            name: "web".into(),
            node_port: at.port(),
            port: 80,
            protocol: ListenerProtocol::Http,
        };
        let listeners = BTreeMap::from([("web".to_owned(), listener)]);
        let round = |sockets: &mut GatewaySockets, listeners: &BTreeMap<String, Listener>| {
            let mut changes = Changes::default();
            sockets.listen(listeners, &data_plane, &mut changes);
            data_plane.commit(changes)
        };
        let [mut first, mut second] = [(); 2].map(|()| GatewaySockets::new(vec![at.ip()]));
        let other = TcpListener::bind(at).unwrap();
        round(&mut first, &listeners);
        assert!(first.failure().unwrap().contains(&at.to_string()));
        drop(other);
        test_support::until!(round(&mut first, &listeners), within TIMEOUT, every 20 ms, "the free port is not taken");
        assert!(!round(&mut second, &listeners), "the next agent keeps the socket");
        assert_eq!((first.failure(), second.failure()), (None, None));
        TcpStream::connect(at).unwrap();
        round(&mut second, &BTreeMap::new());
        test_support::until!(TcpStream::connect(at).is_err(), within TIMEOUT, every 5 ms, "the socket stays");
    }
}
