//! Calls about one object: its details, what the user may do with it, and its changes.
use crate::Commands;
use anyhow::{Result, ensure};
use sampan_api::{
    Key,
    rpc::{self, write_response::Outcome},
    views::{
        Container, ContainerStatus, CronJob, Deployment, DeploymentSpec, Node, Pod, SelfSubjectAccessReview, Service,
    },
};
use sampan_manifests::{custom_kinds, doc::Doc, yaml};
use sampan_patch::Patch;
use sampan_printers::columns;
use sampan_session::{Session, Written, targets};
use serde::Deserialize;
use serde_json::{Value, json};

/// The name of an object.
#[derive(Deserialize)]
pub struct Target {
    resource: String,
    namespace: String,
    name: String,
    /// Of the object that the page has shown. Without it, any object of the name will do.
    uid: Option<String>,
}

impl Target {
    /// Returns the key in the journal, which also knows kinds whose definition is gone.
    pub fn identity(&self) -> Key {
        match custom_kinds::of_name(&self.resource) {
            Ok(kind) => targets::stub(kind, &self.namespace, &self.name).identity(),
            Err(_) => Key::new(&self.resource, &self.namespace, &self.name),
        }
    }

    pub async fn get(&self, session: &Session) -> Result<Doc> {
        let kind = custom_kinds::of_name(&self.resource)?;
        let namespace = if kind.namespaced { self.namespace.as_str() } else { "" };
        let doc = session.get(&Key::new(kind.resource, namespace, &self.name)).await?;
        ensure!(
            self.uid.as_ref().is_none_or(|uid| uid == doc.uid()),
            "{} has been replaced by another object of that name, which was left as it is",
            doc.full_name()
        );
        Ok(doc)
    }

    pub async fn get_node(&self, session: &Session) -> Result<Doc> {
        let node = self.get(session).await?;
        ensure!(node.built_in_kind() == "Node", "{} is not a node", node.full_name());
        Ok(node)
    }
}

/// Asks whether the user may do what the `resourceAttributes` of a review say.
pub async fn may(attributes: Value, session: &Session) -> Result<bool> {
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": attributes}});
    let request = rpc::CreateRequest {
        json: review.to_string().into(),
        ..rpc::CreateRequest::default()
    };
    let review = session.evaluate(request).await?;
    Ok(SelfSubjectAccessReview::new(&review).status().allowed())
}

/// Returns what the page of an object shows and offers.
pub async fn details(doc: Doc, trial: Option<Value>, session: &Session) -> Result<Value> {
    let doc = doc.without_managed_fields();
    let text = yaml::to_text(&doc.value)?;
    let actions = actions(&doc, session).await?;

    let describe = |container: Container<'_>| {
        let status = container_statuses(&doc).find(|status| status.name() == container.name());
        json!({"name": container.name(), "image": container.image(), "status": status.map(ContainerStatus::json)})
    };
    let containers: Value = containers(&doc).map(describe).collect();

    let pods = match doc.built_in_kind() {
        "Node" => Some(json!({"fields": format!("spec.nodeName={}", doc.name())})),
        _ => pod_selector(&doc).map(|labels| json!({"labels": labels})),
    };

    // An object of any kind may have these fields.
    let replicas = Deployment::new(&doc.value).spec().json()[DeploymentSpec::REPLICAS].as_i64();
    let node = Pod::new(&doc.value).spec().node_name();
    Ok(
        json!({"uid": doc.uid(), "yaml": text, "actions": actions, "pods": pods, "containers": containers, "owner": doc.controller(),
        "replicas": replicas, "node": node, "trial": trial}),
    )
}

/// Returns the changes that the user may make.
async fn actions(doc: &Doc, session: &Session) -> Result<Vec<&'static str>> {
    let ask = |verb: &'static str| {
        let attributes = json!({"verb": verb, "group": doc.kind.group(), "resource": doc.kind.plural,
            "namespace": doc.namespace(), "name": doc.name()});
        async move { anyhow::Ok(doc.kind.verbs().contains(&verb) && may(attributes, session).await?) }
    };
    let (may_patch, may_update, may_delete) = tokio::try_join!(ask("patch"), ask("update"), ask("delete"))?;

    let mut actions = match doc.built_in_kind() {
        "Deployment" if may_patch => vec!["scale", "restart", "undo", "promote"],
        "StatefulSet" if may_patch => vec!["scale", "restart", "undo"],
        "DaemonSet" if may_patch => vec!["restart", "undo"],
        "ReplicaSet" | "ReplicationController" if may_patch => vec!["scale"],
        "Node" if may_patch && Node::new(&doc.value).spec().unschedulable() => vec!["uncordon", "drain"],
        "Node" if may_patch => vec!["cordon", "drain"],
        _ => Vec::new(),
    };
    actions.extend((may_patch || may_update).then_some("edit"));
    actions.extend(may_delete.then_some("delete"));
    Ok(actions)
}

/// Returns the containers of a pod, or of a workload's template.
pub fn containers(doc: &Doc) -> impl Iterator<Item = Container<'_>> {
    let spec = match doc.built_in_kind() {
        "Pod" => Pod::new(&doc.value).spec(),
        "CronJob" => CronJob::new(&doc.value).spec().job_template().spec().template().spec(),
        // Other workloads, also custom ones, have their template in the same place.
        _ => Deployment::new(&doc.value).spec().template().spec(),
    };

    let ephemeral = spec.ephemeral_containers().as_slice().iter().map(Container::new);
    spec.containers().iter().chain(spec.init_containers()).chain(ephemeral)
}

pub fn container_statuses(pod: &Doc) -> impl Iterator<Item = ContainerStatus<'_>> {
    let status = Pod::new(&pod.value).status();
    let lists = [
        status.init_container_statuses(),
        status.container_statuses(),
        status.ephemeral_container_statuses(),
    ];
    lists.into_iter().flatten()
}

/// Returns the label selector of the pods that belong to an object, if it has one.
pub fn pod_selector(doc: &Doc) -> Option<String> {
    let labels = match doc.built_in_kind() {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" | "Job" => {
            columns::selector(Deployment::new(&doc.value).spec().selector().json())
        }
        "Service" | "ReplicationController" => columns::joined(Service::new(&doc.value).spec().selector().json()),
        _ => return None,
    };
    (labels != "<none>").then_some(labels)
}

/// Returns the message for the user about a write.
pub fn message(doc: &Doc, done: &str, written: Written) -> Value {
    let mut lines = vec![format!("{} {done}", doc.full_name())];
    lines.extend(written.warnings);
    Value::from(lines.join("\n"))
}

/// Applies a merge patch.
pub async fn change(doc: &Doc, patch: &Value, done: &str, session: &Session) -> Result<Value> {
    Ok(message(doc, done, session.merge(&doc.key(), patch, 0).await?))
}

/// Deletes the object with this one's UID, and in the background those that it owns.
pub async fn delete(doc: &Doc, session: &Session) -> Result<Value> {
    let request = rpc::DeleteRequest {
        propagation: rpc::Propagation::Background.into(),
        ..rpc::DeleteRequest::of(&doc.key(), doc.uid())
    };
    let written = session.delete(request).await?;
    let done = match written.outcome {
        Outcome::Deleting => "is being deleted",
        _ => "deleted",
    };
    Ok(message(doc, done, written))
}

/// Returns the `revision` that a rollback goes back to, and the `diff` that it makes.
pub async fn previous_revision<C: Commands>(doc: &Doc, session: &Session) -> Result<Value> {
    let (revision, patch) = C::roll_back(doc, 0, session).await?;
    let patch = Patch::Merge(patch.unwrap_or_else(|| json!({})));
    let after = patch.apply(doc.kind, doc.value.clone())?;
    let template = |value: &Value| yaml::to_text(Deployment::new(value).spec().template().json());
    Ok(json!({"revision": revision, "diff": C::diff(&template(&doc.value)?, &template(&after)?)}))
}

pub async fn roll_back<C: Commands>(doc: &Doc, revision: i64, session: &Session) -> Result<Value> {
    match C::roll_back(doc, revision, session).await? {
        (revision, Some(patch)) => change(doc, &patch, &format!("rolled back to revision {revision}"), session).await,
        (revision, None) => Ok(format!("{} has the template of revision {revision} already", doc.full_name()).into()),
    }
}
