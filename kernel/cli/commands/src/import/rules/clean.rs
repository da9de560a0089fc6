//! Removes from objects what ties them to the old cluster, and leaves out those that a controller makes again.
use crate::{
    any_object::{METADATA, SPEC, api_version_of, kind_of, metadata_of},
    import::{
        item::{ANNOTATIONS, Fate, Item, LABELS, Mode},
        plan::{ImportPlan, Section},
    },
};
use sampan_api::views::{
    ClusterRole, CustomResourceDefinition, JobSpec, List, ObjectMeta, OwnerReference, Pod, PodSpec, PodStatus, Secret,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The controllers that create their pods, ReplicaSets or Jobs again.
const CONTROLLERS: [&str; 7] = [
    "Deployment",
    "ReplicaSet",
    "StatefulSet",
    "DaemonSet",
    "ReplicationController",
    "Job",
    "CronJob",
];

/// Returns the group and the kind that a CustomResourceDefinition defines.
pub fn defined_kind(definition: &Value) -> [&str; 2] {
    let spec = CustomResourceDefinition::new(definition).spec();
    [spec.group(), spec.names().kind()]
}

/// Puts objects without a namespace into `default`, as kubectl does, and takes the namespace from those that cannot have one.
pub fn add_namespaces(objects: &mut [Value]) {
    let definitions = objects
        .iter()
        .filter(|object| kind_of(object) == "CustomResourceDefinition");
    let namespaced = definitions.filter(|one| CustomResourceDefinition::new(one).spec().scope() == "Namespaced");
    let namespaced = BTreeSet::from_iter(namespaced.map(|one| defined_kind(one).map(str::to_owned)));

    for object in objects {
        let version = api_version_of(object);
        let kind = kind_of(object);
        let is_namespaced = if sampan_api::definition::is_custom_kind(version, kind) {
            namespaced
                .contains(&[sampan_api::definition::group_of(version), kind].map(str::to_owned))
                .then_some(true)
        } else {
            sampan_api::kinds::all()
                .iter()
                .find(|known| known.kind == kind)
                .map(|known| known.namespaced)
        };

        let has_none = metadata_of(object).namespace().is_empty();
        match (is_namespaced, object[METADATA].as_object_mut()) {
            (Some(true), Some(metadata)) if has_none => {
                drop(metadata.insert(ObjectMeta::NAMESPACE.into(), "default".into()))
            }
            (Some(false), Some(metadata)) => drop(metadata.remove(ObjectMeta::NAMESPACE.name)),
            _ => {}
        }
    }
}

pub fn apply(plan: &mut ImportPlan) {
    for at in plan.select(Item::moves) {
        let item = &plan.items[at];
        let makes_again =
            |controller: OwnerReference<'_>| CONTROLLERS.contains(&controller.kind()) || item.kind() == "Pod";
        let is_made = ["Pod", "ReplicaSet", "Job"].contains(&item.kind()) && item.controller().is_some_and(makes_again);
        let is_leaving =
            item.metadata().has(ObjectMeta::DELETION_TIMESTAMP) && !item.kind().starts_with("PersistentVolume");
        if is_made || is_leaving || (item.kind() == "Pod" && item.is_finished()) {
            let is_alone = is_made && !item.is_finished() && plan.owner(item.controller()).is_none();
            plan.items[at].fate = Fate::Derived;
            if is_alone {
                plan.fails(
                    at,
                    "The source lacks the controller of these objects.",
                    "Export it too, or use --from-kubeconfig.",
                );
            }
            continue;
        }

        match item.kind() {
            "Job" => job(plan, at),
            "Secret" if Secret::new(&item.object).type_() == "kubernetes.io/service-account-token" => {
                plan.items[at].remove(&[Secret::DATA.name]);
                plan.items[at].remove_where(ANNOTATIONS, |key| key == "kubernetes.io/service-account.uid");
                plan.translated(
                    at,
                    "The Secret gets a new token, since the old cluster has signed the old one.",
                    "Give the new token to the programs outside the cluster that use it.",
                );
            }
            _ => clean(&mut plan.items[at]),
        }
    }

    note_gaps(plan);
    note_skipped_files(plan);
}

fn note_skipped_files(plan: &mut ImportPlan) {
    for path in std::mem::take(&mut plan.options.skipped) {
        let cause = Item::setting_of("file", &path);
        let message = "These files were not read. In a directory, the import reads only .yaml, .yml and .json, and follows no link to a directory.";
        let next = match shlex::try_quote(&path) {
            Ok(quoted) if !cause.ends_with(&path) => format!("If it has objects, add -f {quoted}."),
            _ => "Give -f the name of each that has objects.".to_owned(),
        };
        plan.tell(Section::WillNotWork, &cause, message, &next);
    }
}

/// Tells what a partial export lacks, and adds its namespaces.
fn note_gaps(plan: &mut ImportPlan) {
    let used = BTreeSet::from_iter(
        plan.items
            .iter()
            .filter(|item| item.moves())
            .map(|item| item.namespace().to_owned()),
    );
    for name in used
        .iter()
        .filter(|name| !["", "default", "kube-system", "kube-public"].contains(&name.as_str()))
    {
        if plan.find(&format!("namespace/{name}")).is_none() {
            let at = plan.add(
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
                Mode::Complete,
            );
            plan.note(
                Section::Attention,
                at,
                "The export lacks these namespaces. Where the cluster lacks them too, they get no labels, and so no Pod Security.",
                "Export the namespaces too, or use --from-kubeconfig.",
            );
        }
    }

    if !plan.is_whole() {
        plan.tell(
            Section::Attention,
            "",
            "The source is only a part of a cluster. The report cannot know the restrictions among the other objects.",
            "Use --from-kubeconfig, or export all kinds.",
        );
    }

    let of_helm = || {
        plan.items
            .iter()
            .filter(|item| item.moves() && !item.annotation("meta.helm.sh/release-name").is_empty())
    };
    if of_helm().next().is_some()
        && of_helm().all(|item| List::<&Value>::new(item.metadata().managed_fields()).is_empty())
    {
        plan.tell(Section::Attention, "", "The export does not say which fields Helm manages.", "Export with --show-managed-fields, or give the first upgrade of each release with Helm 4 the flag --force-conflicts.");
    }
}

fn clean(item: &mut Item) {
    match item.kind() {
        "Namespace" => {
            item.mode = Mode::Complete;
            item.remove(&[SPEC]);
        }
        "ServiceAccount" if item.name() == "default" => item.mode = Mode::Complete,
        "ClusterRole" if ClusterRole::new(&item.object).aggregation_rule().json().is_object() => {
            item.remove(&[ClusterRole::RULES.name])
        }
        "Deployment" => item.remove_where(ANNOTATIONS, |key| key == "deployment.kubernetes.io/revision"),
        "DaemonSet" => item.remove_where(ANNOTATIONS, |key| key == "deprecated.daemonset.template.generation"),
        "Pod" => {
            item.remove(&[SPEC, PodSpec::PRIORITY.name]);
            item.remove(&[SPEC, PodSpec::PREEMPTION_POLICY.name]);
            item.remove(&[SPEC, PodSpec::EPHEMERAL_CONTAINERS.name]);

            let is_scheduled = Pod::new(&item.object).status().has(PodStatus::PHASE);
            if is_scheduled {
                item.remove(&[SPEC, PodSpec::NODE_NAME.name]);
            }
        }
        _ => {}
    }
}

fn job(plan: &mut ImportPlan, at: usize) {
    let job = &mut plan.items[at];
    if JobSpec::new(job.spec()).manual_selector() != Some(true) {
        job.remove(&[SPEC, JobSpec::SELECTOR.name]);
        for labels in [
            LABELS,
            &[SPEC, JobSpec::TEMPLATE.name, METADATA, ObjectMeta::LABELS.name],
        ] {
            job.remove_where(labels, |key| {
                ["controller-uid", "batch.kubernetes.io/controller-uid"].contains(&key)
            });
        }
    }

    if job.is_finished() {
        // A Job is created without its status, and would start before that follows.
        job.set(&[SPEC, JobSpec::SUSPEND.name], true);
        plan.translated(
            at,
            "A finished Job keeps its status, and is suspended so that it does not run again.",
            "",
        );
    } else if !JobSpec::new(job.spec()).suspend() {
        plan.note(
            Section::Attention,
            at,
            "The Job has not finished, and starts anew.",
            "To avoid that, let it finish before the last export.",
        );
    }
}
