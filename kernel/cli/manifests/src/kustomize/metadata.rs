//! Namespace, names, labels and annotations that a kustomization gives its objects.
use super::{
    fields::{each, ensure, templates},
    kustomization::{Kustomization, Texts},
    resource::{Resource, Resources},
};
use sampan_api::{
    kinds,
    views::{Deployment, DeploymentSpec, PodTemplateSpec},
};
use serde_json::{Map, Value};

/// Label selectors that get the labels of `commonLabels` if they exist.
const EXISTING_SELECTORS: &[(&str, &[&str])] = &[
    ("Job", &["spec", "selector", "matchLabels"]),
    ("PodDisruptionBudget", &["spec", "selector", "matchLabels"]),
    ("NetworkPolicy", &["spec", "podSelector", "matchLabels"]),
    (
        "NetworkPolicy",
        &["spec", "ingress", "from", "podSelector", "matchLabels"],
    ),
    ("NetworkPolicy", &["spec", "egress", "to", "podSelector", "matchLabels"]),
];

/// The same in the pods of a Deployment, below `spec.template.spec`.
const POD_SELECTORS: [&[&str]; 5] = [
    &[
        "affinity",
        "podAffinity",
        "preferredDuringSchedulingIgnoredDuringExecution",
        "podAffinityTerm",
        "labelSelector",
        "matchLabels",
    ],
    &[
        "affinity",
        "podAffinity",
        "requiredDuringSchedulingIgnoredDuringExecution",
        "labelSelector",
        "matchLabels",
    ],
    &[
        "affinity",
        "podAntiAffinity",
        "preferredDuringSchedulingIgnoredDuringExecution",
        "podAffinityTerm",
        "labelSelector",
        "matchLabels",
    ],
    &[
        "affinity",
        "podAntiAffinity",
        "requiredDuringSchedulingIgnoredDuringExecution",
        "labelSelector",
        "matchLabels",
    ],
    &["topologySpreadConstraints", "labelSelector", "matchLabels"],
];

/// Sets what the kustomization says about all its objects.
pub fn run(kustomization: &Kustomization, resources: &mut Resources) {
    for resource in &mut resources.all {
        if !kustomization.namespace.is_empty() {
            set_namespace(&kustomization.namespace, resource);
        }
        add_affixes(&kustomization.name_prefix, &kustomization.name_suffix, resource);
        for label in &kustomization.labels {
            add_labels(&label.pairs, label.include_selectors, label.include_templates, resource);
        }
        add_labels(&kustomization.common_labels, true, true, resource);
        add_texts("annotations", &kustomization.common_annotations, true, resource);
    }
    (0..resources.all.len()).for_each(|position| resources.note_names(position));
}

fn set_namespace(namespace: &str, resource: &mut Resource) {
    resource.remember_name();
    if resource.kind() == "Namespace" {
        resource.rename(namespace.to_owned());
        return;
    }
    let kind = kinds::of_manifest(resource.api_version(), resource.kind());
    if kind.is_ok_and(|kind| !kind.namespaced) {
        return;
    }
    if let Some(metadata) = ensure(&mut resource.manifest.value, &["metadata"]) {
        metadata.insert("namespace".to_owned(), namespace.into());
    }
}

fn add_affixes(prefix: &str, suffix: &str, resource: &mut Resource) {
    if resource.kind() == "Namespace" || (prefix.is_empty() && suffix.is_empty()) {
        return;
    }
    for (affix, list) in [(prefix, &mut resource.prefixes), (suffix, &mut resource.suffixes)] {
        if !affix.is_empty() {
            list.push(affix.to_owned());
        }
    }
    let name = format!("{prefix}{}{suffix}", resource.name());
    resource.rename(name);
}

fn add_labels(labels: &Texts, to_selectors: bool, to_templates: bool, resource: &mut Resource) {
    if labels.is_empty() {
        return;
    }
    add_texts("labels", labels, to_selectors || to_templates, resource);
    if !to_selectors {
        return;
    }

    let kind = resource.kind().to_owned();
    let value = &mut resource.manifest.value;
    let created = match kind.as_str() {
        "Service" | "ReplicationController" => ensure(value, &["spec", "selector"]),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => {
            ensure(value, &["spec", "selector", "matchLabels"])
        }
        _ => None,
    };
    if let Some(selector) = created {
        extend(selector, labels);
    }

    let mut add = |selector: &mut Value| {
        if let Some(selector) = selector.as_object_mut() {
            extend(selector, labels);
        }
    };
    for (_, path) in EXISTING_SELECTORS.iter().filter(|(of, _)| *of == kind) {
        each(value, path, &mut add);
    }
    if matches!(kind.as_str(), "Deployment" | "StatefulSet")
        && let Some(spec) = value.get_mut(Deployment::SPEC.name)
        && let Some(template) = spec.get_mut(DeploymentSpec::TEMPLATE.name)
        && let Some(pod) = template.get_mut(PodTemplateSpec::SPEC.name)
    {
        POD_SELECTORS.iter().for_each(|path| each(pod, path, &mut add));
    }
}

/// Adds labels or annotations to an object, and to the pods that it makes.
fn add_texts(field: &str, texts: &Texts, to_templates: bool, resource: &mut Resource) {
    if texts.is_empty() {
        return;
    }
    let templates = templates(resource.kind());
    let value = &mut resource.manifest.value;
    if let Some(map) = ensure(value, &["metadata", field]) {
        extend(map, texts);
    }
    let mut add = |template: &mut Value| {
        if let Some(map) = ensure(template, &["metadata", field]) {
            extend(map, texts);
        }
    };
    for path in templates.filter(|_| to_templates) {
        ensure(value, path);
        each(value, path, &mut add);
    }
    if to_templates && field == "labels" {
        each(value, &["spec", "volumeClaimTemplates"], &mut add);
    }
}

fn extend(map: &mut Map<String, Value>, texts: &Texts) {
    let texts = texts.iter();
    map.extend(texts.map(|(key, text)| (key.clone(), Value::String(text.clone()))));
}
