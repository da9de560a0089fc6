//! The network of a dormant pod. Its namespace has the addresses of other pods too, so the runner binds each socket to the
//! pod's own, by which NetworkPolicies know it.
//!
//! Keeps the invariant N23 of `docs/internals/node.md`.
use super::{resolver::Resolver, source::SourceAddresses};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::OnceLock,
};
use tokio::net::TcpStream;
use wasmtime_wasi::sockets::SocketAddrUse;

static OF_PROCESS: OnceLock<SharedNetwork> = OnceLock::new();

/// The settings of a server that ends when it is idle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Dormant {
    /// Time without a request after which it ends, in milliseconds.
    pub idle_ms: u64,
    /// The pod's addresses in the network namespace that it shares. Empty: it uses the node's network.
    pub addresses: Vec<IpAddr>,
    /// The directory with the pod's `hosts` and `resolv.conf`.
    pub etc: PathBuf,
}

pub struct SharedNetwork {
    source: SourceAddresses,
    resolver: Resolver,
}

impl SharedNetwork {
    /// Sets the network of this process, if the pod has one.
    pub fn join(pod: &Dormant) -> io::Result<()> {
        if !pod.addresses.is_empty() {
            let read = |name: &str| fs::read_to_string(pod.etc.join(name));
            let resolver = Resolver::new(read("hosts")?, &read("resolv.conf")?);
            let source = SourceAddresses(pod.addresses.clone());
            OF_PROCESS.get_or_init(|| SharedNetwork { source, resolver });
        }
        Ok(())
    }

    /// Returns None unless this process runs a dormant pod.
    pub fn get() -> Option<&'static SharedNetwork> {
        OF_PROCESS.get()
    }

    /// Returns the pod's address of the same family as `other`, with the port 0.
    pub fn own(&self, other: SocketAddr) -> Option<SocketAddr> {
        self.source.towards(other.ip()).ok()
    }

    /// Decides on a use of a socket. A refusal is logged, since WASI's error codes have no text.
    pub fn allows(&self, address: SocketAddr, usage: SocketAddrUse) -> bool {
        let ip = address.ip().to_canonical();
        let why = match usage {
            SocketAddrUse::TcpBind | SocketAddrUse::UdpBind if !self.source.0.contains(&ip) => {
                "must bind its sockets to its own address"
            }
            SocketAddrUse::TcpConnect | SocketAddrUse::UdpSend if ip.is_loopback() || ip.is_unspecified() => {
                "has no loopback interface"
            }
            SocketAddrUse::TcpListen => "cannot listen on sockets of its own",
            _ => return true,
        };
        eprintln!("the address {address} is denied: a dormant pod {why}");
        false
    }

    pub async fn lookup(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        self.resolver.lookup(&self.source, name).await
    }

    /// Connects to the first address of a host that accepts.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let mut last = io::Error::from(io::ErrorKind::PermissionDenied);
        for address in self.lookup(host).await? {
            let to = SocketAddr::new(address.to_canonical(), port);
            if self.allows(to, SocketAddrUse::TcpConnect) {
                match self.source.connect(to).await {
                    Ok(stream) => return Ok(stream),
                    Err(error) => last = error,
                }
            }
        }
        Err(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_has_only_its_own_address() {
        let network = SharedNetwork {
            source: SourceAddresses(vec![[10, 0, 0, 2].into()]),
            resolver: Resolver::new(String::new(), ""),
        };
        for (address, usage, allowed) in [
            ("10.0.0.2:0", SocketAddrUse::UdpBind, true),
            ("10.0.0.3:0", SocketAddrUse::UdpBind, false),
            ("0.0.0.0:0", SocketAddrUse::TcpBind, false),
            ("10.0.0.2:81", SocketAddrUse::TcpListen, false),
            ("10.0.0.3:80", SocketAddrUse::TcpConnect, true),
            ("[::ffff:127.0.0.1]:53", SocketAddrUse::UdpSend, false),
        ] {
            assert_eq!(network.allows(address.parse().unwrap(), usage), allowed, "{address}");
        }
    }
}
