//! Pulls the component of a Plugin object's image, tests it, and stores it with its digest.
use super::{
    Plugins, grants,
    modes::ATTEMPTS,
    transitions::{ready_status, slot_writes, status_write},
    upload::MAX_BYTES,
};
use crate::{PluginSource, PullError, PulledComponent, RegistryCredentials};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Write,
    plugin::{PluginSpec, PluginStatus, PullSecret},
};
use sampan_plugin_host::BUILTIN;
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// Limit of one pull, with its mirrors and signatures.
const PULL_TIMEOUT: Duration = Duration::from_secs(300);

/// The reason why a plugin stays pending.
#[derive(Debug, thiserror::Error)]
pub(super) enum InstallError {
    #[error(transparent)]
    Pull(#[from] PullError),
    #[error("the component was refused: {0}")]
    Component(String),
    #[error("the component asks for {0}: add that to spec.grants if it may have it")]
    Grants(String),
    #[error("the component cannot be stored: {0}")]
    Store(#[from] ApiError),
}

impl InstallError {
    /// Returns the reason of the condition and of the event.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            InstallError::Pull(PullError::Image(_)) => "ErrImagePull",
            InstallError::Pull(PullError::Signature(_)) => "SignatureRefused",
            InstallError::Component(_) => "ComponentRefused",
            InstallError::Grants(_) => "GrantsMissing",
            InstallError::Store(_) => "NotStored",
        }
    }
}

impl Plugins {
    pub(super) fn source(&self) -> Result<&dyn PluginSource, PullError> {
        match &self.plugin_source {
            Some(source) => Ok(source.as_ref()),
            None => Err(PullError::Image("this server has no client for registries".to_owned())),
        }
    }

    /// Reads a plugin's pull secrets.
    pub(super) fn credentials(&self, spec: &PluginSpec) -> Result<Vec<RegistryCredentials>, PullError> {
        let state = self.replica.snapshot();
        let read = |PullSecret { namespace, name }: &PullSecret| {
            let secret = state.get(&Key::new("secrets", namespace, name));
            let data = secret.map(|secret| secret.field_value("data")).unwrap_or_default();
            let config = data[".dockerconfigjson"]
                .as_str()
                .or(data[".dockercfg"].as_str())
                .and_then(|text| STANDARD.decode(text).ok());
            config.map(RegistryCredentials::Config).ok_or_else(|| {
                PullError::Image(format!(
                    "there is no Secret {namespace}/{name} with the key .dockerconfigjson: create it with `sampan create secret \
                     docker-registry`"
                ))
            })
        };
        spec.image_pull_secrets.iter().map(read).collect()
    }

    pub(super) async fn pull(
        &self,
        image: &str,
        credentials: &[RegistryCredentials],
    ) -> Result<PulledComponent, PullError> {
        // The semaphore is never closed.
        let _permit = self.permits.pulling.acquire().await;
        let pull = self.source()?.pull(image, credentials, MAX_BYTES);
        let late = |_| PullError::Image(format!("the pull of {image} takes more than {PULL_TIMEOUT:?}"));
        tokio::time::timeout(PULL_TIMEOUT, pull).await.map_err(late)?
    }

    /// Gives a pending plugin its component, and with that its mode.
    pub(super) async fn install(self: &Arc<Self>, key: &Key, object: &Object) -> Result<(), InstallError> {
        let spec: PluginSpec = object.field("spec")?;
        let credentials = self.credentials(&spec)?;
        let pulled = self.pull(&spec.image, &credentials).await?;
        let adapted = self.adapt(pulled.bytes.into()).await?;
        let bytes = adapted.map_err(|error| InstallError::Component(error.to_string()))?;

        let engine = self.engine.clone();
        let component = bytes.clone();
        let world = spec.world;
        let config = spec.config.clone();
        let tested = self.aside(move || engine.load(world, &component, &config, engine.limits(world)));
        let loaded = self
            .while_compiling(key, object, tested)
            .await?
            .map_err(|error| InstallError::Component(error.to_string()))?;

        let missing = grants::missing_in_spec(world, loaded.access_request(), &spec.grants);
        if !missing.is_empty() {
            return Err(InstallError::Grants(missing.join(" and ")));
        }

        let size = bytes.len();
        let status = self
            .aside(move || ready_status(world, &loaded, size, &pulled.image_digest))
            .await?;

        // The commit ends the caller's task, and the event must still follow it.
        let plugins = self.clone();
        let key = key.clone();
        let object = object.clone();
        let stored = tokio::spawn(async move { plugins.store(&key, &object, bytes, &status).await }).await;
        Ok(stored.map_err(|error| ApiError::internal(error.to_string()))??)
    }

    /// Stores a component for the spec of `pulled_for`, unless the plugin has another spec by now.
    async fn store(&self, key: &Key, pulled_for: &Object, bytes: Bytes, status: &PluginStatus) -> Result<(), ApiError> {
        let digest = self.replica.put_blob(bytes.clone()).await?;
        let version = |object: &Object| (object.metadata.uid.clone(), object.metadata.generation);
        for _ in 0..ATTEMPTS {
            let state = self.replica.snapshot();
            let Some(stored) = state.get(key).filter(|stored| version(stored) == version(pulled_for)) else {
                return Ok(());
            };
            let mut spec: PluginSpec = stored.field("spec")?;
            spec.digest.clone_from(&digest);
            let next = Object::clone(&stored).with_field("spec", &spec);
            let patch = json!({"metadata": {"annotations": {BUILTIN: null}}, "spec": {"digest": digest}});
            let write = Write::new(key.clone(), Operation::Merge(patch)).expecting(stored.metadata.resource_version);
            let mut writes = vec![write, status_write(key, status)];
            writes.extend(slot_writes(&state, key, Some(&stored), &next, self.now())?);
            match self.commit(Plan { writes }).await {
                Err(error) if error.reason == Reason::Conflict => continue,
                result => result?,
            };
            let message = format!("pulled {} ({})", spec.image, status.image_digest);
            self.events.normal(key, "Pulled", &message);
            // Bytes that existed before may have been removed as unused meanwhile.
            return self.replica.put_blob(bytes).await.map(drop);
        }
        Err(ApiError::new(Reason::Conflict, format!("{key} keeps changing")))
    }
}
