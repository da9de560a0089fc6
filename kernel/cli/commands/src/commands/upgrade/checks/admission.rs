//! Changes for admission webhooks and policies.
use super::check::{Check, Finding, described, joined, selects};
use crate::commands::upgrade::inventory::Inventory;
use sampan_api::views::{
    List, RuleWithOperations, ValidatingAdmissionPolicy, ValidatingWebhook, ValidatingWebhookConfiguration,
};
use sampan_manifests::doc::Doc;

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
fn with_rules(inventory: &Inventory, parts: fn(RuleWithOperations<'_>) -> Vec<&str>) -> Vec<Finding> {
    described(of(inventory, WEBHOOKS).chain(of(inventory, POLICIES)), |object| {
        // Mutating and validating kinds have their rules in the same places, and a policy's have the fields of a webhook's.
        let webhooks = ValidatingWebhookConfiguration::new(&object.value).webhooks();
        let of_webhooks = webhooks.iter().flat_map(ValidatingWebhook::rules);
        let constraints = ValidatingAdmissionPolicy::new(&object.value).spec().match_constraints();
        let of_policy = List::<RuleWithOperations<'_>>::new(constraints.resource_rules().json());
        joined(of_webhooks.chain(of_policy).flat_map(parts))
    })
}

/// Returns whether a list of a rule has a name, or `*`.
fn names(list: List<'_, &str>, name: &str) -> bool {
    list.contains(name) || list.contains("*")
}

fn locked_namespaces<'a>(inventory: &'a Inventory, configuration: &'a Doc) -> impl Iterator<Item = &'a str> {
    let creates_pods = |rule: RuleWithOperations<'_>| {
        names(rule.api_groups(), "") && names(rule.operations(), "CREATE") && names(rule.resources(), "pods")
    };
    let webhooks = ValidatingWebhookConfiguration::new(&configuration.value)
        .webhooks()
        .iter();
    let closing = webhooks.filter(move |one| one.failure_policy() != "Ignore" && one.rules().iter().any(creates_pods));

    closing.flat_map(move |webhook| {
        let exempt = [
            webhook.client_config().service().namespace(),
            "kube-system",
            "sampan-system",
        ];
        let is_locked = move |one: &&Doc| exempt.contains(&one.name()) && selects(webhook.namespace_selector(), one);
        inventory.all("namespaces").filter(is_locked).map(Doc::name)
    })
}

fn written_by_controllers(rule: RuleWithOperations<'_>) -> Vec<&str> {
    let is_new = |resource: &&str| match resource.split_once('/') {
        // A rule for the workload has seen the autoscaler's writes so far.
        Some((workload, "scale")) => !rule.resources().contains(workload),
        Some((_, subresource)) => ["status", "binding", "*"].contains(&subresource),
        None => UNREVIEWED.contains(resource) || (*resource == "pods" && names(rule.operations(), "DELETE")),
    };
    rule.resources().iter().filter(is_new).collect()
}

fn scaled_unseen(rule: RuleWithOperations<'_>) -> Vec<&str> {
    let is_scalable = |resource: &&str| ["deployments", "replicasets", "statefulsets"].contains(resource);
    let has_scale = |resource: &str| {
        rule.resources()
            .iter()
            .any(|one| one.strip_suffix("/scale") == Some(resource))
    };
    let scaled = rule.resources().iter().filter(is_scalable);
    scaled
        .filter(|resource| names(rule.operations(), "UPDATE") && !has_scale(resource))
        .collect()
}

fn other_versions(rule: RuleWithOperations<'_>) -> Vec<&str> {
    let has_never_matched = |group: &&str| match *group {
        "autoscaling" => names(rule.api_versions(), "v1") && !names(rule.api_versions(), "v2"),
        "events.k8s.io" => !names(rule.api_groups(), ""),
        _ => false,
    };
    rule.api_groups().iter().filter(has_never_matched).collect()
}
