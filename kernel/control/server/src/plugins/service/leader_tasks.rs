//! The leader's task for each Plugin object that needs one: it pulls the image, reports a tag that has moved, reports when the
//! nodes use a plugin and if they cannot load it, and deletes the version before of a deleted plugin.
use super::{Plugins, modes::ATTEMPTS, transitions::is_orphaned_version};
use crate::own_objects::conditions::{self, Condition};
use bytes::Bytes;
use sampan_api::{
    Key, Object, Operation, Plan, Reason, Selection, Write,
    plan::Deletion,
    plugin::{self, Mode, PluginSpec, PluginStatus},
    rpc::{Activation, ActivationRequest, NodeActivation},
    views,
};
use sampan_plugin_host::{
    load_failures::{self, LoadFailure},
    modes::confirmation,
    pause_between_passes,
};
use sampan_replica::leads;
use sampan_sandbox::LoadError;
use sampan_state::Snapshot;
use sampan_tasks::supervision::spawn_loop;
use serde_json::json;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// The first and the longest delay after a pull that failed.
const PULL_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// The first and the longest delay between two questions to the nodes.
const NODE_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
const TAG_INTERVAL: Duration = Duration::from_secs(600);
/// A compilation that ends within this time is not reported.
const QUIET_COMPILATION: Duration = Duration::from_millis(500);
/// Maximum length of a message in a status, in characters.
const MAX_MESSAGE: usize = 1024;
const TAG_MOVED: &str = "TagMoved";

/// The running tasks, each with the object that it was started for.
type Tasks = HashMap<Key, (Arc<Object>, AbortOnDropHandle<()>)>;

/// Runs the tasks while this server leads, until it closes.
pub async fn run(plugins: Arc<Plugins>, closing: CancellationToken) {
    let mut leadership = plugins.replica.leadership();
    let work = async {
        while leads(&mut leadership).await.is_some() {
            let mut tasks = Tasks::new();
            loop {
                let state = plugins.replica.snapshot();
                tasks = plugins.update_tasks(&state, tasks);
                let changed = async {
                    tokio::time::sleep(pause_between_passes(&state)).await;
                    plugins.replica.changed_since(state, &[plugin::RESOURCE]).await;
                };
                tokio::select! {
                    () = changed => {}
                    gone = leadership.changed() => if gone.is_err() { return } else { break },
                }
            }
        }
    };
    closing.run_until_cancelled(work).await;
}

/// Returns true if a task goes on. A changed annotation starts it anew, so that a user can ask for an attempt now.
fn is_same_request(started: &Object, now: &Object) -> bool {
    let started = &started.metadata;
    let now = &now.metadata;
    (&started.uid, started.generation, &started.annotations) == (&now.uid, now.generation, &now.annotations)
}

/// Returns whether the leader tests the load of a plugin. Servers load those that they run anyway, and renew the built-in ones.
fn needs_load_test(object: &Object, spec: &PluginSpec) -> bool {
    spec.world.runs_on_nodes() && !plugin::is_built_in(object, spec)
}

/// Returns the write that gives a plugin's status a message, unless it has that one.
fn message_write(key: &Key, plugin: &Object, message: &str) -> Option<Write> {
    let patch = Operation::MergeStatus(json!({"status": {"message": message}}));
    (views::PluginStatus::new(&plugin.field_value("status")).message() != message)
        .then(|| Write::new(key.clone(), patch))
}

impl Plugins {
    /// Returns the tasks that a state needs. The others of `running` end.
    fn update_tasks(self: &Arc<Self>, state: &Snapshot, mut running: Tasks) -> Tasks {
        let mut tasks = Tasks::new();
        let selection = Selection::of(plugin::RESOURCE);
        for (key, object) in state.list(&selection) {
            if is_orphaned_version(state, &object) {
                let task = spawn_loop(
                    self.clone()
                        .delete_orphan(key.clone(), object.metadata.resource_version),
                );
                tasks.insert(key, (object, AbortOnDropHandle::new(task)));
                continue;
            }
            let spec = object.field::<PluginSpec>("spec").unwrap_or_default().effective();
            let is_on_nodes = spec.mode == Mode::Active && spec.world.runs_on_nodes();
            let awaits_nodes = is_on_nodes && confirmation(&key, &object, self.now()).is_some();
            if spec.image.is_empty() && !awaits_nodes && !needs_load_test(&object, &spec) {
                continue;
            }
            let kept = running
                .remove(&key)
                .filter(|(started, _)| is_same_request(started, &object));
            let task = kept.unwrap_or_else(|| {
                let task = self.clone().run_task(key.clone(), object.clone(), spec, awaits_nodes);
                (object, AbortOnDropHandle::new(spawn_loop(task)))
            });
            tasks.insert(key, task);
        }
        tasks
    }

    /// Tries until the object changes, which ends the task.
    async fn delete_orphan(self: Arc<Self>, key: Key, revision: u64) {
        let write = Write::new(key, Operation::Delete(Deletion::default())).expecting(revision);
        while self.commit(write.clone().into()).await.is_err() {
            tokio::time::sleep(PULL_DELAYS.0).await;
        }
    }

    async fn run_task(self: Arc<Self>, key: Key, object: Arc<Object>, spec: PluginSpec, awaits_nodes: bool) {
        if spec.is_pending() {
            return self.pull_until_stored(&key, &object).await;
        }
        let nodes = async {
            if awaits_nodes {
                self.confirm_on_nodes(&key, &object).await;
            }
        };
        let tag = async {
            while !spec.image.is_empty() && !spec.image.contains('@') {
                self.check_tag(&key, &object, &spec).await;
                tokio::time::sleep(TAG_INTERVAL).await;
            }
        };
        let load = async {
            if needs_load_test(&object, &spec) {
                self.test_load(&key, &object, &spec).await;
            }
        };
        tokio::join!(nodes, tag, load);
    }

    /// Reports whether this build can load a plugin of the nodes. Its mode stays, so the nodes deny what it protects.
    async fn test_load(&self, key: &Key, object: &Object, spec: &PluginSpec) {
        let stored = self.replica.snapshot().blob(&spec.digest);
        let Some(bytes) = stored.or_else(|| self.engine.precompiled().wasm(&spec.digest).map(Bytes::from_static))
        else {
            return;
        };

        for attempts in 0.. {
            let engine = self.engine.clone();
            let bytes = bytes.clone();
            let spec = spec.clone();
            let load = move || {
                engine
                    .load(spec.world, &bytes, &spec.config, engine.limits(spec.world))
                    .err()
            };
            match self.aside(load).await {
                Ok(error) if !error.as_ref().is_some_and(LoadError::passes) => {
                    let failure = error.map(|error| LoadFailure::new(object, error.to_string(), false));
                    let writes =
                        |now: &Object| Some(vec![load_failures::status_write(now, failure.as_ref(), self.now())?]);
                    self.report(key, object, writes).await;
                    return;
                }
                _ => tokio::time::sleep(sampan_tasks::backoff::delay(PULL_DELAYS.0, PULL_DELAYS.1, attempts)).await,
            }
        }
    }

    async fn pull_until_stored(self: &Arc<Self>, key: &Key, object: &Object) {
        let mut failures = 0;
        while let Err(error) = self.install(key, object).await {
            let condition = Condition {
                kind: "PullFailed",
                holds: true,
                reason: error.reason(),
                message: error.to_string().chars().take(MAX_MESSAGE).collect(),
            };
            self.events.warning(key, condition.reason, &condition.message);
            let writes = |now: &Object| {
                let writes = [condition.write(key, now), message_write(key, now, &condition.message)];
                Some(Vec::from_iter(writes.into_iter().flatten())).filter(|writes| !writes.is_empty())
            };
            self.report(key, object, writes).await;
            tokio::time::sleep(sampan_tasks::backoff::delay(PULL_DELAYS.0, PULL_DELAYS.1, failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Waits for the compilation of a pulled component. If that takes a while, the plugin's status and an event say so.
    pub(super) async fn while_compiling<T>(&self, key: &Key, object: &Object, compiling: impl Future<Output = T>) -> T {
        let mut compiling = std::pin::pin!(compiling);
        if let Ok(compiled) = tokio::time::timeout(QUIET_COMPILATION, &mut compiling).await {
            return compiled;
        }
        let message = "the image is pulled, and its component is being compiled";
        self.events.normal(key, "Compiling", message);
        self.report(key, object, |now| Some(vec![message_write(key, now, message)?]))
            .await;
        compiling.await
    }

    /// Reports whether the tag of a plugin's image still names the manifest that was pulled. The plugin stays as it is.
    async fn check_tag(&self, key: &Key, object: &Object, spec: &PluginSpec) {
        let (Ok(source), Ok(credentials)) = (self.source(), self.credentials(spec)) else {
            return;
        };
        let current = match source.resolve(&spec.image, &credentials).await {
            Ok(digest) => digest,
            Err(error) => {
                tracing::debug!(%key, %error, "cannot check the tag of a plugin");
                return;
            }
        };

        let pulled = object.field::<PluginStatus>("status").unwrap_or_default().image_digest;
        let image = &spec.image;
        let holds = current != pulled;
        let (reason, message) = if holds {
            let advice = format!("to follow it, set spec.image to {image}@{current}");
            (
                TAG_MOVED,
                format!("the tag has moved, and the plugin stays at {pulled}: {advice}"),
            )
        } else {
            ("TagCurrent", String::new())
        };
        let condition = Condition {
            kind: TAG_MOVED,
            holds,
            reason,
            message,
        };

        let writes = |now: &Object| {
            let is_news = holds || !conditions::find(now, TAG_MOVED).is_null();
            Some(vec![condition.write(key, now).filter(|_| is_news)?])
        };
        if self.report(key, object, writes).await && holds {
            self.events.warning(key, reason, &condition.message);
        }
    }

    /// Sets the condition `Active` of a plugin once each node that answers uses it.
    async fn confirm_on_nodes(&self, key: &Key, object: &Object) {
        let request = ActivationRequest {
            name: key.name.to_string(),
            revision: object.metadata.resource_version,
        };
        let is_behind = |node: &NodeActivation| matches!(node.state(), Activation::Pending | Activation::Failed);
        let writes = |now: &Object| Some(vec![confirmation(key, now, self.now())?]);
        let is_open = || {
            self.replica
                .snapshot()
                .get(key)
                .is_some_and(|now| writes(&now).is_some())
        };
        let mut attempts = 0;
        while is_open() {
            let answers = self.activation_on_nodes(&request).await;
            if !answers.nodes.iter().any(is_behind) && self.report(key, object, writes).await {
                return;
            }
            tokio::time::sleep(sampan_tasks::backoff::delay(NODE_DELAYS.0, NODE_DELAYS.1, attempts)).await;
            attempts = attempts.saturating_add(1);
        }
    }

    /// Commits writes to the status of a plugin, while it is the one that the task was started for. Returns true if it did.
    async fn report(&self, key: &Key, started: &Object, writes: impl Fn(&Object) -> Option<Vec<Write>>) -> bool {
        for _ in 0..ATTEMPTS {
            let object = self.replica.snapshot().get(key);
            let object = object.filter(|now| is_same_request(started, now));
            let Some(writes) = object.and_then(|now| writes(&now)) else {
                return false;
            };
            match self.commit(Plan { writes }).await {
                Ok(_) => return true,
                Err(error) if error.reason == Reason::Conflict => {}
                Err(error) => {
                    tracing::debug!(%key, %error, "cannot write the status of a plugin");
                    return false;
                }
            }
        }
        false
    }
}
