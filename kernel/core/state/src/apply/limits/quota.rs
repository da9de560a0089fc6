//! The usage of one ResourceQuota.
use super::{
    LimitViolation,
    amounts::{amount, containers, has_own_amounts, millis, pod_amount, text},
};
use crate::view::holds_quota;
use sampan_api::{
    Object,
    json::FieldValue,
    pod_model::qos::QosClass,
    quota::Measure,
    views::{
        Affinity, Container, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PodAffinityTerm, PodSpec,
        ResourceQuotaSpec, ResourceQuotaStatus, ScopedResourceSelectorRequirement, ServiceSpec,
        WeightedPodAffinityTerm,
    },
};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Amounts in thousandths, by their names in `spec.hard`.
type Usage = BTreeMap<String, i64>;

/// The amount of one object.
const ONE: i64 = 1000;

pub struct Quota {
    name: String,
    spec: Value,
    used: Usage,
    /// The feature level in force.
    level: u64,
}

impl Quota {
    pub fn of(quota: &Object, level: u64) -> Self {
        let status = quota.field_value("status");
        let used = ResourceQuotaStatus::new(&status).used().iter();
        let used = used.map(|(name, used)| (name.to_owned(), millis(used).unwrap_or(0)));
        Quota {
            name: quota.metadata.name.clone(),
            spec: quota.field_value("spec"),
            used: used.collect(),
            level,
        }
    }

    pub fn status(&self) -> Value {
        let hard = self.spec().hard();
        let used = hard
            .iter()
            .map(|(name, hard)| (name.to_owned(), json!(text(get(&self.used, name), hard))));
        json!({"hard": hard.json(), "used": Map::from_iter(used)})
    }

    /// Counts the usage anew. `list` returns the objects of a resource.
    pub fn recount<'a>(&mut self, list: impl Fn(&str) -> Vec<&'a Object>) {
        self.used.clear();
        let resources: BTreeSet<String> = self.measures().map(|(_, measure)| measure.resource().into()).collect();
        for resource in &resources {
            for object in list(resource) {
                for (name, amount) in self.usage(resource, object) {
                    let used = self.used.entry(name).or_default();
                    *used = used.saturating_add(amount);
                }
            }
        }
    }

    /// Adds the change of an object, and returns whether the usage has changed.
    ///
    /// # Errors
    /// If an amount rises and ends above its limit, or a new pod lacks an amount that the quota limits.
    pub fn charge(
        &mut self,
        resource: &str,
        before: Option<&Object>,
        after: Option<&Object>,
    ) -> Result<bool, LimitViolation> {
        let [old, new] =
            [before, after].map(|object| object.map(|object| self.usage(resource, object)).unwrap_or_default());
        if let (None, Some(created)) = (before, after) {
            self.check_specified(&new, created)?;
        }

        let mut exceeded = Vec::new();
        for (name, hard) in ResourceQuotaSpec::new(&self.spec).hard().iter() {
            let more = get(&new, name) - get(&old, name);
            let used = get(&self.used, name);
            let limit = millis(hard).unwrap_or(0);
            if more > 0 && more > limit - used {
                exceeded.push([more, used, limit].map(|amount| format!("{name}={}", text(amount, hard))));
            }
            self.used.insert(name.to_owned(), used.saturating_add(more).max(0));
        }
        if exceeded.is_empty() {
            return Ok(old != new);
        }

        exceeded.sort();
        let [more, used, limit] =
            [0, 1, 2].map(|at: usize| Vec::from_iter(exceeded.iter().map(|row| &*row[at])).join(","));
        Err(LimitViolation(format!(
            "exceeded quota: {}, requested: {more}, used: {used}, limited: {limit}",
            self.name
        )))
    }

    /// Checks that a new object has the amounts that the quota limits.
    fn check_specified(&self, usage: &Usage, created: &Object) -> Result<(), LimitViolation> {
        let lacking = Vec::from_iter(usage.keys().filter_map(|name| unspecified(name, created)));
        if lacking.is_empty() || has_own_amounts(PodSpec::new(&created.field_value("spec")), self.level) {
            return Ok(());
        }

        let message = format!("failed quota: {}: must specify {}", self.name, lacking.join("; "));
        Err(LimitViolation(message))
    }

    fn spec(&self) -> ResourceQuotaSpec<'_> {
        ResourceQuotaSpec::new(&self.spec)
    }

    fn measures(&self) -> impl Iterator<Item = (&str, Measure<'_>)> {
        self.spec()
            .hard()
            .keys()
            .filter_map(|name| Some((name, Measure::named(name)?)))
    }

    /// Returns the amounts that an object adds; none if the quota does not cover it.
    fn usage(&self, resource: &str, object: &Object) -> Usage {
        let spec = object.field_value("spec");
        let mut scopes = self.spec().scopes().iter();
        let mut requirements = self.spec().scope_selector().match_expressions().iter();
        let is_covered = scopes.all(|scope| is_in_scope(object, &spec, scope, self.level))
            && requirements.all(|requirement| meets(object, &spec, requirement, self.level));

        let measures = self
            .measures()
            .filter(|(_, measure)| is_covered && measure.resource() == resource);
        measures
            .map(|(name, measure)| (name.to_owned(), measured(measure, object, &spec, self.level)))
            .collect()
    }
}

/// Names the containers that would escape a quota on CPU or memory by leaving the amount out.
fn unspecified(limited: &str, pod: &Object) -> Option<String> {
    let Some(Measure::Compute {
        list,
        name: name @ ("cpu" | "memory"),
    }) = Measure::named(limited)
    else {
        return None;
    };

    let spec = pod.field_value("spec");
    let lacking =
        containers(PodSpec::new(&spec)).filter(|container| amount(container.resources(), list, name).is_none());
    let lacking = Vec::from_iter(lacking.filter_map(|container| container.json()[Container::NAME].as_str()));
    (!lacking.is_empty()).then(|| format!("{limited} for: {}", lacking.join(",")))
}

fn get(usage: &Usage, name: &str) -> i64 {
    usage.get(name).copied().unwrap_or(0)
}

fn measured(measure: Measure<'_>, object: &Object, spec: &Value, level: u64) -> i64 {
    let claim = PersistentVolumeClaimSpec::new(spec);
    let service = ServiceSpec::new(spec);

    match measure {
        Measure::Pods | Measure::Compute { .. } if !holds_quota(object, level) => 0,
        Measure::Claims { class } | Measure::Storage { class: Some(class) }
            if claim.storage_class_name() != Some(class) =>
        {
            0
        }
        Measure::LoadBalancers if service.type_() != ServiceSpec::TYPE_LOAD_BALANCER => 0,
        Measure::Objects(_) | Measure::Pods | Measure::Claims { .. } | Measure::LoadBalancers => ONE,
        Measure::Compute { list, name } => pod_amount(PodSpec::new(spec), list, name, level),
        Measure::Storage { .. } => claim
            .resources()
            .requests()
            .get("storage")
            .and_then(millis)
            .unwrap_or(0),
        Measure::NodePorts => service
            .ports()
            .iter()
            .map(|port| ONE * i64::from(port.node_port() > 0))
            .sum(),
    }
}

/// Returns the VolumeAttributesClasses that a claim requests in `spec`, has, and is changing to.
pub fn attributes_classes(spec: &Value, claim: &Object) -> Vec<Value> {
    let status = claim.field_value("status");
    let status = PersistentVolumeClaimStatus::new(&status);
    let names = [
        PersistentVolumeClaimSpec::new(spec).volume_attributes_class_name(),
        status.current_volume_attributes_class_name(),
        status.modify_volume_status()["targetVolumeAttributesClassName"].as_str(),
    ];
    names
        .into_iter()
        .flatten()
        .filter(|name| !name.is_empty())
        .map(Value::from)
        .collect()
}

fn meets(object: &Object, spec: &Value, requirement: ScopedResourceSelectorRequirement<'_>, level: u64) -> bool {
    let scope = requirement.scope_name();
    let classes = match scope {
        ResourceQuotaSpec::SCOPES_VOLUME_ATTRIBUTES_CLASS => attributes_classes(spec, object),
        _ => vec![spec[PodSpec::PRIORITY_CLASS_NAME].clone()],
    };

    let is_listed = |class: &Value| requirement.values().as_slice().contains(class);
    match requirement.operator() {
        "In" => classes.iter().any(is_listed),
        "NotIn" => classes.is_empty() || !classes.iter().all(is_listed),
        "DoesNotExist" => !is_in_scope(object, spec, scope, level),
        _ => is_in_scope(object, spec, scope, level),
    }
}

fn is_in_scope(object: &Object, spec: &Value, scope: &str, level: u64) -> bool {
    let pod = PodSpec::new(spec);
    match scope {
        ResourceQuotaSpec::SCOPES_TERMINATING => pod.has(PodSpec::ACTIVE_DEADLINE_SECONDS),
        ResourceQuotaSpec::SCOPES_NOT_TERMINATING => !pod.has(PodSpec::ACTIVE_DEADLINE_SECONDS),
        ResourceQuotaSpec::SCOPES_BEST_EFFORT => qos_class(pod, level) == QosClass::BestEffort,
        ResourceQuotaSpec::SCOPES_NOT_BEST_EFFORT => qos_class(pod, level) != QosClass::BestEffort,
        ResourceQuotaSpec::SCOPES_PRIORITY_CLASS => !pod.priority_class_name().is_empty(),
        ResourceQuotaSpec::SCOPES_VOLUME_ATTRIBUTES_CLASS => !attributes_classes(spec, object).is_empty(),
        ResourceQuotaSpec::SCOPES_CROSS_NAMESPACE_POD_AFFINITY => names_namespaces(pod.affinity()),
        _ => false,
    }
}

fn qos_class(pod: PodSpec<'_>, level: u64) -> QosClass {
    if has_own_amounts(pod, level) {
        return QosClass::of_json(pod.json());
    }
    QosClass::of(containers(pod), |one, list, name| {
        amount(one.resources(), list, name).map(i128::from)
    })
}

/// Returns whether a term of the pod affinity or anti-affinity, with or without a weight, names or selects namespaces.
fn names_namespaces(affinity: Affinity<'_>) -> bool {
    let lists = affinity
        .pod_affinity()
        .json()
        .entries()
        .chain(affinity.pod_anti_affinity().json().entries());
    let mut terms = lists
        .flat_map(|(_, terms)| terms.items())
        .map(|term| {
            term.get(WeightedPodAffinityTerm::POD_AFFINITY_TERM.name)
                .unwrap_or(term)
        })
        .map(PodAffinityTerm::new);
    terms.any(|term| !term.namespaces().json()[0].is_null() || term.namespace_selector().is_set())
}
