//! Changes for the validation of objects, and for pods, their images and their claims.
use super::check::{Check, Finding, described, joined, those, unfinished_pods};
use crate::commands::upgrade::inventory::Inventory;
use sampan_api::{Object, storage, wasm_annotations};
use sampan_manifests::doc::{Doc, entries, list, text};
use serde_json::Value;
use std::collections::BTreeMap;

pub const CHECKS: &[Check] = &[
    Check {
        name: "InvalidObject",
        is_harmful: false,
        change: "The servers will refuse what Kubernetes refuses, and restrictions that nothing enforces. Stored objects stay writable.",
        step: "Correct their manifests, which could not create them again.",
        find: |all| described(all.objects.values().flatten(), broken_rules),
    },
    Check {
        name: "ClaimWithoutTemplate",
        is_harmful: false,
        change: "The claim templates of a StatefulSet will be fixed. No template names these claims, so their pods may have got empty ones.",
        step: "Check their data. To rename a template, delete the set with --cascade=orphan, and create it again.",
        find: claims_without_template,
    },
    Check {
        name: "AppArmorRequired",
        is_harmful: true,
        change: "A container that asks for the AppArmor profile RuntimeDefault will not start on a node without AppArmor.",
        step: "Check these nodes with `sampan doctor`. Where AppArmor is missing, install it or remove the request.",
        find: |all| on_nodes(all, asks_for_apparmor),
    },
    Check {
        name: "SeLinuxOptions",
        is_harmful: true,
        change: "A container with seLinuxOptions will not start on a node with SELinux, since it would get no label.",
        step: "If these nodes have SELinux, remove the field.",
        find: |all| {
            on_nodes(all, |pod| {
                contexts(pod).any(|context| entries(context, "/seLinuxOptions").next().is_some())
            })
        },
    },
    Check {
        name: "KeyValueStore",
        is_harmful: false,
        change: "A Wasm pod will have a key-value store only if it names a volume or Redis. These name neither.",
        step: "If they use a store, set wasm.sampan.dev/key-value-volume, to an emptyDir for a cache, or wasm.sampan.dev/key-value-secret.",
        find: |all| those(unfinished_pods(all), is_wasm_without_store),
    },
    Check {
        name: "ImageDiffersFromRecord",
        is_harmful: false,
        change: "The name of a built image will mean its recorded digest on all nodes. These pods run another one, and will change.",
        step: "If the record is outdated, load the image again, or run `sampan image rm`.",
        find: different_images,
    },
];

fn broken_rules(object: &Doc) -> Option<String> {
    let causes = sampan_kinds::client_rules::broken_by(&Object::from_value(&object.value).ok()?);
    joined(causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)))
}

/// Returns the pods that meet a condition, each with its node.
fn on_nodes(inventory: &Inventory, holds: fn(&Doc) -> bool) -> Vec<Finding> {
    described(unfinished_pods(inventory), |pod| {
        holds(pod).then(|| pod.text("/spec/nodeName").to_owned())
    })
}

/// Returns the security contexts of a pod and of its containers.
fn contexts(pod: &Doc) -> impl Iterator<Item = &Value> {
    let containers = ["/spec/initContainers", "/spec/containers"]
        .into_iter()
        .flat_map(|at| list(&pod.value, at));
    containers
        .chain([pod.at("/spec")])
        .map(|owner| &owner["securityContext"])
}

fn asks_for_apparmor(pod: &Doc) -> bool {
    let mut annotations = network_annotations::of(&pod.value);
    contexts(pod).any(|context| context["appArmorProfile"]["type"] == "RuntimeDefault")
        || annotations.any(|(key, value)| key.starts_with("container.apparmor.") && value == "runtime/default")
}

/// Only the image tells whether a pod is one of Wasm, so this finds those that say so.
fn is_wasm_without_store(pod: &Doc) -> bool {
    let class = pod.text("/spec/runtimeClassName");
    let has = |wanted: &dyn Fn(&str) -> bool| network_annotations::of(&pod.value).any(|(key, _)| wanted(key));
    let is_wasm =
        class.contains("wasm") || class.contains("spin") || has(&|key| key.starts_with(wasm_annotations::PREFIX));
    is_wasm && !has(&|key| [wasm_annotations::KEY_VALUE_VOLUME, wasm_annotations::KEY_VALUE_SECRET].contains(&key))
}

fn claims_without_template(inventory: &Inventory) -> Vec<Finding> {
    // The claim of a set's pod is named TEMPLATE-SET-ORDINAL.
    let template_of = |claim: &Doc, set: &Doc| {
        let (rest, ordinal) = claim.name().rsplit_once('-')?;
        let template = rest.strip_suffix(set.name())?.strip_suffix('-')?;
        (claim.namespace() == set.namespace() && ordinal.parse::<u32>().is_ok()).then(|| template.to_owned())
    };
    let has_template = |set: &Doc, name: &str| {
        let mut templates = list(&set.value, "/spec/volumeClaimTemplates").iter();
        templates.any(|template| text(template, "/metadata/name") == name)
    };

    described(inventory.all(storage::CLAIMS), |claim| {
        let sets = inventory.all("statefulsets.apps");
        let sets = Vec::from_iter(sets.filter_map(|set| Some((set, template_of(claim, set)?))));
        let is_named = sets.iter().any(|(set, template)| has_template(set, template));
        joined(
            sets.iter()
                .filter(|_| !is_named)
                .map(|(set, _)| format!("statefulset/{}", set.name())),
        )
    })
}

fn different_images(inventory: &Inventory) -> Vec<Finding> {
    let is_record = |map: &&Doc| {
        map.namespace() == "kube-system" && map.value["metadata"]["labels"]["sampan.dev/loaded-image"].is_string()
    };
    let records = inventory.all("configmaps").filter(is_record);
    let records = BTreeMap::from_iter(records.map(|map| (map.text("/data/image"), map.at("/data"))));

    let differs = |status: &&Value| {
        let id = text(status, "/imageID");
        let is_other = |record: &&Value| {
            ["/digest", "/manifest"]
                .iter()
                .all(|at| !id.ends_with(text(record, at)))
        };
        !id.is_empty() && records.get(text(status, "/image")).is_some_and(is_other)
    };
    described(unfinished_pods(inventory), |pod| {
        let differing = list(&pod.value, "/status/containerStatuses").iter().filter(differs);
        joined(differing.map(|status| format!("{} on {}", text(status, "/image"), pod.text("/spec/nodeName"))))
    })
}
