//! Registers the node, and keeps its object current. As a kubelet does, the agent creates the object only at its start.
//!
//! Keeps the invariant J1 of `docs/internals/node.md`.
use super::{
    heartbeats::Heartbeats,
    node_info::{NodeInfo, says_ready},
    node_object::{RegisterError, register, write_object},
    warnings::{MISSED_ROTATION, Outage, RANGE_ADVICE, UNREACHABLE_ADVICE, warn_of_deletion},
};
use futures::future::OptionFuture;
use sampan_api::{
    ApiError, Reason, rpc,
    views::{Node, NodeStatus},
};
use sampan_client::{Backoff, ControlPlane, WatchEvent, list_and_watch};
use sampan_network::{NetworkHealth, NodeAddress};
use std::time::Instant;
use tokio::sync::{mpsc, watch};

/// Keeps the node registered and sends heartbeats. Returns only when the node has been deleted. `ready` is notified of
/// each registration.
pub async fn keep_registered(
    plane: ControlPlane,
    identity: NodeInfo,
    node_address: NodeAddress,
    ready: watch::Sender<bool>,
) {
    identity.known_servers.add_to(plane.servers());
    // Neither interrupts the other: a slow write must not silence the node, and a new connection is no reason to write.
    tokio::select! {
        () = keep_beating(&plane, &identity) => {}
        () = keep_object(&plane, &identity, &node_address, &ready) => {}
    }
    warn_of_deletion(&identity.name, identity.has_server);
}

/// Sends heartbeats until the node's certificate is revoked.
async fn keep_beating(plane: &ControlPlane, identity: &NodeInfo) {
    let mut heartbeats = Heartbeats::new(plane, &identity.name, &identity.known_servers, &identity.clock);
    let mut outage = Outage::default();
    loop {
        let error = heartbeats.until_failure().await;
        if error.is_revoked() {
            return;
        }
        if heartbeats.was_answered {
            outage = Outage::default();
        }
        log_failure(plane, identity, &error, &mut outage);
        heartbeats.wait_after(&error).await;
    }
}

/// Writes the node's object after each change, until the node is deleted.
async fn keep_object(
    plane: &ControlPlane,
    identity: &NodeInfo,
    node_address: &NodeAddress,
    ready: &watch::Sender<bool>,
) {
    let since = identity.clock.now();
    let mut address = node_address.changes();
    let mut retry = Backoff::default();
    let mut pressure = identity.pressure.subscribe();
    let mut devices = identity.devices.subscribe();
    let mut readiness = identity.readiness.subscribe();
    let mut outage = Outage::default();

    loop {
        address.mark_unchanged();
        pressure.mark_unchanged();
        devices.mark_unchanged();
        readiness.mark_unchanged();

        let beside = node_address.beside_changed();
        let identity = identity.at(node_address);
        let failures = identity.failures.changed();
        let mut pairs = identity.credentials.as_ref().map(|own| own.pairs());
        let mut network = identity.network.clone();
        network.iter_mut().for_each(watch::Receiver::mark_unchanged);

        let status = NodeStatus::new(&identity.status);
        let registering = async {
            register(plane, &identity, since).await?;
            if status.allocatable() != status.capacity() {
                // Servers copy a changed capacity to `allocatable`, which then counts unhealthy devices.
                register(plane, &identity, since).await?;
            }
            retry.reset();
            outage = Outage::default();
            ready.send_replace(true);
            stay_ready(plane, &identity, since, network).await
        };

        let clock = &identity.clock;
        let result = tokio::select! {
            result = registering => result,
            Ok(()) = address.changed() => Ok(()),
            Ok(()) = pressure.changed() => Ok(()),
            Ok(()) = devices.changed() => Ok(()),
            Ok(()) = readiness.changed() => Ok(()),
            () = failures => Ok(()),
            () = beside => Ok(()),
            Some(Ok(())) = OptionFuture::from(pairs.as_mut().map(watch::Receiver::changed)) => Ok(()),
            () = clock.stepped(clock.offsets().wall) => Ok(()),
            () = node_address.listening.others_than(status.daemon_endpoints().ports().json()) => Ok(()),
        };

        match result {
            Ok(()) => {}
            Err(RegisterError::Api(error)) if !error.is_revoked() => log_failure(plane, &identity, &error, &mut outage),
            Err(_) => return,
        }
        retry.wait().await;
    }
}

/// Reports that the node shuts down, so that it gets no more pods and connections. [`keep_registered`] must have ended.
pub async fn report_shutdown(plane: ControlPlane, identity: NodeInfo, node_address: NodeAddress) {
    identity.readiness.send_modify(|now| now.is_shutting_down = true);
    if identity.uid.get().is_some()
        && let Err(error) = write_object(&plane, &identity.at(&node_address), identity.clock.now()).await
    {
        tracing::debug!(%error, "cannot report the shutdown of the node");
    }
}

fn log_failure(plane: &ControlPlane, identity: &NodeInfo, error: &ApiError, outage: &mut Outage) {
    // These warnings are for nodes without a server: a server itself logs that it has lost the others, and gives its
    // node a free range.
    let has_joined = !identity.has_server;
    let is_about_range = error.causes.iter().any(|cause| cause.field == "spec.podCIDR");
    match error.reason {
        _ if has_joined && sampan_tls::is_issuer_refused(error) => tracing::warn!("{MISSED_ROTATION}"),
        Reason::Unavailable | Reason::Timeout if has_joined && outage.is_due(Instant::now()) => {
            let servers = plane.servers().all().join(", ");
            tracing::warn!(%error, "no server answers at {servers}. {UNREACHABLE_ADVICE}");
        }
        Reason::Unavailable | Reason::Timeout => tracing::debug!(%error, "the control plane is unreachable"),
        _ if has_joined && is_about_range => tracing::warn!(%error, "cannot register the node: {RANGE_ADVICE}"),
        _ if identity.uid.get().is_some() => tracing::warn!(%error, "cannot report the node to the control plane"),
        _ => tracing::warn!(%error, "cannot register the node at the control plane"),
    }
}

/// Updates the node's object when the state of its network changes, and whenever its condition Ready is not the true one.
async fn stay_ready(
    plane: &ControlPlane,
    identity: &NodeInfo,
    since: u64,
    mut network: Option<watch::Receiver<NetworkHealth>>,
) -> Result<(), RegisterError> {
    let (changes, mut seen) = mpsc::channel(8);
    let selection = rpc::Selection::of("nodes").with_fields(format!("metadata.name={}", identity.name));
    let watch = list_and_watch(plane.clone(), selection, changes);

    let react = async {
        let mut is_first_list = true;
        loop {
            let is_current = tokio::select! {
                change = seen.recv() => match change {
                    Some(WatchEvent::Applied(object)) => {
                        let is_own = identity.uid.get() == Some(&object.metadata.uid);
                        is_own && says_ready(&object.field_value(Node::STATUS.name), identity.is_ready())
                    }
                    Some(WatchEvent::Deleted(_)) => false,
                    // A further list may follow a restore, which brings back an older status.
                    Some(WatchEvent::Synced(all)) => std::mem::take(&mut is_first_list) && !all.is_empty(),
                    None => return Ok(()),
                },
                Some(changed) = OptionFuture::from(network.as_mut().map(watch::Receiver::changed)) => {
                    changed.map_err(|_| ApiError::internal("the node's network has stopped"))?;
                    false
                }
            };
            if !is_current {
                register(plane, identity, since).await?;
            }
        }
    };

    tokio::select! {
        () = watch => Ok(()),
        result = react => result,
    }
}
