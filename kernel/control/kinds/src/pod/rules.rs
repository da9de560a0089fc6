//! The rules between the fields of one type within a pod's spec. Each names fields from its type on.
use super::exclusive::amount;
use crate::{
    Causes, FieldValue,
    formats::{self, is_native_resource},
    strategy::TypeRule,
    type_table::Scope::{self, Client, Manifest},
};
use sampan_api::quantity;
use serde_json::Value;
use std::collections::HashSet;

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
    ("SecretVolumeSource", Manifest, |source, causes| {
        required_unless_optional(source, &["secretName"], causes);
    }),
    ("PodTemplateSpec", Client, |template, causes| {
        let given = template["metadata"]["annotations"].entries();
        annotations(
            "metadata",
            given.map(|(key, value)| (&**key, value.text())),
            &template["spec"],
            causes,
        );
    }),
    ("PodSpec", Client, namespaces),
    ("PodSpec", Client, hooks),
    ("PodSpec", Client, |spec, causes| {
        if spec["serviceAccountName"].text().is_empty() {
            causes.optional_name("serviceAccount", &spec["serviceAccount"]);
        }
    }),
    ("PodSpec", Client, |spec, causes| {
        let is_set = !spec["resources"]["claims"].is_null();
        causes.add_if(is_set, "resources.claims", "can be set only in a container");
    }),
    ("Container", Client, probes),
    ("ResourceRequirements", Client, amounts),
    ("SecurityContext", Client, administration),
    ("AppArmorProfile", Client, local_profile),
    ("SeccompProfile", Client, local_profile),
    ("ResourceFieldSelector", Client, divisor),
    ("EnvFromSource", Client, |source, causes| {
        let is_wrong = source["configMapRef"].is_null() == source["secretRef"].is_null();
        causes.add_if(is_wrong, "", "needs exactly one of configMapRef and secretRef");
    }),
    ("DownwardAPIVolumeFile", Client, fact),
    ("EmptyDirVolumeSource", Client, |source, causes| {
        causes.amount("sizeLimit", &source["sizeLimit"])
    }),
    ("CSIVolumeSource", Client, |source, causes| {
        let secret = &source["nodePublishSecretRef"];
        if !secret.is_null() {
            causes.required_name("nodePublishSecretRef.name", &secret["name"]);
        }
    }),
    ("ProjectedVolumeSource", Client, projected_paths),
    ("PersistentVolumeClaimTemplate", Client, |template, causes| {
        for (name, value) in template["metadata"].entries() {
            let is_set = !value.is_null() && value != "";
            let is_wrong = is_set && !matches!(name.as_str(), "labels" | "annotations");
            causes.add_if(is_wrong, format_args!("metadata.{name}"), "cannot be set");
        }
    }),
    ("TopologySpreadConstraint", Client, |rule, causes| {
        let is_wrong = !rule["minDomains"].is_null() && rule["whenUnsatisfiable"] != "DoNotSchedule";
        causes.add_if(is_wrong, "minDomains", "needs whenUnsatisfiable: DoNotSchedule");
    }),
    ("TopologySpreadConstraint", Client, label_keys),
    ("PodAffinityTerm", Client, label_keys),
    ("LabelSelectorRequirement", Client, values_of_operator),
    ("NodeSelectorRequirement", Client, values_of_operator),
    ("NodeSelectorTerm", Client, node_fields),
    ("NodeSelector", Client, node_label_values),
];

fn escalation(context: &Value, causes: &mut Causes) {
    let is_wrong = context["allowPrivilegeEscalation"] == false && context["privileged"] == true;
    let message = "cannot be false in a privileged container, which has all rights: leave one of the two out";
    causes.add_if(is_wrong, "allowPrivilegeEscalation", message);
}

fn administration(context: &Value, causes: &mut Causes) {
    let is_added = context["capabilities"]["add"]
        .strings()
        .any(|name| name == "CAP_SYS_ADMIN");
    let is_wrong = is_added && context["allowPrivilegeEscalation"] == false;
    causes.add_if(
        is_wrong,
        "allowPrivilegeEscalation",
        "cannot be false with CAP_SYS_ADMIN",
    );
}

/// No node has a resource such as `Memory`, so the pod would wait for ever.
fn misspelt_resources(resources: &Value, causes: &mut Causes) {
    for list in ["requests", "limits"] {
        for (name, _) in resources[list].entries().filter(|(name, _)| !is_native_resource(name)) {
            let meant = name.to_ascii_lowercase();
            let message = format_args!("no node has this resource: did you mean \"{meant}\"?");
            causes.add_if(is_native_resource(&meant), format_args!("{list}[{name}]"), message);
        }
    }
}

fn required_unless_optional(source: &Value, names: &[&str], causes: &mut Causes) {
    for name in names.iter().filter(|_| source["optional"] != true) {
        causes.add_if(source[name].text().is_empty(), name, "required");
    }
}

fn named(source: &Value, causes: &mut Causes) {
    required_unless_optional(source, &["name"], causes);
}

fn named_key(source: &Value, causes: &mut Causes) {
    required_unless_optional(source, &["name", "key"], causes);
}

/// Checks the annotations of a pod that Kubernetes reads; `at` is the position of its metadata.
pub fn annotations<'a>(at: &str, all: impl Iterator<Item = (&'a str, &'a str)>, spec: &Value, causes: &mut Causes) {
    for (key, text) in all {
        let field = format_args!("{at}.annotations[{key}]");
        if key == "controller.kubernetes.io/pod-deletion-cost" {
            let is_plain = text.parse::<i32>().is_ok_and(|cost| cost.to_string() == text);
            causes.add_if(!is_plain, field, "must be a whole number of at most 32 bits");
        } else if let Some(name) = key.strip_prefix("container.apparmor.security.beta.kubernetes.io/") {
            let mut containers = ["containers", "initContainers"]
                .into_iter()
                .flat_map(|list| spec[list].items());
            causes.add_if(
                containers.all(|one| one["name"] != name),
                field,
                "names no container of the pod",
            );
        }
    }
}

/// Checks the fields that need a namespace of the pod's own.
fn namespaces(spec: &Value, causes: &mut Causes) {
    let is_wrong = spec["shareProcessNamespace"] == true && spec["hostPID"] == true;
    causes.add_if(is_wrong, "shareProcessNamespace", "cannot be true with hostPID");
    for (at, sysctl) in spec["securityContext"]["sysctls"].indexed() {
        let name = sysctl["name"].text().replace('/', ".");
        let of_ipc = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
        let host = match name {
            _ if name.starts_with("net.") => "hostNetwork",
            _ if of_ipc.iter().any(|prefix| name.starts_with(prefix)) => "hostIPC",
            _ => continue,
        };
        let field = format_args!("securityContext.sysctls[{at}].name");
        causes.add_if(spec[host] == true, field, format_args!("cannot be set with {host}"));
    }
}

fn hooks(spec: &Value, causes: &mut Causes) {
    let grace = spec["terminationGracePeriodSeconds"].as_i64().unwrap_or(30);
    for list in ["containers", "initContainers"] {
        for (at, container) in spec[list].indexed().filter(|(_, one)| one["lifecycle"].is_object()) {
            let lacks_system = container["lifecycle"]["stopSignal"].is_string() && spec["os"].is_null();
            causes.add_if(
                lacks_system,
                format_args!("{list}[{at}].lifecycle.stopSignal"),
                "needs the pod's os.name",
            );
            for hook in ["postStart", "preStop"] {
                let seconds = container["lifecycle"][hook]["sleep"]["seconds"].number();
                let field = format_args!("{list}[{at}].lifecycle.{hook}.sleep.seconds");
                let message = format_args!("{seconds} is out of range: expected 0 to {grace}, the grace period");
                causes.add_if(!(0..=grace.max(1)).contains(&seconds), field, message);
            }
        }
    }
}

fn probes(container: &Value, causes: &mut Causes) {
    for probe in ["livenessProbe", "startupProbe"] {
        let is_wrong = container[probe]["successThreshold"].number() > 1;
        causes.add_if(is_wrong, format_args!("{probe}.successThreshold"), "must be 1");
    }
    let is_wrong = !container["readinessProbe"]["terminationGracePeriodSeconds"].is_null();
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
    let is_device = |name: &str| name.contains('/') && !name.contains("kubernetes.io/");
    for list in ["requests", "limits"] {
        for (name, value) in resources[list].entries() {
            let is_counted = is_device(name) || name.starts_with("hugepages-");
            let is_fraction = is_counted && millis(value).is_some_and(|amount| amount % 1000 != 0);
            causes.add_if(is_fraction, format_args!("{list}[{name}]"), "must be a whole number");
        }
    }
    for (name, request) in resources["requests"].entries() {
        let (field, limit) = (format_args!("requests[{name}]"), &resources["limits"][name]);
        if is_device(name) {
            causes.add_if(amount(limit) != amount(request), field, "must be equal to the limit");
        } else if !limit.is_null() {
            causes.add_if(
                millis(request) > millis(limit),
                field,
                "must not be more than the limit",
            );
        }
    }
}

fn local_profile(profile: &Value, causes: &mut Causes) {
    let name = &profile["localhostProfile"];
    if profile["type"] == "Localhost" {
        let is_wrong = name.text().is_empty() || name.text().trim() != name.text();
        causes.add_if(is_wrong, "localhostProfile", "required, without spaces around it");
    } else {
        causes.add_if(!name.is_null(), "localhostProfile", "is only for the type Localhost");
    }
}

fn divisor(reference: &Value, causes: &mut Causes) {
    let given = &reference["divisor"];
    let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
    let known: &[&str] = if reference["resource"].text().ends_with(".cpu") {
        &["1m", "1"]
    } else {
        &[
            "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
        ]
    };
    if let Ok(canonical) = quantity::canonical(&text)
        && canonical != "0"
    {
        causes.one_of("divisor", &canonical.into(), known);
    }
}

fn fact(file: &Value, causes: &mut Causes) {
    let resource = &file["resourceFieldRef"];
    let is_wrong = file["fieldRef"].is_null() == resource.is_null();
    causes.add_if(is_wrong, "", "required: either fieldRef or resourceFieldRef");
    if !resource.is_null() {
        causes.required("resourceFieldRef", resource, &["containerName"]);
    }
}

fn projected_paths(volume: &Value, causes: &mut Causes) {
    let mut paths = HashSet::new();
    for (at, source) in volume["sources"].indexed() {
        let files = ["configMap", "downwardAPI", "secret"].map(|name| source[name]["items"].items());
        let mut own = files.into_iter().flatten().map(|file| file["path"].text());
        if let Some(path) = own.find(|path| !paths.insert(*path)) {
            causes.add(
                format_args!("sources[{at}]"),
                format_args!("the path \"{path:.128}\" is a duplicate"),
            );
        }
    }
}

fn label_keys(rule: &Value, causes: &mut Causes) {
    for field in ["matchLabelKeys", "mismatchLabelKeys"] {
        let is_wrong = rule["labelSelector"].is_null() && !rule[field].items().is_empty();
        causes.add_if(is_wrong, field, "needs a labelSelector");
    }
    let matched: HashSet<&str> = rule["matchLabelKeys"].strings().collect();
    let is_in_both = rule["mismatchLabelKeys"].strings().any(|key| matched.contains(key));
    causes.add_if(is_in_both, "mismatchLabelKeys", "has a key of matchLabelKeys");
}

fn values_of_operator(requirement: &Value, causes: &mut Causes) {
    let operator = requirement["operator"].text();
    let expected = match (operator, requirement["values"].items().len()) {
        ("In" | "NotIn", 0) => "values",
        ("Exists" | "DoesNotExist", 1..) => "no values",
        ("Gt" | "Lt", 0 | 2..) => "one value",
        _ => return,
    };
    causes.add("values", format_args!("{operator} needs {expected}"));
}

fn node_fields(term: &Value, causes: &mut Causes) {
    for (at, one) in term["matchFields"].indexed() {
        let at = format_args!("matchFields[{at}]");
        causes.required_one_of(format_args!("{at}.key"), &one["key"], &["metadata.name"]);
        causes.required_one_of(format_args!("{at}.operator"), &one["operator"], &["In", "NotIn"]);
        match one["values"].items() {
            [name] => causes.name(format_args!("{at}.values[0]"), name.text()),
            _ => causes.add(format_args!("{at}.values"), "required: the name of one node"),
        }
    }
}

/// Kubernetes accepts any values in a preferred term.
fn node_label_values(selector: &Value, causes: &mut Causes) {
    for (at, term) in selector["nodeSelectorTerms"].indexed() {
        for (number, one) in term["matchExpressions"].indexed() {
            let field = format_args!("nodeSelectorTerms[{at}].matchExpressions[{number}].values");
            causes.formats(field, &formats::LABEL_VALUE, one["values"].strings());
        }
    }
}
