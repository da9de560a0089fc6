//! Passes connections from this machine to a cluster, and from the loopback of the cluster's machines to that of this one.
use anyhow::{Context, Result};
use futures::future::select_ok;
use sampan_data_plane::{
    dns::{Dns, DnsConfig, ResolvConf, Upstream},
    join, sockets,
};
use sampan_hosts::Namespace;
use sampan_http::listen::serve_each;
use sampan_node_plugins::network::Protocol;
use sampan_tls::Proxies;
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    time::Duration,
};
use tokio::net::TcpStream;
use tokio_util::task::TaskTracker;

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Further connections to a port wait in its backlog.
const MAX_CONNECTIONS: usize = 4096;

/// Time after which the next target is tried as well. A dead machine does not refuse a connection.
const NEXT_TARGET_DELAY: Duration = Duration::from_millis(50);

/// Passes each connection on to the first target that accepts it, until this process ends. Returns the listener's address.
pub fn forward(listener: TcpListener, targets: Vec<SocketAddr>) -> io::Result<SocketAddr> {
    let address = listener.local_addr()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    sampan_tasks::spawn(serve_each(listener, MAX_CONNECTIONS, move |client| {
        pass(client, targets.clone())
    }));
    Ok(address)
}

async fn pass(client: TcpStream, targets: Vec<SocketAddr>) -> io::Result<()> {
    let connect = |(turn, target): (u32, SocketAddr)| {
        Box::pin(async move {
            tokio::time::sleep(NEXT_TARGET_DELAY * turn).await;
            TcpStream::connect(target).await
        })
    };
    let (server, _) = select_ok((0..).zip(targets).map(connect)).await?;
    join(client, server).await
}

/// Makes these ports of this machine's loopback answer at that of a host, and also its proxies and name servers. The host shares
/// the variables and the `resolv.conf` that name them.
pub fn share_loopback(host: &Namespace, ports: &[u16]) -> Result<()> {
    let given = ports.iter().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, *port)));
    for address in BTreeSet::from_iter(given.chain([true, false].into_iter().filter_map(local_proxy))) {
        let listener = host.run(|| TcpListener::bind(address));
        forward(
            listener.with_context(|| format!("a node cannot listen on {address}"))?,
            vec![address],
        )?;
    }
    let config = DnsConfig {
        // This server has no names of its own.
        domain: "invalid".to_owned(),
        addresses: Vec::new(),
        upstream: Upstream::ResolvConf(RESOLV_CONF.into()),
        ranges: Vec::new(),
    };
    let dns = Dns::new(config, TaskTracker::new())?;
    let servers = ResolvConf::read(RESOLV_CONF.as_ref()).servers;
    for server in BTreeSet::from_iter(servers.iter().filter_map(|server| loopback(server))) {
        for protocol in [Protocol::Udp, Protocol::Tcp] {
            let socket = host.run(|| sockets::bind_early((server, 53).into(), protocol));
            let socket = socket.with_context(|| format!("cannot pass on the nodes' queries to {server}"))?;
            drop(dns.listen(&socket, protocol)?.detach());
        }
    }
    Ok(())
}

fn local_proxy(is_https: bool) -> Option<SocketAddr> {
    let proxy = Proxies::from_env().choose(is_https, "any.invalid", 443)?;
    Some((loopback(proxy.uri().host()?)?, proxy.uri().port_u16()?).into())
}

fn loopback(host: &str) -> Option<IpAddr> {
    let address = if host == "localhost" {
        "127.0.0.1"
    } else {
        host.trim_matches(['[', ']'])
    };
    address.parse().ok().filter(IpAddr::is_loopback)
}
