//! Creates the gRPC services, and gives each the parts of the server that it needs.
use super::{ServerConfig, shutdown::Lifecycle};
use crate::{
    aggregation::{self, Extensions},
    api_server::Services,
    backup::schedule::Snapshots,
    credentials::{
        certificates::{Certificates, OwnCertificateService},
        keys::Keys,
    },
    history::History,
    loops::{flow_control, retention},
    membership::{join, service::Membership},
    node_clients::{NodeClients, tunnels::TunnelsService},
    nodes::{image_sources::ImageSources, runtime::Runtime, service::Nodes},
    planning::{Blueprint, Planning},
    plugins::{
        controller_api::ControllerApi,
        service::{PluginWriter, Plugins, follow_plugins},
        supervisor::Policies,
    },
    rollouts::Rollouts,
    status::{server_clocks::keep_time, servers::ServerStatus, service::Cluster},
    undo::Undo,
    volumes::{mover::move_volumes, service::Volumes},
};
use sampan_admission::Admission;
use sampan_api::rpc::{history_server::HistoryServer, planning_server::PlanningServer, undo_server::UndoServer};
use sampan_auth::{
    audit::AuditLog,
    authentication::Authenticator,
    keys::{Encryption, SharedKeys},
    pki::Authority,
    revocation::{self, TrustService},
    rotation::Follower,
};
use sampan_objects::{
    Discovery, Kinds, NodeLiveness, Objects, PeersService, Reader, Writer, api_services::ExtensionResources,
    authentication::Authentication, watches::Watches,
};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_sandbox::PluginEngine;
use sampan_tasks::supervision::spawn_loop;
use std::sync::Arc;
use tokio::{sync::Semaphore, task::JoinHandle};
use tonic::service::Routes;

/// The parts that a server has started before its services. Only the start sees them together.
pub struct Parts<'a> {
    pub config: &'a ServerConfig,
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub nodes: Arc<NodeClients>,
    pub liveness: Arc<NodeLiveness>,
    pub authority: Arc<Authority>,
    pub keys: Arc<SharedKeys>,
    pub encryption: Arc<Encryption>,
    pub authenticator: Arc<Authenticator>,
    pub certificate: OwnCertificateService,
    pub engine: Arc<PluginEngine>,
    pub policies: Arc<Policies>,
    pub admission: Arc<Admission>,
    pub controllers: Arc<ControllerApi>,
    pub events: EventRecorder,
    pub lifecycle: Lifecycle,
    /// Address of this server's Kubernetes API, as `HOST:PORT`. Empty if it serves none.
    pub kube_api: String,
}

impl Parts<'_> {
    pub fn authentication(&self, audit: Option<AuditLog>, objects: Arc<Objects>) -> Authentication {
        Authentication {
            replica: self.replica.clone(),
            authenticator: self.authenticator.clone(),
            audit,
            tracer: self.config.tracer.clone(),
            flow_control: Arc::default(),
            calls: self.lifecycle.calls.clone(),
            open_calls: Default::default(),
            awake: Default::default(),
            credentials: self.certificate.credentials.clone(),
            objects,
        }
    }

    /// Returns the routes of the services that work with the history, or on forks.
    pub fn inspection(&self, history: History) -> Routes {
        let blueprint = Blueprint {
            replica: self.replica.clone(),
            policies: self.policies.clone(),
            admission: self.admission.clone(),
            controllers: self.controllers.clone(),
            engine: self.engine.clone(),
            plugin_source: self.config.plugin_source.clone(),
            authenticator: self.authenticator.clone(),
            generation: self.authority.generation.clone(),
        };
        let planning = Arc::new(Planning::new(blueprint, self.lifecycle.serving.clone()));
        let undo = Undo {
            history: history.clone(),
            planning: planning.clone(),
            writer: self.writer(),
            nodes: self.nodes.clone(),
        };
        let planning = PlanningServer::from_arc(planning);
        Routes::new(HistoryServer::new(history))
            .add_service(UndoServer::new(undo))
            .add_service(planning.max_decoding_message_size(crate::planning::MAX_REQUEST_BYTES))
    }

    pub fn services(&self, further: Routes, history: History) -> Services {
        let resources = Arc::<ExtensionResources>::default();
        Services {
            further,
            objects: Arc::new(self.objects(resources.clone())),
            cluster: self.cluster(history),
            runtime: self.runtime(),
            extensions: Extensions {
                replica: self.replica.clone(),
                webhooks: self.admission.webhooks.clone(),
                resources,
                serving: self.lifecycle.serving.clone(),
            },
            membership: self.membership(),
            certificates: self.certificates(),
            peers: self.peer_service(),
            nodes: self.node_service(),
            tunnels: TunnelsService {
                tunnels: self.nodes.tunnels.clone(),
                serving: self.lifecycle.serving.clone(),
                closing: self.lifecycle.closing.clone(),
            },
            volumes: Volumes {
                replica: self.replica.clone(),
                nodes: self.nodes.clone(),
            },
            image_sources: ImageSources::new(self.replica.clone(), self.peers.clone(), self.nodes.clone()),
            rollouts: Rollouts {
                replica: self.replica.clone(),
                peers: self.peers.clone(),
                store: self.controllers.trials.clone(),
            },
            plugins: self.plugins(),
            keys: self.key_service(),
            trust: self.trust(),
        }
    }

    /// Starts the loops that work with the state of a service. They run until the server closes.
    pub fn spawn_service_loops(&self, services: &Services, steps: &Authentication) -> Vec<JoinHandle<()>> {
        let replica = || self.replica.clone();
        let closing = || self.lifecycle.closing.clone();
        let generation = self.authority.generation.clone();
        let data = self.config.data.clone();
        let snapshots = services.cluster.status.snapshots.clone();
        let audit = steps.audit.as_ref().map(|log| log.status.clone());

        let mut tasks = vec![
            spawn_loop(audit.unwrap_or_default().report(replica(), closing())),
            spawn_loop(revocation::enforce(
                replica(),
                steps.credentials.clone(),
                generation,
                data,
                steps.awake.clone(),
                closing(),
            )),
            spawn_loop(steps.open_calls.clone().keep_checked(replica(), closing())),
            spawn_loop(services.trust.clone().follow_cluster_object()),
            spawn_loop(self.rotation().run(closing())),
            spawn_loop(move_volumes(services.volumes.clone(), closing())),
            spawn_loop(follow_plugins(Arc::new(self.plugins()), closing())),
            spawn_loop(retention::run(replica(), services.objects.reader.clone(), closing())),
            spawn_loop(keep_time(services.cluster.status.clone(), closing())),
            spawn_loop(aggregation::follow(services.extensions.clone(), closing())),
            spawn_loop(flow_control::follow(steps.flow_control.clone(), replica(), closing())),
        ];
        tasks.extend(snapshots.map(|snapshots| spawn_loop(snapshots.run(replica(), closing()))));
        tasks
    }

    fn writer(&self) -> Writer {
        let kinds = Arc::new(Kinds {
            replica: self.replica.clone(),
            converters: self.admission.converters.clone(),
        });
        Writer {
            replica: self.replica.clone(),
            kinds,
            admission: self.admission.clone(),
            plugins: Box::new(PluginWriter {
                replica: self.replica.clone(),
                engine: self.engine.clone(),
                plugin_source: self.config.plugin_source.clone(),
                builtins_stored: Default::default(),
            }),
            authenticator: self.authenticator.clone(),
            generation: self.authority.generation.clone(),
        }
    }

    fn objects(&self, extensions: Arc<ExtensionResources>) -> Objects {
        let writer = self.writer();
        Objects {
            reader: Arc::new(Reader {
                replica: self.replica.clone(),
                kinds: writer.kinds.clone(),
                peers: self.peers.clone(),
                liveness: self.liveness.clone(),
                nodes: self.nodes.clone(),
                pages: Default::default(),
                watches: Watches::new(self.replica.clone(), self.lifecycle.serving.clone()),
            }),
            writer,
            discovery: Discovery {
                replica: self.replica.clone(),
                extensions,
                kube_api: self.kube_api.clone(),
            },
        }
    }

    fn runtime(&self) -> Runtime {
        Runtime {
            replica: self.replica.clone(),
            nodes: self.nodes.clone(),
            admission: self.admission.clone(),
            closing: self.lifecycle.closing.clone(),
        }
    }

    fn membership(&self) -> Membership {
        Membership {
            cluster_name: self.config.cluster_name.clone(),
            replica: self.replica.clone(),
            peers: self.peers.clone(),
            authority: self.authority.clone(),
            precompiled: self.engine.precompiled(),
            keys: self.keys.clone(),
            nodes: self.nodes.clone(),
            join_turns: Semaphore::new(join::MAX_CONCURRENT),
            deciding_join: Default::default(),
        }
    }

    fn certificates(&self) -> Certificates {
        Certificates {
            cluster_name: self.config.cluster_name.clone(),
            replica: self.replica.clone(),
            peers: self.peers.clone(),
            nodes: self.nodes.clone(),
            authority: self.authority.clone(),
            keys: self.keys.clone(),
            own: self.certificate.clone(),
        }
    }

    fn peer_service(&self) -> PeersService {
        PeersService {
            peers: self.peers.clone(),
            replica: self.replica.clone(),
            liveness: self.liveness.clone(),
            closing: self.lifecycle.closing.clone(),
        }
    }

    fn node_service(&self) -> Nodes {
        Nodes {
            replica: self.replica.clone(),
            peers: self.peers.clone(),
            liveness: self.liveness.clone(),
            admission: self.admission.clone(),
            events: self.events.clone(),
            serving: self.lifecycle.serving.clone(),
        }
    }

    fn rotation(&self) -> Follower {
        Follower {
            replica: self.replica.clone(),
            keys: self.keys.clone(),
            authority: self.authority.clone(),
            credentials: self.certificate.credentials.clone(),
            renewer: self.certificate.renewer.clone(),
        }
    }

    fn key_service(&self) -> Keys {
        Keys {
            replica: self.replica.clone(),
            shared: self.keys.clone(),
            accounts: self.authenticator.accounts.clone(),
        }
    }

    fn trust(&self) -> TrustService {
        TrustService {
            cluster: self.peers.own().cluster.clone(),
            replica: self.replica.clone(),
            authority: self.authority.clone(),
            credentials: self.certificate.credentials.clone(),
            serving: self.lifecycle.serving.clone(),
            cluster_object: Default::default(),
            network_settings: crate::migrations::cluster_settings::network,
        }
    }

    fn cluster(&self, history: History) -> Cluster {
        let files = self.authority.files();
        let cluster_name = &self.config.cluster_name;
        let snapshots = |schedule| Snapshots::new(schedule, files.clone(), cluster_name, self.peers.own());
        Cluster {
            replica: self.replica.clone(),
            key_files: files.clone(),
            status: Arc::new(ServerStatus {
                cluster_name: self.config.cluster_name.clone(),
                replica: self.replica.clone(),
                peers: self.peers.clone(),
                credentials: self.certificate.credentials.clone(),
                policies: self.policies.clone(),
                liveness: self.liveness.clone(),
                build: self.config.build.clone(),
                snapshots: self.config.snapshots.clone().map(snapshots),
                history,
                data: self.config.data.clone(),
            }),
            accounts: self.authenticator.accounts.clone(),
            precompiled: self.engine.precompiled(),
        }
    }

    fn plugins(&self) -> Plugins {
        Plugins {
            cluster_name: self.config.cluster_name.clone(),
            replica: self.replica.clone(),
            peers: self.peers.clone(),
            nodes: self.nodes.clone(),
            policies: self.policies.clone(),
            engine: self.engine.clone(),
            converters: self.admission.converters.clone(),
            plugin_source: self.config.plugin_source.clone(),
            policy_adapter: self.config.policy_adapter,
            events: self.events.clone(),
            serving: self.lifecycle.serving.clone(),
            permits: Default::default(),
        }
    }
}
