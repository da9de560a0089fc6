//! The gRPC service for plugins: loading, activating and comparing them.
mod audit;
mod diff;
mod fetch;
mod grants;
mod leader_tasks;
mod load;
mod logs;
mod modes;
mod node_activation;
mod node_diff;
mod pull;
mod recording;
mod tables;
mod transitions;
mod upload;
mod writes;

pub use leader_tasks::run as follow_plugins;
pub use modes::activation;
pub use writes::PluginWriter;

use super::supervisor::Policies;
use crate::{PluginSource, node_clients::NodeClients};
use sampan_api::{
    ApiError, FieldSelector, Key, Object, Plan, Selection, plugin,
    rpc::{self, plugins_client::PluginsClient},
    views::{Event, PluginStatus, PodSpec},
};
use sampan_auth::{authentication::caller, authorization};
use sampan_custom::Converters;
use sampan_objects::{ResponseStream, RpcResult};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_sandbox::PluginEngine;
use sampan_state::Snapshot;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Streaming};

/// Implementation of the service `Plugins`.
pub struct Plugins {
    pub cluster_name: String,
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub nodes: Arc<NodeClients>,
    pub policies: Arc<Policies>,
    pub engine: Arc<PluginEngine>,
    pub converters: Converters,
    pub plugin_source: Option<Arc<dyn PluginSource>>,
    pub policy_adapter: &'static [u8],
    pub events: EventRecorder,
    /// Ends the recordings and audits.
    pub serving: CancellationToken,
    pub permits: Permits,
}

/// The limits of expensive work.
pub struct Permits {
    /// Compiling uses all cores, so one plugin at a time.
    compiling: Arc<Semaphore>,
    /// Allows one simulated placement of all pods at a time, since it is expensive, too.
    placing: Arc<Semaphore>,
    /// Each pull holds a component in memory.
    pulling: Semaphore,
    /// Each audit uses a core, and holds a snapshot.
    auditing: Arc<Semaphore>,
}

/// Size limit of another server's response that is forwarded.
const MAX_FORWARDED_BYTES: usize = 64 << 20;

/// Maximum number of concurrent pulls.
const MAX_PULLS: usize = 4;

/// Maximum number of concurrent audits.
const MAX_AUDITS: usize = 4;

/// Maximum number of events in a plugin's history.
const HISTORY: usize = 20;

impl Default for Permits {
    fn default() -> Self {
        Permits {
            compiling: Arc::new(Semaphore::new(1)),
            placing: Arc::new(Semaphore::new(1)),
            pulling: Semaphore::new(MAX_PULLS),
            auditing: Arc::new(Semaphore::new(MAX_AUDITS)),
        }
    }
}

impl Plugins {
    fn describe(&self, name: &str) -> Result<rpc::PluginFigures, ApiError> {
        let state = self.replica.snapshot();
        let (key, object) = found(&state, name)?;
        let mut figures = self.policies.figures(name).unwrap_or_default();
        figures.object = Some(rpc::Object::new(&key, &object));
        if figures.synced_revision == 0 && figures.calls > 0 {
            figures.synced_revision = state.revision();
        }
        figures.history = history(&state, &object);
        let refused = PluginStatus::new(&object.field_value("status")).refused_bindings();
        figures.history.extend(refused.map(|count| {
            format!("bindings refused for reasons that the plugin had been told, since it was activated: {count}")
        }));
        Ok(figures)
    }

    async fn explain(&self, request: &rpc::ExplainSchedulingRequest) -> Result<rpc::SchedulingExplanation, ApiError> {
        let key = Key::new("pods", &request.namespace, &request.name);
        let pod = self.replica.snapshot().get(&key);
        let spec = pod.ok_or_else(|| ApiError::not_found(&key))?.field_value("spec");
        let scheduler = spec[PodSpec::SCHEDULER_NAME].as_str().unwrap_or_default();
        self.policies.explain(scheduler, key, request.most).await
    }

    async fn commit(&self, plan: Plan) -> Result<Vec<Option<Arc<Object>>>, ApiError> {
        Ok(self.replica.commit_one(plan).await?.objects)
    }
}

/// Returns a plugin by name, with its key.
fn found(state: &Snapshot, name: &str) -> Result<(Key, Arc<Object>), ApiError> {
    let key = Key::new(plugin::RESOURCE, "", name);
    match state.get(&key) {
        Some(object) => Ok((key, object)),
        None => {
            let known: Vec<String> = state
                .list(&Selection::of(plugin::RESOURCE))
                .map(|(key, _)| key.name.to_string())
                .collect();
            let mut error = ApiError::not_found(&key);
            if let Some(near) = sampan_api::kinds::nearest(name, known.iter().map(String::as_str)) {
                error.message.push_str(&format!(": did you mean \"{near}\"?"));
            }
            Err(error)
        }
    }
}

/// Returns the events of a plugin, the newest last.
fn history(state: &Snapshot, object: &Object) -> Vec<String> {
    let by_name = format!("involvedObject.name={}", object.metadata.name);
    let selection = Selection {
        fields: FieldSelector::parse(&by_name).unwrap_or_default(),
        ..Selection::within("events", sampan_api::DEFAULT_NAMESPACE)
    };
    let text = |event: &Object, field: &str| event.field_value(field).as_str().unwrap_or_default().to_owned();
    let about = |event: &Object| {
        let involved = event.field_value(Event::INVOLVED_OBJECT.name);
        Event::INVOLVED_OBJECT.read(&involved).uid() == object.metadata.uid
    };

    let events = state.list(&selection).filter(|(_, event)| about(event));
    let mut lines: Vec<(String, String)> = events
        .map(|(_, event)| {
            (
                text(&event, Event::LAST_TIMESTAMP.name),
                format!(
                    "{}: {}",
                    text(&event, Event::REASON.name),
                    text(&event, Event::MESSAGE.name)
                ),
            )
        })
        .collect();
    lines.sort();

    let skipped = lines.len().saturating_sub(HISTORY);
    lines
        .into_iter()
        .skip(skipped)
        .map(|(at, line)| format!("{at} {line}"))
        .collect()
}

impl rpc::plugins_server::Plugins for Plugins {
    async fn inspect(&self, request: Request<Streaming<rpc::PluginChunk>>) -> RpcResult<rpc::InspectResponse> {
        authorization::check_admin(&caller(&request)?, "inspect plugins")?;
        Ok(Response::new(self.inspect_stream(request.into_inner()).await?))
    }

    async fn load(&self, request: Request<Streaming<rpc::PluginChunk>>) -> RpcResult<rpc::Object> {
        authorization::check_admin(&caller(&request)?, "load plugins")?;
        Ok(Response::new(self.load_stream(request.into_inner()).await?))
    }

    async fn activate(&self, request: Request<rpc::PluginRequest>) -> RpcResult<rpc::Object> {
        authorization::check_admin(&caller(&request)?, "activate plugins")?;
        Ok(Response::new(self.activate_named(&request.into_inner().name).await?))
    }

    async fn list_activations(&self, request: Request<rpc::ActivationRequest>) -> RpcResult<rpc::NodeActivations> {
        authorization::check_admin(&caller(&request)?, "ask nodes about plugins")?;
        Ok(Response::new(self.activation_on_nodes(request.get_ref()).await))
    }

    async fn shadow(&self, request: Request<rpc::PluginRequest>) -> RpcResult<rpc::Object> {
        authorization::check_admin(&caller(&request)?, "make plugins shadows")?;
        Ok(Response::new(self.shadow_named(&request.into_inner().name).await?))
    }

    async fn rollback(&self, request: Request<rpc::PluginRequest>) -> RpcResult<rpc::Object> {
        authorization::check_admin(&caller(&request)?, "roll plugins back")?;
        Ok(Response::new(self.rollback_named(&request.into_inner().name).await?))
    }

    async fn remove(&self, request: Request<rpc::RemovePluginRequest>) -> RpcResult<rpc::Object> {
        authorization::check_admin(&caller(&request)?, "remove plugins")?;
        let rpc::RemovePluginRequest { name, force } = request.into_inner();
        Ok(Response::new(self.remove_named(&name, force).await?))
    }

    async fn describe(&self, request: Request<rpc::PluginRequest>) -> RpcResult<rpc::PluginFigures> {
        authorization::check_admin(&caller(&request)?, "read the figures of plugins")?;
        Ok(Response::new(Plugins::describe(self, &request.into_inner().name)?))
    }

    async fn explain_scheduling(
        &self,
        request: Request<rpc::ExplainSchedulingRequest>,
    ) -> RpcResult<rpc::SchedulingExplanation> {
        authorization::check_admin(&caller(&request)?, "explain scheduling decisions")?;
        Ok(Response::new(self.explain(&request.into_inner()).await?))
    }

    async fn diff(&self, request: Request<rpc::PluginDiffRequest>) -> RpcResult<rpc::PluginDiff> {
        authorization::check_admin(&caller(&request)?, "compare plugins")?;
        if let Some(leader) = self.peers.leader_channel(&self.replica).await? {
            let mut leader = PluginsClient::new(leader).max_decoding_message_size(MAX_FORWARDED_BYTES);
            return leader.diff(request.into_inner()).await;
        }
        Ok(Response::new(self.diff_of(&request.into_inner()).await?))
    }

    type RecordStream = ResponseStream<rpc::RecordingPiece>;

    async fn record(&self, request: Request<rpc::RecordRequest>) -> RpcResult<Self::RecordStream> {
        authorization::check_admin(&caller(&request)?, "record policies")?;
        if let Some(leader) = self.peers.leader_channel(&self.replica).await? {
            let stream = PluginsClient::new(leader).record(request.into_inner()).await?;
            return Ok(Response::new(self.until_closing(stream.into_inner())));
        }
        Ok(Response::new(self.record_slot(&request.into_inner()).await?))
    }

    async fn logs(&self, request: Request<rpc::PluginLogsRequest>) -> RpcResult<rpc::PluginLogsResponse> {
        authorization::check_admin(&caller(&request)?, "read the logs of plugins")?;
        if let Some(leader) = self.peers.leader_channel(&self.replica).await? {
            return PluginsClient::new(leader).logs(request.into_inner()).await;
        }
        Ok(Response::new(self.logs_of(&request.into_inner()).await?))
    }

    type AuditStream = ResponseStream<rpc::PluginAuditPiece>;

    async fn audit(&self, request: Request<rpc::PluginAuditRequest>) -> RpcResult<Self::AuditStream> {
        let who = caller(&request)?;
        authorization::check_admin(&who, "audit plugins")?;
        Ok(Response::new(self.audit_for(&who, request.into_inner()).await?))
    }

    type FetchStream = ResponseStream<rpc::FetchPluginPiece>;

    async fn fetch(&self, request: Request<rpc::FetchPluginRequest>) -> RpcResult<Self::FetchStream> {
        let who = caller(&request)?;
        Ok(Response::new(self.fetch_for(&who, &request.into_inner().digest)?))
    }
}
