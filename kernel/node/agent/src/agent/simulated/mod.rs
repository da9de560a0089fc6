//! Nodes without a machine, for `bench fleet`. As in Kubernetes' kubemark, they are the agent with another runtime: the
//! servers get the same watches, heartbeats, statuses, events and requests for tokens. Their containers start and stop at once.
//!
//! A node has no thread, and no descriptor but its connection. It runs no plugin, and serves no port.
mod runtime;

use super::{
    assembly::{NodeParts, assemble, initial_credentials, node_address, plugin_engine},
    directory,
    error::StartError,
    pod_controller::PodController,
    tasks::{follow_endpoints, spawn_control_plane_tasks},
};
use crate::{
    config::AgentConfig,
    control::NodeInfo,
    node::{record::RecordWriter, stored_objects::StoredObjects},
};
use sampan_api::views::{DaemonEndpoint, NodeDaemonEndpoints, NodeStatus};
use sampan_client::ControlPlane;
use sampan_images::Store;
use sampan_sandbox::PluginEngine;
use sampan_tasks::supervision::spawn_loop;
use std::{collections::HashMap, sync::Arc};

/// The image store and the Wasm engine that the simulated nodes of a process share.
#[derive(Clone)]
pub struct Simulation {
    store: Store,
    engine: Arc<PluginEngine>,
}

impl Simulation {
    /// Uses the directories of `config`.
    ///
    /// # Errors
    /// If they cannot be created, or are in use.
    pub async fn new(config: &AgentConfig) -> Result<Self, StartError> {
        let (_, store) = directory::open(config).await?;
        let engine = plugin_engine(config)?;
        Ok(Simulation { store, engine })
    }

    /// Starts a node, which runs as long as the current runtime. Returns its client once it is registered.
    ///
    /// # Errors
    /// If its directory, its certificate or its range cannot be used.
    pub async fn start_node(&self, mut config: AgentConfig) -> Result<ControlPlane, StartError> {
        // An agent without root leaves the machine's cgroups, mounts and devices alone.
        config.rootless = true;
        std::fs::create_dir_all(config.pods_dir()).map_err(StartError::config)?;

        let mut identity = NodeInfo::detect(&config, config.listen, None);
        identity.pod_cidr.clone_from(&config.pod_cidr);
        let overlay = DaemonEndpoint::builder().port(u32::from(config.overlay.port()));
        identity.status[NodeStatus::DAEMON_ENDPOINTS][NodeDaemonEndpoints::OVERLAY_ENDPOINT] = overlay.build();

        let credentials = initial_credentials(&config)?;
        let (renewer, asks) = sampan_tls::renewer();
        let parts = NodeParts {
            pinning: None,
            store: self.store.clone(),
            engine: self.engine.clone(),
            disk_writers: (RecordWriter::discarding(), StoredObjects::discarding(&config.data)),
            plane: ControlPlane::new(&config.server, credentials.clone())
                .inspect(|plane| plane.servers().start_anywhere())?,
            credentials,
            renewer,
            own: Some(config.cidr().map_err(StartError::config)?),
            network: None,
            identity,
            node_address: node_address(&config, config.listen, None, None),
        };
        let (mut node, inputs) = assemble(config, parts).await?;
        node.is_simulated = true;
        let node = Arc::new(node);

        spawn_loop(PodController::new(node.clone(), inputs, HashMap::new(), runtime::perform).run());
        let ready_pods = sampan_network::simulate(&node.plane, &node.config.name);
        spawn_loop(follow_endpoints(ready_pods, node.inputs.clone()));

        let (_, mut registered) = spawn_control_plane_tasks(&node, asks);
        registered
            .wait_for(|registered| *registered)
            .await
            .map_err(StartError::config)?;
        Ok(node.plane.clone())
    }
}
