//! The tables of `sampan federation status`.
use crate::{
    any_object::metadata_of,
    federation::{
        hub::{clusters, parts_of_name, works},
        view::{cluster_spec, cluster_status, policy_status},
    },
    kube_api::Client,
};
use anyhow::Result;
use federation_model::{API_VERSION, CLUSTER, NAMESPACE, RETAINS, views::ClusterShare, worker_name};
use sampan_api::views::{Condition, Container, Deployment, List};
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
    let mut retaining = Vec::from_iter(retaining.iter().map(metadata_of));
    retaining.retain(|work| work.deletion_timestamp().is_none());

    if !retaining.is_empty() {
        let mut table = Table::new(["NAMESPACE", "POLICY", "MEMBER", "RETAINED"]);
        for work in &retaining {
            let [member, namespace, policy] = parts_of_name(work.name());
            let reason = work.annotations().get(RETAINS).unwrap_or_default();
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

/// Returns the condition of a type. Its fields are empty if there is none.
fn condition<'a>(conditions: List<'a, Condition<'a>>, kind: &str) -> Condition<'a> {
    let found = conditions.iter().find(|one| one.type_() == kind);
    found.unwrap_or(Condition::new(&Value::Null))
}

fn reason_or<'a>(condition: Condition<'a>, absent: &'a str) -> &'a str {
    if condition.has(Condition::REASON) {
        condition.reason()
    } else {
        absent
    }
}

fn member_row(member: &Value, workers: &[Value]) -> Result<[String; 5]> {
    let metadata = metadata_of(member);
    let spec = cluster_spec(member)?;
    let name = metadata.name();
    let ready = condition(cluster_status(member)?.conditions(), "Ready");

    let worker = workers.iter().find(|one| metadata_of(one).name() == worker_name(name));
    let (status, message) = if worker.is_none_or(|worker| Deployment::new(worker).status().ready_replicas() != 1) {
        ("Unknown", "its worker does not run")
    } else if ready.status() == "True" && metadata.deletion_timestamp().is_some() {
        ("Leaving", "")
    } else if ready.status() == "True" && !ready.message().is_empty() {
        ("Unknown", ready.message())
    } else {
        (reason_or(ready, "Unknown"), ready.message())
    };

    let namespaces = spec.namespaces().join(",");
    let limit = format!("only for the namespaces {namespaces}");
    let message = if message.is_empty() && !namespaces.is_empty() {
        limit.as_str()
    } else {
        message
    };

    let labels = Vec::from_iter(metadata.labels().iter().map(|(key, value)| format!("{key}={value}"))).join(",");
    let labels = if labels.is_empty() { "<none>" } else { labels.as_str() };
    Ok([name, status, spec.api_endpoint(), labels, message].map(str::to_owned))
}

fn policy_row(policy: &Value) -> Result<[String; 6]> {
    let metadata = metadata_of(policy);
    let status = policy_status(policy)?;

    let share = |member: ClusterShare<'_>| match member.state() {
        "Ready" => format!("{}={}/{}", member.name(), member.ready_replicas(), member.replicas()),
        state => format!("{}={state}", member.name()),
    };
    let members: Vec<String> = status.clusters().iter().map(share).collect();

    let conditions = ["Scheduled", "Applied", "Ready"].map(|name| condition(status.conditions(), name));
    let causes = conditions.into_iter().filter(|one| one.status() != "True");
    // An unknown name or a member of other namespaces stops nothing, so it must not hide what does.
    let cause = causes.min_by_key(|one| matches!(one.reason(), "UnknownMember" | "NamespaceNotJoined"));
    let cause = if status.observed_generation() == Some(metadata.generation()) {
        cause.unwrap_or(conditions[2])
    } else {
        Condition::new(&Value::Null)
    };

    Ok([
        metadata.namespace().to_owned(),
        metadata.name().to_owned(),
        format!("{}/{}", status.ready_replicas(), status.replicas()),
        members.join(","),
        reason_or(cause, "Pending").to_owned(),
        cause.message().to_owned(),
    ])
}
