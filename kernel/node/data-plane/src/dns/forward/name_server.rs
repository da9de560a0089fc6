//! The address of a name server. A link-local one has a zone (RFC 4007): the name or the index of an interface.
use rustix::net::netdevice::name_to_index;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::unix::net::UnixDatagram,
};

const PORT: u16 = 53;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameServer {
    /// Without the zone.
    pub address: SocketAddr,
    zone: Option<String>,
}

impl From<SocketAddr> for NameServer {
    fn from(address: SocketAddr) -> Self {
        NameServer { address, zone: None }
    }
}

impl NameServer {
    /// Parses `192.0.2.53`, `192.0.2.53:5353`, `fe80::53%eth0` or `[fe80::53%2]:5353`. None: no packet can be sent there.
    pub fn parse(text: &str) -> Option<Self> {
        let (plain, zone) = match text.split_once('%') {
            None => (text.to_owned(), None),
            Some((address, rest)) => {
                let (zone, port) = rest.split_at(rest.find(']').unwrap_or(rest.len()));
                (format!("{address}{port}"), Some(zone.to_owned()))
            }
        };
        let without_port = || Some(SocketAddr::new(plain.parse().ok()?, PORT));
        let address = plain.parse::<SocketAddr>().ok().or_else(without_port)?;
        let has_valid_zone = match (address.ip(), &zone) {
            (IpAddr::V4(_), _) => zone.is_none(),
            (IpAddr::V6(ip), None) => !ip.is_unicast_link_local(),
            (IpAddr::V6(_), Some(zone)) => (1..libc::IFNAMSIZ).contains(&zone.len()) && !zone.contains(':'),
        };
        (has_valid_zone && address.port() != 0).then_some(NameServer { address, zone })
    }

    /// Returns the address with the index that its interface has now: an interface that is made anew gets another. Needs
    /// no privilege.
    ///
    /// # Errors
    /// If there is no interface of that name.
    pub fn scoped(&self) -> io::Result<SocketAddr> {
        let (SocketAddr::V6(mut address), Some(zone)) = (self.address, &self.zone) else {
            return Ok(self.address);
        };
        address.set_scope_id(match zone.parse::<u32>() {
            Ok(index) => index,
            Err(_) => name_to_index(UnixDatagram::unbound()?, zone)?,
        });
        Ok(address.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_becomes_the_index_of_its_interface() {
        let scoped = |text: &str| NameServer::parse(text).unwrap().scoped();
        for (text, expected) in [
            ("192.0.2.53", "192.0.2.53:53"),
            ("192.0.2.53:5353", "192.0.2.53:5353"),
            ("2001:db8::53", "[2001:db8::53]:53"),
            ("fe80::53%lo", "[fe80::53%1]:53"),
            ("fe80::53%2", "[fe80::53%2]:53"),
            ("[fe80::53%lo]:5353", "[fe80::53%1]:5353"),
        ] {
            assert_eq!(scoped(text).unwrap().to_string(), expected);
        }
        assert!(scoped("fe80::53%no-such-link").is_err());
    }

    #[test]
    fn an_address_that_no_packet_can_reach_is_invalid() {
        let texts = "fe80::53 fe80::53% fe80::53%lo:53 192.0.2.53%lo 192.0.2.53:0 ns.example";
        for text in texts.split(' ') {
            assert_eq!(NameServer::parse(text), None, "{text}");
        }
    }
}
