//! The calls of the page. `page/api.js` has the types of their results.
use crate::{
    Commands, Maintenance, capacity,
    editing::{self, Edit},
    logs::{self, Logs},
    objects::{self, Target, may},
    plugins, problems,
    response::{self, Response},
    search::{self, Search},
    streams::{self, WatchSource},
};
use anyhow::{Context, Result, bail, ensure};
use sampan_api::{KindInfo, kinds, rpc};
use sampan_health::Scope;
use sampan_manifests::custom_kinds;
use sampan_session::{Session, dormant};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(tag = "call", rename_all = "camelCase")]
pub enum Call {
    Contexts,
    Summaries,
    /// The problems in the namespace that the page opens with.
    Summary,
    Context,
    Problems(Scope),
    Watch {
        sources: Vec<WatchSource>,
    },
    Logs(Logs),
    Search(Search),
    Used {
        node: String,
    },
    Usage {
        node: String,
        pod: Option<String>,
    },
    Asleep {
        namespace: String,
        nodes: Vec<String>,
    },
    Object(Target),
    Describe(Target),
    Scale {
        target: Target,
        replicas: u32,
    },
    Restart(Target),
    Undo(Target),
    EditorText(Target),
    Edit(Edit),
    Delete {
        target: Target,
        uid: String,
    },
    /// The effects of a change of a node, or else of a deletion.
    Plan {
        target: Target,
        maintenance: Option<Maintenance>,
    },
    Maintain {
        target: Target,
        maintenance: Maintenance,
    },
    History(Target),
    Plugins,
    Diff {
        name: String,
    },
    Simulate {
        name: String,
    },
    Activate {
        name: String,
    },
    Rollback {
        name: String,
    },
}

/// Makes a call about one context.
pub async fn run<C: Commands>(call: Call, session: &Session) -> Result<Response> {
    let value = match call {
        Call::Contexts | Call::Summaries => bail!("this call is about all contexts"),
        Call::Summary => {
            let namespace = first_namespace(session).await?.to_owned();
            return Ok(problems::stream(Scope { namespace, only: None }, session.clone()));
        }
        Call::Problems(scope) => return Ok(problems::stream(scope, session.clone())),
        Call::Watch { sources } => return Ok(streams::watch(sources, session.clone())),
        Call::Logs(wanted) => return logs::stream(wanted, session.clone()).await,
        Call::Search(wanted) => return search::stream(wanted, session.clone()).await,
        Call::Used { node } => capacity::used(&node, session).await?,
        Call::Context => describe_context(session).await?,
        Call::Usage { node, pod } => usage(node, pod, session).await?,
        Call::Asleep { namespace, nodes } => Value::from_iter(dormant::list(namespace, nodes, session).await?.asleep),
        Call::Object(target) => objects::details(target.get(session).await?, session).await?,
        Call::Describe(target) => Value::from(C::describe(&target.get(session).await?, session).await?),
        Call::Scale { target, replicas } => {
            let patch = json!({"spec": {"replicas": replicas}});
            objects::change(&target.get(session).await?, &patch, "scaled", session).await?
        }
        Call::Restart(target) => {
            let doc = target.get(session).await?;
            objects::change(&doc, &C::restart(&doc)?, "restarted", session).await?
        }
        Call::Undo(target) => objects::undo::<C>(&target.get(session).await?, session).await?,
        Call::EditorText(target) => Value::from(editing::text(&target.get(session).await?)?),
        Call::Edit(edit) => editing::run::<C>(&edit, session).await?,
        Call::Delete { target, uid } => objects::delete(&target.get_shown(&uid, session).await?, session).await?,
        Call::Plan { target, maintenance } => C::plan(&target.get(session).await?, maintenance, session).await?,
        Call::Maintain { target, maintenance } => {
            let node = target.get(session).await?;
            ensure!(node.built_in_kind() == "Node", "{} is not a node", node.full_name());
            format!(
                "{} {}",
                node.full_name(),
                C::maintain(&node, maintenance, session).await?
            )
            .into()
        }
        Call::History(target) => C::history(&target.get(session).await?, session).await?,
        Call::Plugins => plugins::figures(session).await?,
        Call::Diff { name } => C::plugin_diff(&plugins::diff(name, false, session).await?),
        Call::Simulate { name } => C::plugin_diff(&plugins::diff(name, true, session).await?),
        Call::Activate { name } => plugins::activate(name, session).await?,
        Call::Rollback { name } => plugins::rollback(name, session).await?,
    };
    Ok(response::of_json(&value))
}

/// Returns the namespace that the page opens with; empty stands for all.
async fn first_namespace(session: &Session) -> Result<&str> {
    // It is also asked where it decides nothing, so that a cluster that is away fails here.
    let may_list_all = may(json!({"verb": "list", "resource": "pods"}), session).await?;
    let all = may_list_all && !session.namespace_given;
    Ok(if all { "" } else { session.namespace.as_str() })
}

/// Returns the context's name, the kinds that can be watched, and the namespace that the page opens with.
async fn describe_context(session: &Session) -> Result<Value> {
    let namespace = first_namespace(session).await?;
    custom_kinds::forget_failure();
    let describe = |kind: &KindInfo| json!({"resource": kind.resource, "kind": kind.kind, "group": kind.group(), "namespaced": kind.namespaced});
    let known = kinds::all().iter().chain(custom_kinds::preferred());
    let known: Vec<Value> = known
        .filter(|kind| kind.verbs().contains(&"watch"))
        .map(describe)
        .collect();
    Ok(json!({"name": session.context(), "namespace": namespace, "kinds": known}))
}

/// Returns a sample of the counters of a node, or of its pod with this UID. Null if no container of the pod runs.
async fn usage(node: String, pod: Option<String>, session: &Session) -> Result<Value> {
    let request = rpc::UsageRequest { node, details: false };
    let found = session.once(session.runtime().usage(request)).await?;
    let node = found.nodes.first().context("the node does not answer")?;
    let (cpu, memory, asleep) = match pod {
        None => (node.cpu_micros, node.memory_bytes, false),
        Some(uid) => {
            let Some(pod) = node.pods.iter().find(|pod| pod.uid == uid) else {
                return Ok(Value::Null);
            };
            let cpu: Option<u64> = pod.containers.iter().map(|container| container.cpu_micros).sum();
            let memory: Option<u64> = pod.containers.iter().map(|container| container.memory_bytes).sum();
            (cpu, memory, pod.asleep)
        }
    };
    Ok(json!({"atMs": node.at_ms, "cpuMicros": cpu, "memoryBytes": memory, "asleep": asleep}))
}
