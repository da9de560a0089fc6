//! Waits until the servers or nodes use an activated plugin. Until then, the previous plugin makes the decisions.
use crate::object_names::some_of;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    rpc::{self, Activation, NodeActivation},
    views::Plugin,
};
use sampan_dashboard::runs_on_nodes;
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_printers::age;
use sampan_session::{Session, WatchEvent};
use std::time::Duration;

/// The first and the longest delay between two questions to the nodes.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Flags of commands that activate a plugin.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct ActivationArgs {
    /// Return at once, while the plugin that was active before may still be in use
    #[arg(long)]
    no_wait: bool,
    /// Time to wait until the plugin is in use; 0 means no limit
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration, default_value = "60s")]
    timeout: Duration,
}

impl ActivationArgs {
    pub fn waits(self) -> bool {
        !self.no_wait
    }

    /// Waits until an active plugin decides, and returns its latest state.
    ///
    /// # Errors
    /// If it fails, if another plugin is activated, or after the timeout.
    pub async fn wait(self, plugin: Doc, session: &Session) -> Result<Doc> {
        if self.no_wait {
            return Ok(plugin);
        }
        let spinner = progress::spinner(&format!("waiting until {} decides", plugin.name()));
        let mut pending = "the servers".to_owned();
        let waiting = async {
            let latest = until_decides(&plugin, session).await?;
            until_nodes_switch(&latest, session, &mut pending).await?;
            Ok(latest)
        };
        let waited = sampan_health::wait(&[plugin.key()], self.timeout, session, waiting).await;
        spinner.finish_and_clear();
        match waited {
            Ok(result) => result,
            Err(late) => Err(late.error(format!(
                "timed out after {:?}: {} is active, but {pending} do not use it yet (sampan plugin describe {})",
                self.timeout,
                plugin.full_name(),
                plugin.name()
            ))),
        }
    }
}

async fn until_decides(plugin: &Doc, session: &Session) -> Result<Doc> {
    // The nodes are asked for their plugins, since their answers also name a failure.
    if decides(plugin)? || runs_on_nodes(plugin) {
        return Ok(plugin.clone());
    }
    let mut watcher = session.watch_object(&plugin.key(), 0);
    loop {
        match watcher.next().await? {
            WatchEvent::Added(now) | WatchEvent::Modified(now) => {
                // Another server may still have the state before the activation.
                if now.revision() >= plugin.revision() && decides(&now)? {
                    return Ok(now);
                }
            }
            WatchEvent::Deleted(_) => bail!("{} was removed", plugin.full_name()),
            WatchEvent::Synced(_) | WatchEvent::Restarted => {}
        }
    }
}

/// Waits until all nodes that answer use a plugin, if it runs on nodes. `pending` names those that do not yet.
async fn until_nodes_switch(plugin: &Doc, session: &Session, pending: &mut String) -> Result<()> {
    let name = plugin.name();
    if !runs_on_nodes(plugin) {
        return Ok(());
    }

    let request = rpc::ActivationRequest {
        name: name.to_owned(),
        revision: plugin.revision(),
    };
    let list = || async { session.plugins().list_activations(request.clone()).await };
    let mut interval = MIN_POLL_INTERVAL;

    loop {
        let nodes = session.retry(list).await?.nodes;
        if let Some(failed) = names(&nodes, Activation::Failed) {
            bail!(
                "the plugin {name} has failed on {failed}, where the last good one decides, if the slot has one: `sampan plugin describe {name}` \
                 says why, and `sampan plugin rollback {name}` takes it back everywhere"
            );
        }

        let Some(waiting) = names(&nodes, Activation::Pending) else {
            if let Some(unknown) = names(&nodes, Activation::Unknown) {
                terminal::warn(&format!(
                    "cannot ask {unknown} about {name}: a node switches when it reaches a server"
                ));
            }
            return Ok(());
        };

        *pending = format!("some nodes ({waiting})");
        tokio::time::sleep(interval).await;
        interval = (interval * 3 / 2).min(MAX_POLL_INTERVAL);
        decides(&session.get(&plugin.key()).await?)?;
    }
}

/// Returns the names of the nodes in a state, if there are some.
fn names(nodes: &[NodeActivation], state: Activation) -> Option<String> {
    let names: Vec<String> = nodes
        .iter()
        .filter(|node| node.state() == state)
        .map(|node| node.node.clone())
        .collect();
    (!names.is_empty()).then(|| some_of(&names))
}

/// Returns whether the servers use a plugin that was activated. Without the condition `Active` this is not known, and
/// counts as true: plugins that run on nodes get it later.
fn decides(plugin: &Doc) -> Result<bool> {
    let name = plugin.name();
    let plugin = Plugin::new(&plugin.value);
    let spec = plugin.spec();
    let status = plugin.status();
    if spec.mode() != "Active" || spec.rolled_back() == Some(true) {
        if status.phase() == "Failed" {
            bail!("the plugin {name} has failed and was rolled back: {}", status.message());
        }
        let slot = spec.slot();
        bail!("another plugin was activated in the slot {slot} before {name} decided");
    }

    let condition = status.conditions().iter().find(|one| one.type_() == "Active");
    let is_observed = status.observed_generation().unwrap_or(0) >= plugin.metadata().generation();
    Ok(condition.is_none_or(|condition| condition.status() == "True" && is_observed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn plugin(mode: &str, status: Value) -> Doc {
        Doc::new(
            json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "mine", "generation": 3},
            "spec": {"slot": "default-scheduler", "mode": mode}, "status": status}),
        )
        .unwrap()
    }

    #[test]
    fn a_plugin_decides_once_the_servers_use_its_latest_spec() {
        let status = |active: &str, generation: u32| json!({"conditions": [{"type": "Active", "status": active}], "observedGeneration": generation});
        assert!(!decides(&plugin("Active", status("False", 3))).unwrap());
        assert!(!decides(&plugin("Active", status("True", 2))).unwrap());
        assert!(decides(&plugin("Active", status("True", 3))).unwrap());
        assert!(decides(&plugin("Active", json!({"phase": "Ready"}))).unwrap());
    }

    #[test]
    fn a_plugin_that_is_not_active_any_more_is_an_error_with_the_reason() {
        let failed = json!({"phase": "Failed", "message": "it trapped"});
        let error = decides(&plugin("Standby", failed)).unwrap_err().to_string();
        assert_eq!(error, "the plugin mine has failed and was rolled back: it trapped");
        let error = decides(&plugin("LastGood", Value::Null)).unwrap_err().to_string();
        assert!(error.contains("another plugin was activated"), "{error}");
    }
}
