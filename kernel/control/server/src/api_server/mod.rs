//! The API server: authentication, authorization and the gRPC services.
pub(crate) mod aggregation;
mod authentication;
mod certificates;
mod cluster;
mod connections;
mod disk_usage;
mod join;
mod listener;
mod liveness;
mod membership;
mod nodes;
mod objects;
mod offload;
mod pagination;
mod peer_service;
mod plugins;
mod removed;
mod runtime;
mod scrape;
mod send_sync;
mod server_clocks;
mod snapshot;
mod status;
mod trace;
mod volumes;
mod wake;

pub(crate) use listener::serve;
pub use listener::{LocalService, RunningServer};
pub use liveness::NodeLiveness;
pub(crate) use plugins::follow_plugins;
pub use removed::serve_unavailable;
pub(crate) use server_clocks::keep_time;
pub(crate) use volumes::move_volumes;

use crate::{PluginSource, cluster_object::Build, node_clients::NodeClients, plugin_supervisor::Policies};
pub(crate) use authentication::caller;
pub(crate) use join::spec_of;
pub(crate) use objects::{admit_controller_plan, check_write};
use pagination::PageSnapshots;
use sampan_admission::Admission;
use sampan_api::ApiError;
use sampan_auth::{audit::AuditLog, authentication::Authenticator, pki::Authority};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_sandbox::PluginEngine;
use sampan_tls::{Credentials, Renewer};
use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};
use tokio::sync::OnceCell;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::transport::Channel;

/// Shared state of the gRPC services.
pub struct ApiServer {
    pub cluster_name: String,
    pub replica: ReplicaHandle,
    pub policies: Arc<Policies>,
    pub engine: Arc<PluginEngine>,
    pub plugin_source: Option<Arc<dyn PluginSource>>,
    /// Set once the state has the components of the built-in plugins.
    pub(crate) builtins_stored: OnceCell<()>,
    pub events: EventRecorder,
    pub liveness: Arc<NodeLiveness>,
    pub nodes: Arc<NodeClients>,
    pub admission: Admission,
    pub(crate) extensions: aggregation::ExtensionResources,
    pub(crate) flow_control: Arc<sampan_flow_control::FlowControl>,
    pub authority: Arc<Authority>,
    pub authenticator: Authenticator,
    pub audit: Option<AuditLog>,
    /// This server's certificate, and its renewal.
    pub credentials: Arc<Credentials>,
    pub renewer: Renewer,
    pub peers: Arc<Peers>,
    /// Cancelled when the server stops serving clients. Ends long streams such as watches and heartbeats.
    pub serving: CancellationToken,
    /// Calls in progress.
    pub calls: TaskTracker,
    /// Why this server is no longer part of its cluster.
    pub lost: OnceLock<String>,
    /// Cancelled when the server closes. Ends the connections between servers.
    pub closing: CancellationToken,
    /// Version and feature level of this program.
    pub build: Build,
    /// The server's data directory.
    pub data: PathBuf,
    pub pages: PageSnapshots,
    pub(crate) recent_json: Arc<objects::RecentJson>,
    /// Address of this server's Kubernetes API, as `HOST:PORT`. Empty if it serves none.
    pub kube_api: String,
}

impl ApiServer {
    /// Returns a connection to the leader; none if this server leads.
    async fn leader(&self) -> Result<Option<Channel>, ApiError> {
        let status = self.replica.status();
        if status.leader == status.member {
            return Ok(None);
        }
        self.peers.channel(status.leader).await.map(Some)
    }
}
