//! Port forwarding. The connection is made from inside the pod, so it also reaches ports that listen only on the pod's
//! loopback. The pod's own addresses are tried after the loopback's. Those of a proxy go only to the addresses of the pod or
//! node, or to the kubelet's API within the agent.
use super::ResponseStream;
use crate::{node::Node, runtime};
use bytes::Bytes;
use futures::{StreamExt, stream, stream::BoxStream};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use sampan_api::{ApiError, Key, Reason, rpc};
use sampan_kubelet_api::KubeletApi;
use std::{
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream},
    os::fd::AsFd,
    sync::Arc,
    time::Duration,
};
use tokio::sync::oneshot;
use tonic::{Status, Streaming};

/// Timeout of the connection to the pod.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Connects to the pod, and copies data both ways until both directions have ended.
///
/// # Errors
/// If there is no such pod, or the connection fails.
pub async fn forward(
    node: &Arc<Node>,
    kubelet: &Arc<KubeletApi>,
    mut requests: Streaming<rpc::PortForwardRequest>,
) -> Result<ResponseStream<rpc::PortForwardResponse>, Status> {
    let Some(first) = requests.message().await? else {
        return Err(ApiError::bad_request("the first message must name the pod and port").into());
    };
    let is_agent = first.port == 0 || first.port == u32::from(node.identity.port);
    let requests = stream::iter([Ok(first.data.clone().into())]).chain(requests);
    let data: fn(rpc::PortForwardRequest) -> Bytes = |request| request.data;

    // The errors of the requests are dropped, since the client knows why they have failed.
    if is_agent && first.proxy.as_ref().is_some_and(|proxy| proxy.resource == "nodes") {
        let (reads, writes) = tokio::io::split(kubelet.clone().connect());
        sampan_tasks::spawn(async move {
            let _ = sampan_relay::write(requests, data, writes).await;
        });
        return Ok(responses(sampan_relay::read(reads, sampan_relay::CHUNK_BYTES)));
    }

    let (chunks, mut writer) =
        sampan_relay::split_socket(connect(node, &first).await?).map_err(|error| failure(&error))?;
    sampan_tasks::spawn(async move {
        let _ = writer.write(requests, data).await;
    });
    Ok(responses(chunks))
}

fn responses(chunks: BoxStream<'static, io::Result<Bytes>>) -> ResponseStream<rpc::PortForwardResponse> {
    Box::pin(chunks.map(|read| match read {
        Ok(data) => Ok(rpc::PortForwardResponse { data }),
        Err(error) => Err(failure(&error)),
    }))
}

fn failure(error: &io::Error) -> Status {
    Status::aborted(format!("the connection to the pod failed: {error}"))
}

async fn connect(node: &Arc<Node>, to: &rpc::PortForwardRequest) -> Result<tokio::net::TcpStream, ApiError> {
    let port = u16::try_from(to.port).ok().filter(|port| *port > 0);
    let port =
        port.ok_or_else(|| ApiError::bad_request(format!("{} is not a valid port: expected 1 to 65535", to.port)))?;
    if to.proxy.as_ref().is_some_and(|proxy| proxy.resource == "nodes") {
        let stream = connected(vec![node.node_address.now()], port, None).await;
        return stream.map_err(|error| ApiError::unavailable(format!("cannot connect to port {port}: {error}")));
    }

    let view = node
        .views
        .get(&to.namespace, &to.pod)
        .ok_or_else(|| ApiError::not_found(&Key::new("pods", &to.namespace, &to.pod)))?;
    let pod = format!("pod {}/{}", to.namespace, to.pod);
    let not_there = |why: String| ApiError::new(Reason::Unavailable, format!("{pod}: {why}"));

    // A pod without a network namespace of its own is reached from the node.
    let own_network = node.network.as_ref().filter(|_| node.keepers.of(&view.uid).is_none());
    let (addresses, namespace) = match own_network {
        None => {
            let address = node.addresses.lock().of(&view.uid);
            let address = address.ok_or_else(|| not_there("it has no address yet".to_owned()))?;
            (vec![IpAddr::V4(address.v4)], None)
        }
        Some(_) => {
            let shim = runtime::alive(&node.shim_dir(&view.uid));
            let shim = shim.ok_or_else(|| not_there("it is not running".to_owned()))?;
            let namespace = File::open(format!("/proc/{}/ns/net", shim.pid));
            let namespace = namespace.map_err(|error| not_there(format!("it is not running: {error}")))?;
            // A pod without an address of its own uses the node's network.
            let own = node.addresses.lock().of(&view.uid);
            let own = own.map(|own| [IpAddr::V4(own.v4)].into_iter().chain(own.v6.map(IpAddr::V6)).collect());
            let own: Vec<IpAddr> = own.unwrap_or_else(|| vec![node.node_address.now()]);
            let loopback = LOOPBACK.into_iter().filter(|_| to.proxy.is_none());
            (loopback.chain(own).collect(), Some(namespace))
        }
    };

    let stream = connected(addresses, port, namespace).await;
    stream.map_err(|error| not_there(format!("cannot connect to port {port}: {error}")))
}

/// Connects from within a network namespace, on a thread of its own, since the thread stays in that namespace.
async fn connected(addresses: Vec<IpAddr>, port: u16, namespace: Option<File>) -> io::Result<tokio::net::TcpStream> {
    let (done, wait) = oneshot::channel();
    let connect = move || {
        if let Some(namespace) = namespace {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        }
        first_that_listens(&addresses, port)
    };
    let thread = std::thread::Builder::new().name("forward".to_owned());
    thread.spawn(move || drop(done.send(connect())))?;
    let stream = wait.await.map_err(io::Error::other)??;
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    tokio::net::TcpStream::from_std(stream)
}

/// Tries the addresses in order, until one accepts or times out. The error is that of the first.
fn first_that_listens(addresses: &[IpAddr], port: u16) -> io::Result<TcpStream> {
    let mut first = None;
    for address in addresses {
        match TcpStream::connect_timeout(&SocketAddr::new(*address, port), CONNECT_TIMEOUT) {
            Err(error) if error.kind() != io::ErrorKind::TimedOut => first = first.or(Some(error)),
            result => return result,
        }
    }
    Err(first.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reached_at_the_address_where_it_listens() {
        let Ok(listener) =
            std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, test_support::ports::reserve().unwrap().port()))
        else {
            return test_support::skip!("the loopback of this machine has no IPv6");
        };
        let address = listener.local_addr().unwrap();
        let stream = first_that_listens(&LOOPBACK, address.port()).unwrap();
        assert_eq!(stream.peer_addr().unwrap(), address);
    }
}
