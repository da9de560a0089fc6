//! The last step of a path: whether a socket takes the packet. It reads the tables of `/proc/net`, so that no program sees a
//! connection and no dormant pod wakes.
use super::{Packet, TraceStep, Verdict};
use sampan_node_plugins::network::Protocol;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufRead, BufReader},
    net::{IpAddr, SocketAddr},
    path::Path,
};

/// The states of a TCP socket that listens, and of a UDP socket without a peer, as in Linux's `tcp_states.h`.
const LISTEN: &str = "0A";
const CLOSE: &str = "07";

/// The most ports that a step names.
const MAX_NAMED: usize = 16;

/// The end of a path on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The uid of the pod; none for the node itself.
    pub pod: Option<String>,
    pub packet: Packet,
}

impl TraceStep {
    /// Stops a packet that arrives where nothing listens. `proc_net` has the tables of its network namespace, if that is
    /// known. Blocks while it reads them.
    pub fn check_sockets(&mut self, proc_net: Option<&Path>) {
        let Some(Arrival { packet, .. }) = self.arrival else {
            return;
        };
        let Some(sockets) = proc_net.and_then(|dir| listeners(dir, packet.protocol).ok()) else {
            return self.text.push_str(": not checked whether a program listens there");
        };
        if let Some(why) = refusal(packet, &sockets) {
            self.text = format!("{}: {why}", self.text);
            self.verdict = Verdict::Stops;
        }
    }
}

fn listeners(proc_net: &Path, protocol: Protocol) -> io::Result<BTreeSet<SocketAddr>> {
    let (table, state) = match protocol {
        Protocol::Tcp => ("tcp", LISTEN),
        Protocol::Udp => ("udp", CLOSE),
        Protocol::Sctp => return Err(io::ErrorKind::Unsupported.into()),
    };
    let v4 = File::open(proc_net.join(table))?;
    // Linux may run without IPv6.
    let v6 = File::open(proc_net.join(format!("{table}6"))).ok();

    let mut found = BTreeSet::new();
    for file in [v4].into_iter().chain(v6) {
        for line in BufReader::new(file).lines() {
            found.extend(socket(&line?, state));
        }
    }
    Ok(found)
}

/// Returns the local address in a line of a table, if its socket is in the state.
fn socket(line: &str, state: &str) -> Option<SocketAddr> {
    let mut fields = line.split_ascii_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|own| *own == state)?;

    // Linux prints an address as words of 32 bits in the machine's byte order.
    let mut bytes = Vec::new();
    for at in (0..address.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(
        address.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}

/// Returns why no socket takes a packet. The tables do not show `IPV6_V6ONLY`, so a socket on `::` counts for both families.
fn refusal(packet: Packet, sockets: &BTreeSet<SocketAddr>) -> Option<String> {
    let to = packet.destination;
    let is_reached = |socket: &&SocketAddr| {
        socket.ip() == to || (socket.ip().is_unspecified() && (socket.is_ipv6() || to.is_ipv4()))
    };
    let open = BTreeSet::from_iter(sockets.iter().filter(is_reached).map(SocketAddr::port));
    if open.contains(&packet.port) {
        return None;
    }

    // A socket on another address may be that of another pod, since dormant pods share a network namespace.
    let is_misplaced = |socket: &&SocketAddr| socket.ip().is_loopback() || socket.ip().is_unspecified();
    if let Some(socket) = sockets
        .iter()
        .filter(is_misplaced)
        .find(|socket| socket.port() == packet.port)
    {
        let any = if to.is_ipv4() { "0.0.0.0" } else { "[::]" };
        return Some(format!("the program listens only on {socket}: let it listen on {any}"));
    }

    let mut named = Vec::from_iter(open.iter().take(MAX_NAMED).map(u16::to_string));
    named.extend((open.len() > MAX_NAMED).then(|| format!("and {} more", open.len() - MAX_NAMED)));
    let ports = if named.is_empty() {
        "none".to_owned()
    } else {
        named.join(", ")
    };
    Some(format!("nothing listens on this port; open ports: {ports}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    fn packet(to: SocketAddr, protocol: Protocol) -> Packet {
        Packet {
            source: to.ip(),
            destination: to.ip(),
            port: to.port(),
            protocol,
        }
    }

    #[test]
    fn a_socket_takes_the_packets_for_its_port_and_addresses() {
        let (v4, v6) = ("10.42.0.2:80", "[fd42::2]:80");
        for (to, sockets, expected) in [
            (v4, &["0.0.0.0:80"][..], ""),
            (v4, &["[::]:80"], ""),
            (v4, &["127.0.0.1:80", "10.42.0.2:80"], ""),
            (v4, &[], "open ports: none"),
            (
                v4,
                &["0.0.0.0:8080", "[::]:8080", "[::]:81", "127.0.0.1:82"],
                "open ports: 81, 8080",
            ),
            (v4, &["10.42.0.3:80", "10.42.0.2:81"], "open ports: 81"),
            (v4, &["127.0.0.1:80"], "only on 127.0.0.1:80: let it listen on 0.0.0.0"),
            (v6, &["0.0.0.0:80"], "only on 0.0.0.0:80: let it listen on [::]"),
        ] {
            let sockets = sockets.iter().map(|socket| socket.parse().unwrap()).collect();
            let why = refusal(packet(to.parse().unwrap(), Protocol::Tcp), &sockets).unwrap_or_default();
            assert!(
                why.ends_with(expected) && why.is_empty() == expected.is_empty(),
                "{sockets:?}: {why}"
            );
        }
    }

    #[test]
    fn the_tables_of_linux_show_listeners_and_no_clients() {
        let found = |protocol| listeners(Path::new("/proc/thread-self/net"), protocol).unwrap();
        let tcp = TcpListener::bind("127.0.0.2:0").unwrap();
        assert!(found(Protocol::Tcp).contains(&tcp.local_addr().unwrap()));

        let udp = UdpSocket::bind("127.0.0.3:0").unwrap();
        let address = udp.local_addr().unwrap();
        assert!(found(Protocol::Udp).contains(&address));
        udp.connect(tcp.local_addr().unwrap()).unwrap();
        assert!(!found(Protocol::Udp).contains(&address));
    }
}
