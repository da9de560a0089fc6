//! The tables of `sampan federation status`.
use crate::{
    any_object::metadata_of,
    federation::{
        hub::{clusters, parts_of_name, works},
        view::{ClusterSpec, Condition, Metadata, Share, Status},
    },
    kube_api::Client,
};
use anyhow::Result;
use federation_model::{API_VERSION, CLUSTER, NAMESPACE, RETAINS, worker_name};
use sampan_api::views::{Container, Deployment};
use sampan_output::{Table, terminal};
use serde_json::Value;

/// Returns the members of a hub, all its policies and the retained objects as text; `None` if it has no members.
///
/// # Errors
/// If the hub does not answer, or refuses a list.
pub async fn status(hub: &Client) -> Result<Option<String>> {
    let members = hub.list(&clusters()).await?;
    if members.is_empty() {
        return Ok(None);
    }

    let workers = workers(hub).await?;
    let mut table = Table::new(["MEMBER", "STATUS", "ENDPOINT", "LABELS", "MESSAGE"]);
    for row in members.iter().filter_map(|one| or_warn(member_row(one, &workers))) {
        table.row(row);
    }
    let mut tables = table.to_text(true);

    let policies = format!("/apis/{API_VERSION}/propagationpolicies");
    let policies = hub.list(&policies).await?;
    if !policies.is_empty() {
        let mut table = Table::new(["NAMESPACE", "POLICY", "READY", "MEMBERS", "STATUS", "MESSAGE"]);
        for row in policies.iter().filter_map(|one| or_warn(policy_row(one))) {
            table.row(row);
        }
        tables = format!("{tables}\n{}", table.to_text(true));
    }

    // Works have the content of Secrets, so not every reader of policies may list them.
    let retaining = hub.list(&works(RETAINS)).await;
    let retaining = retaining.inspect_err(|error| terminal::warn(&format!("cannot list retained objects: {error:#}")));
    let retaining = retaining.unwrap_or_default();
    let mut retaining = Vec::from_iter(retaining.iter().filter_map(|work| or_warn(Metadata::of(work))));
    retaining.retain(|work| !work.is_deleting());

    if !retaining.is_empty() {
        let mut table = Table::new(["NAMESPACE", "POLICY", "MEMBER", "RETAINED"]);
        for work in &retaining {
            let [member, namespace, policy] = parts_of_name(work.name);
            let reason = work.annotation(RETAINS);
            table.row([namespace, policy, member, reason].map(str::to_owned));
        }
        tables = format!("{tables}\n{}", table.to_text(true));
    }
    Ok(Some(tables))
}

/// Warns of an unreadable object, which must not hide the others.
fn or_warn<T>(read: Result<T>) -> Option<T> {
    read.inspect_err(|error| terminal::warn(&format!("{error:#}"))).ok()
}

async fn workers(hub: &Client) -> Result<Vec<Value>> {
    hub.list(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments"))
        .await
}

/// Returns the members whose workers have another image.
///
/// # Errors
/// If the hub does not answer, or refuses the list.
pub async fn outdated_workers(hub: &Client, image: &str) -> Result<Vec<String>> {
    let outdated = |worker: &Value| {
        let worker = Deployment::new(worker);
        let member = worker.metadata().labels().get(CLUSTER)?;
        let container = worker.spec().template().spec().containers().first();
        (container.map(Container::image) != Some(image)).then(|| member.to_owned())
    };
    Ok(workers(hub).await?.iter().filter_map(outdated).collect())
}

fn member_row(member: &Value, workers: &[Value]) -> Result<[String; 5]> {
    let metadata = Metadata::of(member)?;
    let spec = ClusterSpec::of(member)?;
    let name = metadata.name;
    let ready = Status::of(member)?.condition("Ready");

    let worker = workers.iter().find(|one| metadata_of(one).name() == worker_name(name));
    let (status, message) = if Status::of(worker.unwrap_or(&Value::Null))?.ready_replicas != 1 {
        ("Unknown", "its worker does not run")
    } else if ready.status == "True" && metadata.is_deleting() {
        ("Leaving", "")
    } else if ready.status == "True" && !ready.message.is_empty() {
        ("Unknown", ready.message)
    } else {
        (ready.reason.unwrap_or("Unknown"), ready.message)
    };

    let namespaces = spec.namespaces.join(",");
    let limit = format!("only for the namespaces {namespaces}");
    let message = if message.is_empty() && !namespaces.is_empty() {
        limit.as_str()
    } else {
        message
    };

    let labels = Vec::from_iter(metadata.labels.iter().map(|(key, value)| format!("{key}={value}"))).join(",");
    let labels = if labels.is_empty() { "<none>" } else { labels.as_str() };
    Ok([name, status, spec.api_endpoint, labels, message].map(str::to_owned))
}

fn policy_row(policy: &Value) -> Result<[String; 6]> {
    let metadata = Metadata::of(policy)?;
    let status = Status::of(policy)?;

    let share = |member: &Share<'_>| match member.state {
        "Ready" => format!("{}={}/{}", member.name, member.ready_replicas, member.replicas),
        state => format!("{}={state}", member.name),
    };
    let members: Vec<String> = status.clusters.iter().map(share).collect();

    let conditions = ["Scheduled", "Applied", "Ready"].map(|name| status.condition(name));
    let causes = conditions.into_iter().filter(|one| one.status != "True");
    // An unknown name or a member of other namespaces stops nothing, so it must not hide what does.
    let cause = causes.min_by_key(|one| matches!(one.reason, Some("UnknownMember" | "NamespaceNotJoined")));
    let cause = if status.observed_generation == metadata.generation {
        cause.unwrap_or(conditions[2])
    } else {
        Condition::default()
    };

    Ok([
        metadata.namespace.to_owned(),
        metadata.name.to_owned(),
        format!("{}/{}", status.ready_replicas, status.replicas),
        members.join(","),
        cause.reason.unwrap_or("Pending").to_owned(),
        cause.message.to_owned(),
    ])
}
