//! Traces the path of packets through the node's network.
use crate::{node::Node, runtime};
use sampan_api::{ApiError, Key, rpc};
use sampan_network::trace::{Arrival, Packet, PacketLocation, TraceStep, Verdict};
use sampan_node_plugins::network::Protocol;
use std::{net::IpAddr, path::PathBuf};

/// Returns the path of a packet from this node on.
///
/// # Errors
/// If there is no such pod or address.
pub async fn trace(node: &Node, request: &rpc::TraceRequest) -> Result<rpc::TraceResponse, ApiError> {
    let network = node.network.as_ref();
    let network = network.ok_or_else(|| {
        ApiError::bad_request("this node runs without root, so its pods have no network of their own")
    })?;

    let destination = address(&request.address)?;
    let (source, at) = source(node, request, destination)?;
    let mut steps = Vec::new();
    if at == PacketLocation::Host {
        let namespace = &request.namespace;
        let pod = &request.pod;
        let text = format!("pod {namespace}/{pod} has this node's network: it sends with the node's addresses");
        steps.push(TraceStep::on("node", text));
    }

    let packet = Packet {
        source,
        destination,
        port: u16::try_from(request.port)
            .map_err(|_| ApiError::bad_request(format!("{} is not a valid port", request.port)))?,
        protocol: match request.protocol.as_str() {
            "" | "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            "sctp" => Protocol::Sctp,
            other => {
                return Err(ApiError::bad_request(format!(
                    "\"{other}\" is not a valid protocol: expected tcp, udp or sctp"
                )));
            }
        },
    };

    steps.extend(network.trace(packet, at).await);
    let steps = check_sockets(node, steps).await?;
    Ok(rpc::TraceResponse {
        steps: steps.into_iter().map(|step| message(&node.config.name, step)).collect(),
    })
}

async fn check_sockets(node: &Node, steps: Vec<TraceStep>) -> Result<Vec<TraceStep>, ApiError> {
    let tables = Vec::from_iter(steps.iter().map(|step| proc_net(node, step.arrival.as_ref()?)));
    let check = |(mut step, proc_net): (TraceStep, Option<PathBuf>)| {
        step.check_sockets(proc_net.as_deref());
        step
    };
    let checked = sampan_tasks::spawn_blocking(move || Vec::from_iter(steps.into_iter().zip(tables).map(check))).await;
    checked.map_err(|error| ApiError::internal(format!("the sockets cannot be read: {error}")))
}

/// Returns the tables of the network namespace in which a packet arrives.
fn proc_net(node: &Node, arrival: &Arrival) -> Option<PathBuf> {
    let Some(uid) = &arrival.pod else {
        return Some(PathBuf::from("/proc/thread-self/net"));
    };
    let dir = match node.keepers.of(uid) {
        Some(keeper) => node.config.keepers_dir().join(&keeper.id),
        None => node.shim_dir(uid),
    };
    Some(format!("/proc/{}/net", runtime::alive(&dir)?.pid).into())
}

/// Returns the source address of the packet, and where it starts.
fn source(node: &Node, request: &rpc::TraceRequest, destination: IpAddr) -> Result<(IpAddr, PacketLocation), ApiError> {
    if request.pod.is_empty() {
        let from = (!request.from_node.is_empty()).then(|| request.from_node.clone());
        return Ok((address(&request.source)?, PacketLocation::Peer(from)));
    }
    let namespace = &request.namespace;
    let pod = &request.pod;
    let view = node.views.get(namespace, pod);
    let view = view.ok_or_else(|| ApiError::not_found(&Key::new("pods", namespace, pod)))?;
    // The node reaches pods from its address on the pod network.
    let (own, at) = if request.on_host {
        (Some(node.gateway), PacketLocation::Host)
    } else {
        (node.addresses.lock().of(&view.uid), PacketLocation::Pod)
    };
    let own = own.ok_or_else(|| ApiError::bad_request(format!("pod {namespace}/{pod} has no address yet")))?;
    // The source address must have the destination's IP family.
    let same = own.iter().find(|own| own.is_ipv4() == destination.is_ipv4());
    let none = || {
        ApiError::bad_request(format!(
            "pod {namespace}/{pod} has no address of the same IP family as {destination}"
        ))
    };
    Ok((same.ok_or_else(none)?, at))
}

fn address(text: &str) -> Result<IpAddr, ApiError> {
    text.parse()
        .map_err(|_| ApiError::bad_request(format!("\"{}\" is not a valid IP address", text.escape_debug())))
}

fn message(node: &str, step: TraceStep) -> rpc::TraceStep {
    let verdict = match step.verdict {
        Verdict::GoesOn => rpc::TraceVerdict::GoesOn,
        Verdict::Arrives => rpc::TraceVerdict::Arrives,
        Verdict::Leaves => rpc::TraceVerdict::Leaves,
        Verdict::Stops => rpc::TraceVerdict::Stops,
    };
    let mut message = rpc::TraceStep {
        node: node.to_owned(),
        what: step.what.to_owned(),
        text: step.text,
        verdict: verdict.into(),
        way: step.way.unwrap_or_default(),
        ..rpc::TraceStep::default()
    };
    if let Some((next, packet)) = step.next {
        message.next_node = next;
        message.source = packet.source.to_string();
        message.address = packet.destination.to_string();
        message.port = packet.port.into();
    }
    message
}
