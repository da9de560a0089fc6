//! Installs the controller `volume-backup` with its kinds, and follows its work.
use crate::embedded_controller::EmbeddedController;
use anyhow::{Context, Result};
use indicatif::ProgressBar;
use sampan_api::{Key, rpc::Selection};
use sampan_manifests::{
    doc::Doc,
    manifest::{self, Manifest},
};
use sampan_output::{progress, terminal};
use sampan_session::{Session, WriteOptions, failure};
use serde_json::json;
use std::time::Duration;

static CONTROLLER: EmbeddedController = EmbeddedController {
    name: backup_model::PLUGIN,
    component: sampan_addons::BACKUP_CONTROLLER,
    grants: &[],
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the manifests of the kinds. Reading them also makes the kinds known to this process.
fn definitions() -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    manifest::take("definitions.yaml", include_str!("definitions.yaml"), &mut manifests)?;
    Ok(manifests)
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
    for definition in definitions {
        session.apply(&definition.value, WriteOptions::default()).await?;
    }
    let is_loaded = plugins.iter().any(|plugin| CONTROLLER.is_current(plugin));
    let waiting = (!is_loaded).then(|| Waiting::new("loading the controller volume-backup"));
    let loaded = CONTROLLER.load(session).await;
    drop(waiting);
    loaded.context("cannot load the controller volume-backup")
}

/// Returns the BackupSchedules of a namespace; none if the cluster lacks the kind.
pub async fn schedules(namespace: &str, session: &Session) -> Result<Vec<Doc>> {
    definitions()?;
    match session
        .list(&Selection::within(backup_model::SCHEDULES, namespace))
        .await
    {
        Err(error) if failure::is_not_found(&error) => Ok(Vec::new()),
        listed => Ok(listed?.objects),
    }
}

/// Makes an object the owner of a Secret, which then goes with it.
pub async fn adopt_secret(owner: &Doc, secret: &str, session: &Session) -> Result<()> {
    let reference = json!({"apiVersion": owner.at("/apiVersion"), "kind": owner.at("/kind"), "name": owner.name(), "uid": owner.uid()});
    let key = Key::new("secrets", owner.namespace(), secret);
    session
        .merge(&key, &json!({"metadata": {"ownerReferences": [reference]}}), 0)
        .await?;
    Ok(())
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
