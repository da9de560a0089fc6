//! The demo's gRPC client.
use super::pod_history::PodHistory;
use anyhow::{Context, Result, bail};
use sampan_api::{
    Key, Object,
    pod_model::conditions,
    rpc::{
        self, EventType, PluginHeader, PluginRequest, Selection, objects_client::ObjectsClient,
        planning_client::PlanningClient, plugins_client::PluginsClient, runtime_client::RuntimeClient,
        undo_client::UndoClient,
    },
    views::{DeploymentStatus, PluginSpec, PluginStatus},
};
use sampan_session::plugin_upload::chunks;
use serde_json::json;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{Mutex, watch};
use tonic::transport::Channel;

/// Bytes of an archive per message.
const CHUNK: usize = 256 * 1024;

/// A client of the demo's cluster.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
}

impl Client {
    pub fn new(channel: Channel) -> Self {
        Client { channel }
    }

    fn objects(&self) -> ObjectsClient<Channel> {
        ObjectsClient::new(self.channel.clone())
    }

    fn plugins(&self) -> PluginsClient<Channel> {
        PluginsClient::new(self.channel.clone())
    }

    fn runtime(&self) -> RuntimeClient<Channel> {
        RuntimeClient::new(self.channel.clone())
    }

    /// Applies a manifest.
    pub async fn apply(&self, yaml: &str) -> Result<()> {
        let json = sampan_yaml::to_json(yaml, yaml.len(), yaml.len()).context("the demo's manifest is not YAML")?;
        let request = rpc::ApplyRequest {
            json: json.into(),
            default_namespace: sampan_api::DEFAULT_NAMESPACE.to_owned(),
            // Mistakes in the embedded manifests must fail.
            field_validation: rpc::FieldValidation::Strict.into(),
            ..rpc::ApplyRequest::default()
        };
        self.objects().apply(request).await?;
        Ok(())
    }

    /// Sets the replicas of a deployment.
    pub async fn scale(&self, deployment: &str, replicas: usize) -> Result<()> {
        let patch = json!({"spec": {"replicas": replicas}});
        self.patch(&deployment_key(deployment), &patch).await
    }

    /// Applies a merge patch.
    pub async fn patch(&self, key: &Key, patch: &serde_json::Value) -> Result<()> {
        let request = rpc::PatchRequest {
            key: Some(key.into()),
            r#type: rpc::PatchType::Merge.into(),
            patch: patch.to_string().into(),
            ..rpc::PatchRequest::default()
        };
        self.objects().patch(request).await?;
        Ok(())
    }

    /// Returns the effects of the loss of a node.
    pub async fn plan_loss(&self, node: &str) -> Result<Vec<rpc::Effect>> {
        let action = Some(rpc::plan_step::Action::LoseNode(node.to_owned()));
        let steps = vec![rpc::PlanStep { action, waits: false }];
        let report = PlanningClient::new(self.channel.clone())
            .run(rpc::PlanRequest { steps })
            .await?;
        Ok(report.into_inner().effects)
    }

    /// Takes back the last change or deletion of an object, and returns the number of objects that it concerns.
    pub async fn undo(&self, key: &Key) -> Result<usize> {
        let request = rpc::UndoRequest {
            key: Some(key.into()),
            ..rpc::UndoRequest::default()
        };
        let response = UndoClient::new(self.channel.clone()).run(request).await?;
        Ok(response.into_inner().steps.len())
    }

    pub async fn get(&self, key: &Key) -> Result<Object> {
        let request = rpc::GetRequest::of(key);
        Ok(self.objects().get(request).await?.into_inner().object()?)
    }

    pub async fn list(&self, resource: &str) -> Result<Vec<Object>> {
        let selection = Selection::of(resource);
        let request = rpc::ListRequest {
            selection: Some(selection),
            ..rpc::ListRequest::default()
        };
        let response = self.objects().list(request).await?.into_inner();
        response.objects.iter().map(|object| Ok(object.object()?)).collect()
    }

    pub async fn delete(&self, key: &Key) -> Result<()> {
        let request = rpc::DeleteRequest::of(key, "");
        self.objects().delete(request).await?;
        Ok(())
    }

    /// Waits until an object meets a condition.
    pub async fn wait_for(
        &self,
        key: &Key,
        limit: Duration,
        what: &str,
        wanted: impl Fn(&Object) -> bool,
    ) -> Result<()> {
        let until = Instant::now() + limit;
        loop {
            let object = self.get(key).await?;
            if wanted(&object) {
                return Ok(());
            }
            if Instant::now() > until {
                bail!(
                    "{key} did not become {what} within {limit:?}; its status is {}",
                    object.field_value("status")
                );
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until all pods of a deployment are available.
    pub async fn wait_available(&self, deployment: &str, replicas: usize, limit: Duration) -> Result<()> {
        let what = format!("available with {replicas} pods");
        let wanted = |object: &Object| {
            let available = DeploymentStatus::new(&object.field_value("status")).available_replicas();
            usize::try_from(available) == Ok(replicas)
        };
        self.wait_for(&deployment_key(deployment), limit, &what, wanted).await
    }

    /// Waits until a dormant pod has no process.
    pub async fn wait_asleep(&self, name: &str, limit: Duration) -> Result<()> {
        let until = Instant::now() + limit;
        while Instant::now() < until {
            let usage = self.runtime().usage(rpc::UsageRequest::default()).await?.into_inner();
            if usage
                .nodes
                .iter()
                .flat_map(|node| &node.pods)
                .any(|pod| pod.name == name && pod.asleep)
            {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        bail!("the pod {name} did not fall asleep within {limit:?}")
    }

    /// Loads an image archive onto the node.
    pub async fn load_image(&self, archive: Vec<u8>) -> Result<()> {
        let chunks: Vec<_> = archive
            .chunks(CHUNK)
            .map(|chunk| rpc::LoadImageRequest {
                data: chunk.to_vec().into(),
                node: String::new(),
            })
            .collect();
        self.runtime().load_image(futures::stream::iter(chunks)).await?;
        Ok(())
    }

    /// Returns the whole log of a pod.
    pub async fn logs(&self, pod: &str) -> Result<String> {
        let request = rpc::LogsRequest {
            namespace: sampan_api::DEFAULT_NAMESPACE.to_owned(),
            pod: pod.to_owned(),
            ..rpc::LogsRequest::default()
        };
        let mut stream = self.runtime().logs(request).await?.into_inner();
        let mut text = Vec::new();
        while let Some(chunk) = stream.message().await? {
            text.extend_from_slice(&chunk.data);
        }
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    pub async fn load_plugin(&self, name: &str, bytes: &[u8], slot: &str) -> Result<()> {
        let header = PluginHeader {
            name: name.to_owned(),
            slot: slot.to_owned(),
            ..PluginHeader::default()
        };
        self.plugins().load(chunks(header, bytes)).await?;
        Ok(())
    }

    /// Activates a plugin, and waits until the server uses it.
    pub async fn activate_plugin(&self, name: &str, limit: Duration) -> Result<()> {
        self.plugins().activate(PluginRequest { name: name.to_owned() }).await?;
        let key = Key::new(sampan_api::plugin::RESOURCE, "", name);
        let decides = |plugin: &Object| {
            let status = plugin.field_value("status");
            let is_current = PluginStatus::new(&status).observed_generation() == Some(plugin.metadata.generation);
            is_current && conditions::is_true(&status, "Active")
        };
        self.wait_for(&key, limit, "the deciding plugin", decides).await
    }

    /// Returns the digest, mode and status message of a plugin.
    pub async fn plugin(&self, name: &str) -> Result<(String, String, String)> {
        let object = self.get(&Key::new(sampan_api::plugin::RESOURCE, "", name)).await?;
        let spec = object.field_value("spec");
        let spec = PluginSpec::new(&spec);
        let message = PluginStatus::new(&object.field_value("status")).message().to_owned();
        Ok((spec.digest().to_owned(), spec.mode().to_owned(), message))
    }

    /// Watches pods, and updates the history and the endpoints of both apps.
    pub async fn watch_pods(
        &self,
        history: Arc<Mutex<PodHistory>>,
        apps: [(&'static str, watch::Sender<Vec<SocketAddr>>); 2],
    ) -> Result<()> {
        let selection = Selection::of("pods");
        let request = rpc::WatchRequest {
            selection: Some(selection),
            revision: 0,
            ..Default::default()
        };
        let mut events = self.objects().watch(request).await?.into_inner();
        while let Some(event) = events.message().await? {
            if let Some(message) = &event.object {
                let mut history = history.lock().await;
                history.see(&message.object()?, event.r#type() == EventType::Deleted);
                for (app, endpoints) in &apps {
                    endpoints.send_replace(history.endpoints(app));
                }
            }
        }
        Ok(())
    }
}

/// Returns the key of a Service in the default namespace.
pub fn service_key(name: &str) -> Key {
    Key::new("services", sampan_api::DEFAULT_NAMESPACE, name)
}

/// Returns the key of a deployment in the default namespace.
pub fn deployment_key(name: &str) -> Key {
    Key::new("deployments.apps", sampan_api::DEFAULT_NAMESPACE, name)
}
