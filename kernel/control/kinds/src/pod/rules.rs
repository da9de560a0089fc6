//! The rules between the fields of one type within a pod's spec. Each names fields from its type on.
use super::{
    exclusive::{amount, is_device},
    lists::{declared_containers, has_container, requests_and_limits},
    placement_rules, volume_rules,
};
use crate::{
    Causes,
    formats::is_native_resource,
    strategy::TypeRule,
    type_table::Scope::{self, Client, Manifest},
};
use sampan_api::{
    quantity,
    views::{
        ConfigMapEnvSource, ConfigMapKeySelector, Container, EnvFromSource, Lifecycle, PodSpec, PodTemplateSpec, Probe,
        ResourceFieldSelector, ResourceRequirements, SeccompProfile, SecretVolumeSource, SecurityContext,
    },
};
use serde_json::Value;

pub const BY_TYPE: &[(&str, Scope, TypeRule)] = &[
    ("SecurityContext", Manifest, escalation),
    ("ResourceRequirements", Manifest, misspelt_resources),
    ("ConfigMapKeySelector", Manifest, named_key),
    ("SecretKeySelector", Manifest, named_key),
    ("ConfigMapEnvSource", Manifest, named),
    ("SecretEnvSource", Manifest, named),
    ("ConfigMapVolumeSource", Manifest, named),
    ("ConfigMapProjection", Manifest, named),
    ("SecretProjection", Manifest, named),
    ("SecretVolumeSource", Manifest, named_secret),
    ("PodTemplateSpec", Client, template_annotations),
    ("PodSpec", Client, namespaces),
    ("PodSpec", Client, hooks),
    ("PodSpec", Client, former_account),
    ("PodSpec", Client, claims),
    ("Container", Client, probes),
    ("ResourceRequirements", Client, amounts),
    ("SecurityContext", Client, administration),
    ("AppArmorProfile", Client, local_profile),
    ("SeccompProfile", Client, local_profile),
    ("ResourceFieldSelector", Client, divisor),
    ("EnvFromSource", Client, one_source),
    ("DownwardAPIVolumeFile", Client, volume_rules::fact),
    ("EmptyDirVolumeSource", Client, volume_rules::size_limit),
    ("CSIVolumeSource", Client, volume_rules::publish_secret),
    ("ProjectedVolumeSource", Client, volume_rules::projected_paths),
    ("PersistentVolumeClaimTemplate", Client, volume_rules::claim_metadata),
    ("TopologySpreadConstraint", Client, placement_rules::min_domains),
    ("TopologySpreadConstraint", Client, placement_rules::label_keys),
    ("PodAffinityTerm", Client, placement_rules::label_keys),
    ("LabelSelectorRequirement", Client, placement_rules::values_of_operator),
    ("NodeSelectorRequirement", Client, placement_rules::values_of_operator),
    ("NodeSelectorTerm", Client, placement_rules::node_fields),
    ("NodeSelector", Client, placement_rules::node_label_values),
];

fn escalation(context: &Value, causes: &mut Causes) {
    let context = SecurityContext::new(context);
    let is_wrong = context.allow_privilege_escalation() == Some(false) && context.privileged() == Some(true);
    let message = "cannot be false in a privileged container, which has all rights: leave one of the two out";
    causes.add_if(is_wrong, "allowPrivilegeEscalation", message);
}

fn administration(context: &Value, causes: &mut Causes) {
    let context = SecurityContext::new(context);
    let is_added = context.capabilities().add().contains("CAP_SYS_ADMIN");
    if is_added && context.allow_privilege_escalation() == Some(false) {
        causes.add("allowPrivilegeEscalation", "cannot be false with CAP_SYS_ADMIN");
    }
}

/// No node has a resource such as `Memory`, so the pod would wait for ever.
fn misspelt_resources(resources: &Value, causes: &mut Causes) {
    for (list, amounts) in requests_and_limits(ResourceRequirements::new(resources)) {
        for name in amounts.keys().filter(|name| !is_native_resource(name)) {
            let meant = name.to_ascii_lowercase();
            let message = format_args!("no node has this resource: did you mean \"{meant}\"?");
            causes.add_if(is_native_resource(&meant), format_args!("{list}[{name}]"), message);
        }
    }
}

/// Checks a reference to a ConfigMap or Secret, of any type that has `name` and `optional`.
fn named(source: &Value, causes: &mut Causes) {
    let source = ConfigMapEnvSource::new(source);
    let is_required = source.optional() != Some(true);
    causes.add_if(is_required && source.name().is_empty(), "name", "required");
}

fn named_key(source: &Value, causes: &mut Causes) {
    named(source, causes);

    let source = ConfigMapKeySelector::new(source);
    let is_required = source.optional() != Some(true);
    causes.add_if(is_required && source.key().is_empty(), "key", "required");
}

fn named_secret(source: &Value, causes: &mut Causes) {
    let source = SecretVolumeSource::new(source);
    let is_required = source.optional() != Some(true);
    causes.add_if(is_required && source.secret_name().is_empty(), "secretName", "required");
}

fn one_source(source: &Value, causes: &mut Causes) {
    let source = EnvFromSource::new(source);
    let is_wrong = source.config_map_ref().is_set() == source.secret_ref().is_set();
    causes.add_if(is_wrong, "", "needs exactly one of configMapRef and secretRef");
}

fn template_annotations(template: &Value, causes: &mut Causes) {
    let template = PodTemplateSpec::new(template);
    let given = template.metadata().annotations();
    annotations("metadata", given.iter(), template.spec(), causes);
}

/// Checks the annotations of a pod that Kubernetes reads; `at` is the position of its metadata.
pub fn annotations<'a>(
    at: &str,
    all: impl Iterator<Item = (&'a str, &'a str)>,
    spec: PodSpec<'_>,
    causes: &mut Causes,
) {
    for (key, text) in all {
        let field = format_args!("{at}.annotations[{key}]");
        if key == "controller.kubernetes.io/pod-deletion-cost" {
            let is_plain = text.parse::<i32>().is_ok_and(|cost| cost.to_string() == text);
            causes.add_if(!is_plain, field, "must be a whole number of at most 32 bits");
        } else if let Some(name) = key.strip_prefix("container.apparmor.security.beta.kubernetes.io/") {
            causes.add_if(!has_container(spec, name), field, "names no container of the pod");
        }
    }
}

/// Checks the fields that need a namespace of the pod's own.
fn namespaces(spec: &Value, causes: &mut Causes) {
    let spec = PodSpec::new(spec);
    let is_wrong = spec.share_process_namespace() == Some(true) && spec.host_pid();
    causes.add_if(is_wrong, "shareProcessNamespace", "cannot be true with hostPID");

    for (at, sysctl) in spec.security_context().sysctls().iter().enumerate() {
        let name = sysctl.name().replace('/', ".");
        let of_ipc = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
        let host = if spec.host_network() && name.starts_with("net.") {
            PodSpec::HOST_NETWORK
        } else if spec.host_ipc() && of_ipc.iter().any(|prefix| name.starts_with(prefix)) {
            PodSpec::HOST_IPC
        } else {
            continue;
        };

        let field = format_args!("securityContext.sysctls[{at}].name");
        causes.add(field, format_args!("cannot be set with {host}"));
    }
}

fn hooks(spec: &Value, causes: &mut Causes) {
    let spec = PodSpec::new(spec);
    let grace = spec.termination_grace_period_seconds();
    for (place, container) in declared_containers(spec) {
        let lifecycle = container.lifecycle();
        if lifecycle.stop_signal().is_some() && !spec.os().is_set() {
            causes.add(format_args!("{place}.lifecycle.stopSignal"), "needs the pod's os.name");
        }

        for (hook, handler) in [
            (Lifecycle::POST_START, lifecycle.post_start()),
            (Lifecycle::PRE_STOP, lifecycle.pre_stop()),
        ] {
            let seconds = handler.sleep().seconds();
            let field = format_args!("{place}.lifecycle.{hook}.sleep.seconds");
            let message = format_args!("{seconds} is out of range: expected 0 to {grace}, the grace period");
            causes.add_if(!(0..=grace.max(1)).contains(&seconds), field, message);
        }
    }
}

fn former_account(spec: &Value, causes: &mut Causes) {
    let spec = PodSpec::new(spec);
    if spec.service_account_name().is_empty() && !spec.service_account().is_empty() {
        causes.name("serviceAccount", spec.service_account());
    }
}

fn claims(spec: &Value, causes: &mut Causes) {
    let is_set = PodSpec::new(spec).resources().has(ResourceRequirements::CLAIMS);
    causes.add_if(is_set, "resources.claims", "can be set only in a container");
}

fn probes(container: &Value, causes: &mut Causes) {
    let container = Container::new(container);
    for (name, probe) in [
        (Container::LIVENESS_PROBE, container.liveness_probe()),
        (Container::STARTUP_PROBE, container.startup_probe()),
    ] {
        let is_wrong = probe.success_threshold() > 1;
        causes.add_if(is_wrong, format_args!("{name}.successThreshold"), "must be 1");
    }

    let is_wrong = container.readiness_probe().has(Probe::TERMINATION_GRACE_PERIOD_SECONDS);
    let field = "readinessProbe.terminationGracePeriodSeconds";
    causes.add_if(is_wrong, field, "cannot be set: this probe stops no container");
}

/// Returns a quantity in thousandths.
pub(crate) fn millis(value: &Value) -> Option<i64> {
    match value {
        Value::String(text) => quantity::millis(text).ok(),
        Value::Number(number) => quantity::millis(&number.to_string()).ok(),
        _ => None,
    }
}

fn amounts(resources: &Value, causes: &mut Causes) {
    let resources = ResourceRequirements::new(resources);
    for (list, amounts) in requests_and_limits(resources) {
        for (name, value) in amounts.iter() {
            let is_counted = is_device(name) || name.starts_with("hugepages-");
            let is_fraction = is_counted && millis(value).is_some_and(|amount| amount % 1000 != 0);
            causes.add_if(is_fraction, format_args!("{list}[{name}]"), "must be a whole number");
        }
    }

    for (name, request) in resources.requests().iter() {
        let field = format_args!("requests[{name}]");
        let limit = &resources.limits().json()[name];
        if is_device(name) {
            causes.add_if(amount(limit) != amount(request), field, "must be equal to the limit");
        } else if !limit.is_null() && millis(request) > millis(limit) {
            causes.add(field, "must not be more than the limit");
        }
    }
}

/// Checks a profile of seccomp or AppArmor, which have the same fields.
fn local_profile(profile: &Value, causes: &mut Causes) {
    let profile = SeccompProfile::new(profile);
    if profile.type_() == "Localhost" {
        let name = profile.localhost_profile().unwrap_or_default();
        let is_wrong = name.is_empty() || name.trim() != name;
        causes.add_if(is_wrong, "localhostProfile", "required, without spaces around it");
    } else if profile.has(SeccompProfile::LOCALHOST_PROFILE) {
        causes.add("localhostProfile", "is only for the type Localhost");
    }
}

fn divisor(reference: &Value, causes: &mut Causes) {
    let reference = ResourceFieldSelector::new(reference);
    let known: &[&str] = if reference.resource().ends_with(".cpu") {
        &["1m", "1"]
    } else {
        &[
            "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
        ]
    };

    let given = reference.divisor();
    let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
    if let Ok(canonical) = quantity::canonical(&text)
        && canonical != "0"
    {
        causes.one_of("divisor", &canonical.into(), known);
    }
}
