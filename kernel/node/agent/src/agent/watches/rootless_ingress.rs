//! Serves Ingresses on a node without root. Its pods have no network of their own, so the proxy starts with the first Ingress,
//! and ends with the agent.
use crate::node::Node;
use sampan_api::rpc::Selection;
use sampan_client::{WatchEvent, list_and_watch};
use sampan_network::{IngressAddresses, Network, PreparedNetwork, Teardown};
use std::sync::Arc;
use tokio::sync::mpsc;

struct Running(Network);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.shutdown(Teardown::DataPlane);
    }
}

pub async fn serve(node: Arc<Node>) {
    let config = node.config.network();
    let has_ports = config.ingress != IngressAddresses::default();
    let Some(range) = node.config.cidr().ok().filter(|_| config.is_rootless && has_ports) else {
        return;
    };
    let (events, mut receiver) = mpsc::channel(1);
    tokio::select! {
        () = list_and_watch(node.plane.clone(), Selection::of("ingresses.networking.k8s.io"), events) => return,
        () = async { while !matches!(receiver.recv().await, None | Some(WatchEvent::Applied(_))) {} } => {}
    }
    let prepared = PreparedNetwork::make(&config, range, &node.credentials);
    let started = prepared.start(
        &config,
        &node.plane,
        &node.plugins,
        &node.writer,
        &node.node_address,
        &node.addresses,
    );
    match started.map(Running) {
        Ok(running) => {
            running.0.adopted().await;
            std::future::pending().await
        }
        Err(error) => tracing::error!(%error, "cannot serve Ingresses"),
    }
}
