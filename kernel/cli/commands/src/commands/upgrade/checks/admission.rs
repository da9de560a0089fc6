//! Changes for admission webhooks and policies.
use super::check::{Check, Finding, described, joined, selects, texts};
use crate::commands::upgrade::inventory::Inventory;
use sampan_manifests::doc::{Doc, list, text};
use serde_json::Value;

const WEBHOOKS: [&str; 2] = [
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
];

const POLICIES: [&str; 2] = [
    "mutatingadmissionpolicies.admissionregistration.k8s.io",
    "validatingadmissionpolicies.admissionregistration.k8s.io",
];

/// The resources that controllers wrote without a review.
const UNREVIEWED: [&str; 6] = ["*", "nodes", "endpoints", "endpointslices", "events", "clusterroles"];

pub const CHECKS: &[Check] = &[
    Check {
        name: "WebhookLocksOut",
        is_harmful: true,
        change: "A webhook that is down will also refuse the pods of its own namespace, kube-system and sampan-system.",
        step: "Leave these namespaces out with a namespaceSelector, or the webhook's pods cannot come back.",
        find: |all| described(of(all, WEBHOOKS), |object| joined(locked_namespaces(all, object))),
    },
    Check {
        name: "RuleSeesControllers",
        is_harmful: true,
        change: "These rules will also review the deletions, bindings, statuses and other writes of controllers, schedulers and nodes.",
        step: "Check that they do not block a rollout, and exempt those users with matchConditions.",
        find: |all| with_rules(all, written_by_controllers),
    },
    Check {
        name: "RuleMissesAutoscaler",
        is_harmful: true,
        change: "The autoscaler will write the subresource scale, which these rules do not review.",
        step: "Add RESOURCE/scale to a rule that limits replicas.",
        find: |all| {
            let has_autoscaler = all.all("horizontalpodautoscalers.autoscaling").next().is_some();
            if has_autoscaler {
                with_rules(all, scaled_unseen)
            } else {
                Vec::new()
            }
        },
    },
    Check {
        name: "RuleOfOtherVersion",
        is_harmful: true,
        change: "Rules for autoscaling/v1 and events.k8s.io never matched, and will begin to apply.",
        step: "Check that the writes of autoscalers and events pass them.",
        find: |all| with_rules(all, other_versions),
    },
];

fn of<'a>(inventory: &'a Inventory, resources: [&'static str; 2]) -> impl Iterator<Item = &'a Doc> {
    resources.into_iter().flat_map(|resource| inventory.all(resource))
}

/// Returns the webhooks and policies with rules for which `parts` has some.
fn with_rules(inventory: &Inventory, parts: fn(&Value) -> Vec<&str>) -> Vec<Finding> {
    described(of(inventory, WEBHOOKS).chain(of(inventory, POLICIES)), |object| {
        let of_webhooks = list(&object.value, "/webhooks")
            .iter()
            .flat_map(|webhook| list(webhook, "/rules"));
        let rules = of_webhooks.chain(list(&object.value, "/spec/matchConstraints/resourceRules"));
        joined(rules.flat_map(parts))
    })
}

/// Returns whether a list of a rule has a name, or `*`.
fn names(rule: &Value, field: &str, name: &str) -> bool {
    texts(rule, field).any(|one| one == name || one == "*")
}

fn locked_namespaces<'a>(inventory: &'a Inventory, configuration: &'a Doc) -> impl Iterator<Item = &'a str> {
    let creates_pods = |rule: &Value| {
        names(rule, "/apiGroups", "") && names(rule, "/operations", "CREATE") && names(rule, "/resources", "pods")
    };
    let webhooks = list(&configuration.value, "/webhooks").iter();
    let closing =
        webhooks.filter(move |one| one["failurePolicy"] != "Ignore" && list(one, "/rules").iter().any(creates_pods));

    closing.flat_map(move |webhook| {
        let exempt = [
            text(webhook, "/clientConfig/service/namespace"),
            "kube-system",
            "sampan-system",
        ];
        let is_locked = move |one: &&Doc| exempt.contains(&one.name()) && selects(&webhook["namespaceSelector"], one);
        inventory.all("namespaces").filter(is_locked).map(Doc::name)
    })
}

fn written_by_controllers(rule: &Value) -> Vec<&str> {
    let is_new = |resource: &&str| match resource.split_once('/') {
        // A rule for the workload has seen the autoscaler's writes so far.
        Some((workload, "scale")) => !texts(rule, "/resources").any(|one| one == workload),
        Some((_, subresource)) => ["status", "binding", "*"].contains(&subresource),
        None => UNREVIEWED.contains(resource) || (*resource == "pods" && names(rule, "/operations", "DELETE")),
    };
    texts(rule, "/resources").filter(is_new).collect()
}

fn scaled_unseen(rule: &Value) -> Vec<&str> {
    let is_scalable = |resource: &&str| ["deployments", "replicasets", "statefulsets"].contains(resource);
    let has_scale = |resource: &str| texts(rule, "/resources").any(|one| one.strip_suffix("/scale") == Some(resource));
    let scaled = texts(rule, "/resources").filter(is_scalable);
    scaled
        .filter(|resource| names(rule, "/operations", "UPDATE") && !has_scale(resource))
        .collect()
}

fn other_versions(rule: &Value) -> Vec<&str> {
    let has_never_matched = |group: &&str| match *group {
        "autoscaling" => names(rule, "/apiVersions", "v1") && !names(rule, "/apiVersions", "v2"),
        "events.k8s.io" => !names(rule, "/apiGroups", ""),
        _ => false,
    };
    texts(rule, "/apiGroups").filter(has_never_matched).collect()
}
