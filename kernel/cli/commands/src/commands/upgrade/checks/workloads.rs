//! Changes for the validation of objects, and for pods, their images and their claims.
use super::check::{Check, Finding, described, joined, those, unfinished_pods};
use crate::{any_object::metadata_of, commands::upgrade::inventory::Inventory};
use sampan_api::{
    Object, storage,
    views::{ConfigMap, Container, ContainerStatus, Map, Pod, SELinuxOptions, SecurityContext, StatefulSet},
    wasm_annotations,
};
use sampan_manifests::doc::Doc;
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
            let has_options =
                |options: SELinuxOptions<'_>| options.json().as_object().is_some_and(|all| !all.is_empty());
            on_nodes(all, |pod| {
                contexts(pod).map(SecurityContext::se_linux_options).any(has_options)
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
fn on_nodes(inventory: &Inventory, holds: impl Fn(&Doc) -> bool) -> Vec<Finding> {
    described(unfinished_pods(inventory), |pod| {
        holds(pod).then(|| Pod::new(&pod.value).spec().node_name().to_owned())
    })
}

/// Returns the security contexts of a pod and of its containers, for the fields that both have.
fn contexts(pod: &Doc) -> impl Iterator<Item = SecurityContext<'_>> {
    let spec = Pod::new(&pod.value).spec();
    let containers = spec.init_containers().iter().chain(spec.containers());
    let of_pod = SecurityContext::new(spec.security_context().json());
    containers.map(Container::security_context).chain([of_pod])
}

fn asks_for_apparmor(pod: &Doc) -> bool {
    let mut annotations = network_annotations::of(&pod.value);
    contexts(pod).any(|context| context.app_armor_profile().type_() == "RuntimeDefault")
        || annotations.any(|(key, value)| key.starts_with("container.apparmor.") && value == "runtime/default")
}

/// Only the image tells whether a pod is one of Wasm, so this finds those that say so.
fn is_wasm_without_store(pod: &Doc) -> bool {
    let class = Pod::new(&pod.value).spec().runtime_class_name().unwrap_or_default();
    let has = |wanted: &dyn Fn(&str) -> bool| network_annotations::of(&pod.value).any(|(key, _)| wanted(key));
    let is_wasm =
        class.contains("wasm") || class.contains("spin") || has(&|key| key.starts_with(wasm_annotations::PREFIX));
    is_wasm && !has(&|key| [wasm_annotations::KEY_VALUE_VOLUME, wasm_annotations::KEY_VALUE_SECRET].contains(&key))
}

fn claims_without_template(inventory: &Inventory) -> Vec<Finding> {
    let sets = inventory.all("statefulsets.apps");
    let by_name = BTreeMap::from_iter(sets.map(|set| ((set.namespace(), set.name()), set)));
    let has_template = |set: &Doc, name: &str| {
        let mut templates = StatefulSet::new(&set.value).spec().volume_claim_templates().iter();
        templates.any(|template| template.metadata().name() == name)
    };

    described(inventory.all(storage::CLAIMS), |claim| {
        // The claim of a set's pod is named TEMPLATE-SET-ORDINAL, and both names may have dashes.
        let (rest, ordinal) = claim.name().rsplit_once('-')?;
        ordinal.parse::<u32>().ok()?;
        let set_after = |dash: usize| Some((*by_name.get(&(claim.namespace(), &rest[dash + 1..]))?, &rest[..dash]));
        let sets = Vec::from_iter(rest.match_indices('-').filter_map(|(dash, _)| set_after(dash)));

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
        map.namespace() == "kube-system" && metadata_of(&map.value).labels().contains_key("sampan.dev/loaded-image")
    };
    let records = inventory.all("configmaps").filter(is_record);
    let records = records.map(|map| ConfigMap::new(&map.value).data());
    let records = BTreeMap::from_iter(records.map(|data| (data.get("image").unwrap_or_default(), data)));

    let differs = |status: &ContainerStatus<'_>| {
        let id = status.image_id();
        let is_other = |record: &Map<'_, &str>| {
            let digests = ["digest", "manifest"].map(|key| record.get(key).unwrap_or_default());
            digests.iter().all(|digest| !id.ends_with(digest))
        };
        !id.is_empty() && records.get(status.image()).is_some_and(is_other)
    };
    described(unfinished_pods(inventory), |pod| {
        let pod = Pod::new(&pod.value);
        let differing = pod.status().container_statuses().iter().filter(differs);
        joined(differing.map(|status| format!("{} on {}", status.image(), pod.spec().node_name())))
    })
}
