//! The control plane, with one folder for each subject. A subject's gRPC service is in its folder, and the service for
//! objects is in `sampan-objects`. Begin with `server`, which puts the others together.
//!
//! | folder | subject |
//! |---|---|
//! | `server` | the start and the shutdown, the configuration and the data directory |
//! | `api_server` | the port: connections, and their routes to the services |
//! | `membership` | tokens, joins, and Raft's members |
//! | `credentials` | certificates, signing requests and secret keys |
//! | `status` | the status and the metrics of the servers |
//! | `backup` | snapshots, their schedule, and the restore from one |
//! | `plugins` | loading plugins, running them, and answering the reads of controllers |
//! | `nodes` | heartbeats, and the calls that are forwarded to nodes: logs, `exec`, images |
//! | `node_clients` | the connections and tunnels to nodes, which several subjects use |
//! | `volumes` | the files of claims, moves between nodes, and where a pod's volumes let it run |
//! | `pod_metrics` | the samples for autoscalers |
//! | `rollouts` | how the pods of rollouts on trial answer |
//! | `aggregation` | extension servers |
//! | `planning` | the effects of a change, tried in a fork of the state |
//! | `history` | the journal of who changed which object |
//! | `undo` | takes back a change or a deletion of the journal |
//! | `loops` | the native loops that keep what a cluster needs without any plugin |
//! | `own_objects` | what several subjects write: the Cluster object, the first classes, conditions |
//! | `migrations` | all code that rewrites what earlier versions have stored |
mod aggregation;
pub mod api_server;
pub mod backup;
mod credentials;
mod error;
mod history;
mod loops;
mod membership;
mod migrations;
mod node_clients;
mod nodes;
mod own_objects;
mod planning;
mod plugins;
mod pod_metrics;
mod rollouts;
mod server;
mod status;
mod undo;
mod volumes;

pub use error::{PendingRepair, StartError};
pub use membership::{enroll, token};
pub use own_objects::cluster_object;
pub use plugins::{
    controller_api::PodGcConfig,
    source::{PluginSource, PullError, PulledComponent, RegistryCredentials},
};
pub use sampan_auth::keys::check_key_file;
pub use sampan_tls::Lifetimes;
pub use server::{Health, MissingVoters, NODE_GRACE, Quorum, Server, ServerConfig};

use own_objects::new_object;
