//! The calls of the page. `page/api.js` has the types of their results.
use crate::{
    Commands, Maintenance, capacity, draining,
    editing::{self, Edit},
    logs::{self, Logs},
    objects::{self, Target, may},
    plugins, problems,
    response::{self, Response},
    search::{self, Search},
    streams::{self, WatchSource},
    trials, volumes,
};
use anyhow::{Context, Result, bail};
use sampan_api::{
    KindInfo, kinds,
    rpc::{self, history_request::About},
};
use sampan_health::Scope;
use sampan_manifests::custom_kinds;
use sampan_session::{Session, dormant};
use serde::Deserialize;
use serde_json::{Value, json};

/// The newest records that the page gets of an object's history, and of the deletions.
const MAX_CHANGES: u32 = 100;
const MAX_DELETIONS: u32 = 2000;

/// The most namespaces in which the rights of a user are tried, if it has none in that of its context.
const MAX_TRIED_NAMESPACES: usize = 200;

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
    PreviousRevision(Target),
    ToRevision {
        target: Target,
        revision: i64,
    },
    Trial {
        namespace: String,
        name: String,
    },
    Promote {
        target: Target,
        revision: String,
    },
    EditorText(Target),
    Edit(Edit),
    Delete(Target),
    /// The effects of a change of a node, or else of a deletion.
    Plan {
        target: Target,
        maintenance: Option<Maintenance>,
    },
    Cordon {
        target: Target,
        cordoned: bool,
    },
    Drain {
        target: Target,
        force: bool,
    },
    History(Target),
    Deleted {
        namespace: String,
    },
    KeptVolumes {
        namespace: String,
    },
    Undo(Undo),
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

/// The arguments of `sampan undo`.
#[derive(Deserialize)]
pub struct Undo {
    target: Target,
    revision: u64,
    plan: bool,
    partial: bool,
}

impl Undo {
    fn request(&self) -> rpc::UndoRequest {
        rpc::UndoRequest {
            key: Some((&self.target.identity()).into()),
            revision: self.revision,
            plan: self.plan,
            partial: self.partial,
        }
    }
}

/// Makes a call about one context.
pub async fn run<C: Commands>(call: Call, session: &Session) -> Result<Response> {
    let value = match call {
        Call::Contexts | Call::Summaries => bail!("this call is about all contexts"),
        Call::Summary => {
            let namespace = first_namespace(session).await?;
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
        Call::Object(target) => {
            let doc = target.get(session).await?;
            let trial = trials::of(&doc);
            objects::details(doc, trial, session).await?
        }
        Call::Describe(target) => Value::from(C::describe(&target.get(session).await?, session).await?),
        Call::Scale { target, replicas } => {
            let patch = json!({"spec": {"replicas": replicas}});
            objects::change(&target.get(session).await?, &patch, "scaled", session).await?
        }
        Call::Restart(target) => {
            let doc = target.get(session).await?;
            objects::change(&doc, &C::restart(&doc)?, "restarted", session).await?
        }
        Call::PreviousRevision(target) => objects::previous_revision::<C>(&target.get(session).await?, session).await?,
        Call::ToRevision { target, revision } => {
            objects::roll_back::<C>(&target.get(session).await?, revision, session).await?
        }
        Call::Trial { namespace, name } => trials::figures(namespace, name, session).await?,
        Call::Promote { target, revision } => {
            trials::promote::<C>(&target.get(session).await?, &revision, session).await?
        }
        Call::EditorText(target) => Value::from(editing::text(&target.get(session).await?)?),
        Call::Edit(edit) => editing::run::<C>(&edit, session).await?,
        Call::Delete(target) => objects::delete(&target.get(session).await?, session).await?,
        Call::Plan { target, maintenance } => C::plan(&target.get(session).await?, maintenance, session).await?,
        Call::Cordon { target, cordoned } => {
            let node = target.get_node(session).await?;
            format!("{} {}", node.full_name(), C::cordon(&node, cordoned, session).await?).into()
        }
        Call::Drain { target, force } => {
            return Ok(draining::stream::<C>(
                target.get_node(session).await?,
                force,
                session.clone(),
            ));
        }
        Call::History(target) => C::history(About::Key((&target.identity()).into()), MAX_CHANGES, session).await?,
        Call::Deleted { namespace } => C::history(About::DeletedIn(namespace), MAX_DELETIONS, session).await?,
        Call::KeptVolumes { namespace } => volumes::kept(&namespace, session).await?,
        Call::Undo(undo) => C::undo(undo.request(), session).await?,
        Call::Plugins => plugins::figures(session).await?,
        Call::Diff { name } => C::plugin_diff(&plugins::diff(name, false, session).await?),
        Call::Simulate { name } => C::plugin_diff(&plugins::diff(name, true, session).await?),
        Call::Activate { name } => plugins::activate(name, session).await?,
        Call::Rollback { name } => plugins::rollback(name, session).await?,
    };
    Ok(response::of_json(&value))
}

/// Returns the namespace that the page opens with; empty stands for all.
async fn first_namespace(session: &Session) -> Result<String> {
    let may_list_pods = |namespace: &str| {
        may(
            json!({"verb": "list", "resource": "pods", "namespace": namespace}),
            session,
        )
    };
    // It is also asked where it decides nothing, so that a cluster that is away fails here.
    if may_list_pods("").await? && !session.namespace_given {
        return Ok(String::new());
    }
    if !session.namespace_given && !may_list_pods(&session.namespace).await? {
        // A user who may not list namespaces is asked by the page.
        let all = session.list(&rpc::Selection::of("namespaces")).await;
        for namespace in all.iter().flat_map(|all| &all.objects).take(MAX_TRIED_NAMESPACES) {
            if may_list_pods(namespace.name()).await? {
                return Ok(namespace.name().to_owned());
            }
        }
    }
    Ok(session.namespace.clone())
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
