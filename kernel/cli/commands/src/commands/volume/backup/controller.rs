//! Installs the controller `volume-backup` with its kinds, and follows its work.
use crate::{
    any_object::{api_version_of, kind_of},
    commands::delete::in_background,
    embedded_controller::EmbeddedController,
};
use anyhow::{Context, Result};
use indicatif::ProgressBar;
use sampan_api::{Key, rpc::Selection};
use sampan_manifests::{
    doc::{Doc, entries},
    manifest::{self, Manifest},
};
use sampan_output::{progress, terminal};
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};
use std::time::Duration;

static CONTROLLER: EmbeddedController = EmbeddedController {
    name: backup_model::PLUGIN,
    component: sampan_addons::BACKUP_CONTROLLER,
    grants: &[],
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs a wait for the controller's work on an object, and says what keeps either from going on.
pub async fn explain<T>(object: &Doc, session: &Session, waiting: impl Future<Output = T>) -> T {
    let plugin = Key::new(sampan_api::plugin::RESOURCE, "", backup_model::PLUGIN);
    sampan_health::explain(&[object.key(), plugin], session, waiting).await
}

/// Returns the manifests of the kinds. Reading them also makes the kinds known to this process.
fn definitions() -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    manifest::take("definitions.yaml", include_str!("definitions.yaml"), &mut manifests)?;

    const SETTINGS: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
    if let [schedule, of_cluster, ..] = &mut manifests[..]
        && let Some(Value::Object(own)) = of_cluster.value.pointer_mut(SETTINGS)
    {
        let shared = entries(&schedule.value, SETTINGS).filter(|(name, _)| !name.starts_with("cluster"));
        own.extend(shared.map(|(name, schema)| (name.to_owned(), schema.clone())));
    }
    Ok(manifests)
}

/// Returns whether the user's logins go into the namespace of backups. Those of a tenant stay in the tenant's namespace.
pub async fn is_administrator(session: &Session) -> Result<bool> {
    match CONTROLLER.plugins_of_slot(session).await {
        Err(error) if failure::is_forbidden(&error) => Ok(false),
        plugins => plugins.map(|_| true),
    }
}

/// Creates the namespace in which restic runs with the logins of administrators.
pub async fn create_namespace(session: &Session) -> Result<()> {
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": backup_model::NAMESPACE, "labels": labels}});
    session.apply(&namespace, WriteOptions::default()).await.map(drop)
}

/// Installs or upgrades the controller. A user without the right to do so works with the one that is there.
pub async fn install(session: &Session) -> Result<()> {
    let definitions = definitions()?;
    let plugins = match CONTROLLER.plugins_of_slot(session).await {
        Err(error) if failure::is_forbidden(&error) => {
            let listed = session
                .list(&Selection::within(backup_model::SCHEDULES, &session.namespace))
                .await;
            return listed
                .map(drop)
                .context("an administrator must set up the first backup or restore of a cluster");
        }
        plugins => plugins?,
    };
    create_namespace(session).await?;
    for definition in definitions {
        session.apply(&definition.value, WriteOptions::default()).await?;
    }
    let is_loaded = plugins.iter().any(|plugin| CONTROLLER.is_current(plugin));
    let waiting = (!is_loaded).then(|| Waiting::new("loading the controller volume-backup"));
    let loaded = CONTROLLER.load(session).await;
    drop(waiting);
    loaded.context("cannot load the controller volume-backup")
}

/// Returns the objects of one of the controller's kinds; none if the cluster lacks the kind.
pub async fn list(resource: &str, namespace: &str, session: &Session) -> Result<Vec<Doc>> {
    definitions()?;
    match session.list(&Selection::within(resource, namespace)).await {
        Err(error) if failure::is_not_found(&error) => Ok(Vec::new()),
        listed => Ok(listed?.objects),
    }
}

/// Makes an object the owner of a Secret, which then goes with it.
pub async fn adopt_secret(owner: &Doc, secret: &Key, session: &Session) -> Result<()> {
    let reference = json!({"apiVersion": api_version_of(&owner.value), "kind": kind_of(&owner.value), "name": owner.name(), "uid": owner.uid()});
    session
        .merge(secret, &json!({"metadata": {"ownerReferences": [reference]}}), 0)
        .await?;
    Ok(())
}

/// Creates an object, and before it a Secret that goes with it.
pub async fn create_with_secret(manifest: &Value, secret: Option<&Value>, session: &Session) -> Result<Doc> {
    let create = async |value| -> Result<Doc> {
        let written = session.create(value, WriteOptions::default()).await?;
        written.warn();
        written.object.context("the server has returned no object")
    };
    let Some(secret) = secret else {
        return create(manifest).await;
    };
    let secret = create(secret).await?;
    let created = create(manifest).await;
    match &created {
        Ok(owner) => adopt_secret(owner, &secret.key(), session).await?,
        Err(_) => drop(session.delete(in_background(&secret)).await?),
    }
    created
}

/// Shows what a command waits for: as a spinner on a terminal, and otherwise as a line for each change.
pub struct Waiting {
    spinner: ProgressBar,
    shown: String,
}

impl Waiting {
    pub fn new(message: &str) -> Self {
        let mut waiting = Waiting {
            spinner: progress::spinner(""),
            shown: String::new(),
        };
        waiting.show(message);
        waiting
    }

    fn show(&mut self, message: &str) {
        if message.is_empty() || message == self.shown {
            return;
        }
        message.clone_into(&mut self.shown);
        if self.spinner.is_hidden() {
            terminal::note(&terminal::printable(message));
        }
        self.spinner.set_message(terminal::printable(message));
    }

    /// Shows a message, and waits until the next look.
    pub async fn pause(&mut self, message: &str) {
        self.show(message);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.spinner.finish_and_clear();
    }
}
