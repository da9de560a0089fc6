//! StatefulSets.
use crate::{
    Causes, Document, Strategy,
    names::{bad_dns_label, is_dns_label},
    pod, volume,
    workload::{self, ROLLING, rolling_amount},
};
use sampan_api::{
    storage,
    views::{
        PersistentVolumeClaim, PersistentVolumeClaimSpec, PodSpec, RollingUpdateStatefulSetStrategy, StatefulSet,
        StatefulSetSpec, StatefulSetUpdateStrategy, VolumeResourceRequirements,
    },
};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::{Value, json};
use std::{borrow::Cow, collections::BTreeSet};

/// Limit of `volumeClaimTemplates`. A pod and its claims are created in one plan.
const MAX_CLAIM_TEMPLATES: usize = 100;

pub(crate) const STATEFUL_SET: Strategy = Strategy {
    kinds: &["StatefulSet"],
    validate,
    validate_client: workload::validate_without_deadline,
    validate_manifest,
    defaults: &[("StatefulSetUpdateStrategy", workload::default_rolling_update)],
    rolls_out_template: true,
    history: Some("controllerrevisions.apps"),
    check_immutable,
    columns: &[
        NAME,
        standard("READY", |o, _| {
            let set = StatefulSet::new(o);
            format!("{}/{}", set.status().ready_replicas(), set.spec().replicas())
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(StatefulSet::SPEC);
    workload::set_of_pods(workload::spec(object), causes);

    workload::short_name(object, "the hash of a revision", causes);
    if object.metadata.name.contains('.') {
        let message = "must not contain '.': it becomes the host name of pods";
        causes.add("metadata.name", message);
    }

    let service = spec.service_name();
    if !service.is_empty() && !is_dns_label(service) {
        causes.add("spec.serviceName", bad_dns_label(service, "name of a Service"));
    }

    update_strategy(spec.update_strategy(), causes);
    claims(spec, causes);
}

fn update_strategy(strategy: StatefulSetUpdateStrategy<'_>, causes: &mut Causes) {
    let rolling = strategy.rolling_update();
    let field = RollingUpdateStatefulSetStrategy::MAX_UNAVAILABLE.name;
    if rolling_amount(rolling.json(), field, 1, causes) == Some(0) {
        let message = "must not be 0: the rollout could not proceed";
        causes.add(format!("{ROLLING}.{field}"), message);
    }

    if strategy.type_() == StatefulSetUpdateStrategy::TYPE_ON_DELETE && rolling.is_set() {
        let message = "is only for type RollingUpdate: leave it out, or change the type";
        causes.add(ROLLING, message);
    }
}

fn claims(spec: StatefulSetSpec<'_>, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (number, template) in spec.volume_claim_templates().iter().enumerate() {
        let at = format!("spec.volumeClaimTemplates[{number}]");
        if number == MAX_CLAIM_TEMPLATES {
            return causes.add(at, format!("exceeds the limit of {MAX_CLAIM_TEMPLATES} templates"));
        }

        let name = template.metadata().name();
        if !is_dns_label(name) {
            causes.add(format!("{at}.metadata.name"), bad_dns_label(name, "name of a volume"));
        } else if !names.insert(name) {
            causes.add(format!("{at}.metadata.name"), format!("\"{name}\" is a duplicate"));
        }

        causes.template_labels(&at, template.json());
        volume::claim_spec(&format!("{at}.spec"), template.spec().json(), causes);
    }
}

fn validate_manifest(set: &Document, causes: &mut Causes) {
    let spec = set.get(StatefulSet::SPEC);
    let of_pods = with_claims(spec);
    let of_pods = PodSpec::new(&of_pods);

    pod::spec_of_manifest("spec.template.spec", of_pods, true, causes);
    pod::wasm::validate_template("spec.template", spec.template(), of_pods, causes);
    causes.template_labels("spec.template", spec.template().json());
}

/// Returns the spec of a set's pods, with the volumes that they get from its claim templates.
fn with_claims(set: StatefulSetSpec<'_>) -> Cow<'_, Value> {
    let mut pod = Cow::Borrowed(set.template().spec().json());
    for template in set.volume_claim_templates().iter().take(MAX_CLAIM_TEMPLATES) {
        let name = template.metadata().name();
        if is_dns_label(name) && PodSpec::new(&pod).volumes().iter().all(|volume| volume.name() != name) {
            let volume = json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
            match &mut pod.to_mut()[PodSpec::VOLUMES] {
                Value::Array(volumes) => volumes.push(volume),
                none => *none = json!([volume]),
            }
        }
    }
    pod
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let stored = stored.get(StatefulSet::SPEC);
    let next = next.get(StatefulSet::SPEC);

    for field in [
        StatefulSetSpec::SELECTOR.name,
        StatefulSetSpec::SERVICE_NAME.name,
        StatefulSetSpec::POD_MANAGEMENT_POLICY.name,
    ] {
        if stored.json()[field] != next.json()[field] {
            let why = ": delete the set with --cascade=orphan, which keeps its pods, and create it again";
            causes.immutable(format_args!("spec.{field}"), why);
        }
    }

    let had = stored.volume_claim_templates();
    let has = next.volume_claim_templates();
    if had.len() != has.len() || !had.iter().zip(has).all(|(old, new)| is_same_or_larger(old, new)) {
        let why = ", apart from a larger requested storage: delete the set with --cascade=orphan, which keeps its pods and \
                   claims, and create it again";
        causes.immutable("spec.volumeClaimTemplates", why);
    }
}

/// Returns whether a claim template is unchanged, or only requests more storage for the claims of new pods.
fn is_same_or_larger(stored: PersistentVolumeClaim<'_>, next: PersistentVolumeClaim<'_>) -> bool {
    let bytes = |template: PersistentVolumeClaim<'_>| storage::bytes(template.spec().resources().requests().json());
    stored.metadata() == next.metadata()
        && bytes(stored) <= bytes(next)
        && without_size(stored.spec()) == without_size(next.spec())
}

fn without_size(spec: PersistentVolumeClaimSpec<'_>) -> Value {
    let mut spec = spec.json().clone();
    let resources = spec.get_mut(PersistentVolumeClaimSpec::RESOURCES.name);
    let requests = resources.and_then(|resources| resources.get_mut(VolumeResourceRequirements::REQUESTS.name));
    if let Some(size) = requests.and_then(|requests| requests.get_mut("storage")) {
        *size = Value::Null;
    }
    spec
}

#[cfg(test)]
mod tests {
    use crate::testing::{assert_causes, workload_spec};
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let mut valid = workload_spec();
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let claim = json!({"metadata": {"name": "data"}, "spec": claim});
        valid["volumeClaimTemplates"] = json!([claim]);
        valid["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
        let changes = [
            ("volumeClaimTemplates", json!([]), "volumeMounts[0].name"),
            ("volumeClaimTemplates", json!([claim, claim]), "is a duplicate"),
            ("updateStrategy.type", json!("Recreate"), "RollingUpdate, OnDelete"),
            ("ordinals.start", json!(-1), "is negative"),
        ];
        assert_causes("StatefulSet", &valid, &changes);
    }
}
