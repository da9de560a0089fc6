//! The usage of one ResourceQuota.
use super::{
    LimitViolation,
    amounts::{amount, containers, entries, has_own_amounts, items, millis, pod_amount, text},
};
use crate::view::holds_quota;
use sampan_api::{Object, pod_model::qos::QosClass, quota::Measure};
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
        let used = entries(&status["used"]).map(|(name, used)| (name.clone(), millis(used).unwrap_or(0)));
        Quota {
            name: quota.metadata.name.clone(),
            spec: quota.field_value("spec"),
            used: used.collect(),
            level,
        }
    }

    pub fn status(&self) -> Value {
        let used =
            entries(&self.spec["hard"]).map(|(name, hard)| (name.clone(), json!(text(get(&self.used, name), hard))));
        json!({"hard": self.spec["hard"], "used": Map::from_iter(used)})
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
            let lacking = Vec::from_iter(new.keys().filter_map(|name| unspecified(name, created)));
            if !lacking.is_empty() && !has_own_amounts(&created.field_value("spec"), self.level) {
                let message = format!("failed quota: {}: must specify {}", self.name, lacking.join("; "));
                return Err(LimitViolation(message));
            }
        }
        let mut exceeded = Vec::new();
        for (name, hard) in entries(&self.spec["hard"]) {
            let (more, used) = (get(&new, name) - get(&old, name), get(&self.used, name));
            let limit = millis(hard).unwrap_or(0);
            if more > 0 && more > limit - used {
                exceeded.push([more, used, limit].map(|amount| format!("{name}={}", text(amount, hard))));
            }
            self.used.insert(name.clone(), used.saturating_add(more).max(0));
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

    fn measures(&self) -> impl Iterator<Item = (&String, Measure<'_>)> {
        entries(&self.spec["hard"]).filter_map(|(name, _)| Some((name, Measure::named(name)?)))
    }

    /// Returns the amounts that an object adds; none if the quota does not cover it.
    fn usage(&self, resource: &str, object: &Object) -> Usage {
        let spec = object.field_value("spec");
        let mut requirements = items(&self.spec["scopeSelector"]["matchExpressions"]);
        let is_covered = items(&self.spec["scopes"]).all(|scope| is_in_scope(object, &spec, scope, self.level))
            && requirements.all(|requirement| meets(object, &spec, requirement, self.level));
        let measures = self
            .measures()
            .filter(|(_, measure)| is_covered && measure.resource() == resource);
        measures
            .map(|(name, measure)| (name.clone(), measured(measure, object, &spec, self.level)))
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
    let lacking = containers(&spec).filter(|container| amount(container, list, name).is_none());
    let lacking: Vec<&str> = lacking.filter_map(|container| container["name"].as_str()).collect();
    (!lacking.is_empty()).then(|| format!("{limited} for: {}", lacking.join(",")))
}

fn get(usage: &Usage, name: &str) -> i64 {
    usage.get(name).copied().unwrap_or(0)
}

fn measured(measure: Measure<'_>, object: &Object, spec: &Value, level: u64) -> i64 {
    match measure {
        Measure::Pods | Measure::Compute { .. } if !holds_quota(object, level) => 0,
        Measure::Claims { class } | Measure::Storage { class: Some(class) } if spec["storageClassName"] != class => 0,
        Measure::LoadBalancers if spec["type"] != "LoadBalancer" => 0,
        Measure::Objects(_) | Measure::Pods | Measure::Claims { .. } | Measure::LoadBalancers => ONE,
        Measure::Compute { list, name } => pod_amount(spec, list, name, level),
        Measure::Storage { .. } => amount(spec, "requests", "storage").unwrap_or(0),
        Measure::NodePorts => items(&spec["ports"])
            .map(|port| ONE * i64::from(port["nodePort"].as_i64() > Some(0)))
            .sum(),
    }
}

/// Returns the VolumeAttributesClasses that a claim requests in `spec`, has, and is changing to.
pub fn attributes_classes(spec: &Value, claim: &Object) -> Vec<Value> {
    let status = claim.field_value("status");
    let names = [
        &spec["volumeAttributesClassName"],
        &status["currentVolumeAttributesClassName"],
        &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
    ];
    let is_name = |name: &&Value| name.as_str().is_some_and(|name| !name.is_empty());
    names.into_iter().filter(is_name).cloned().collect()
}

fn meets(object: &Object, spec: &Value, requirement: &Value, level: u64) -> bool {
    let scope = &requirement["scopeName"];
    let classes = match scope.as_str() {
        Some("VolumeAttributesClass") => attributes_classes(spec, object),
        _ => vec![spec["priorityClassName"].clone()],
    };
    let is_listed = |class: &Value| items(&requirement["values"]).any(|listed| listed == class);
    match requirement["operator"].as_str() {
        Some("In") => classes.iter().any(is_listed),
        Some("NotIn") => classes.is_empty() || !classes.iter().all(is_listed),
        Some("DoesNotExist") => !is_in_scope(object, spec, scope, level),
        _ => is_in_scope(object, spec, scope, level),
    }
}

fn is_in_scope(object: &Object, spec: &Value, scope: &Value, level: u64) -> bool {
    let class = || {
        if has_own_amounts(spec, level) {
            return QosClass::of_json(spec);
        }
        QosClass::of(containers(spec), |one, list, name| {
            amount(one, list, name).map(i128::from)
        })
    };
    match scope.as_str().unwrap_or_default() {
        "Terminating" => !spec["activeDeadlineSeconds"].is_null(),
        "NotTerminating" => spec["activeDeadlineSeconds"].is_null(),
        "BestEffort" => class() == QosClass::BestEffort,
        "NotBestEffort" => class() != QosClass::BestEffort,
        "PriorityClass" => spec["priorityClassName"].as_str().is_some_and(|name| !name.is_empty()),
        "VolumeAttributesClass" => !attributes_classes(spec, object).is_empty(),
        "CrossNamespacePodAffinity" => {
            let lists = entries(&spec["affinity"]["podAffinity"]).chain(entries(&spec["affinity"]["podAntiAffinity"]));
            let mut terms = lists
                .flat_map(|(_, terms)| items(terms))
                .map(|term| term.get("podAffinityTerm").unwrap_or(term));
            terms.any(|term| !term["namespaces"][0].is_null() || !term["namespaceSelector"].is_null())
        }
        _ => false,
    }
}
