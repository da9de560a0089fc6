//! The usage of one ResourceQuota.
use super::{
    LimitViolation,
    amounts::{amount, containers, entries, items, millis, pod_amount, text},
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
            new.keys().try_for_each(|name| self.check_specified(name, created))?;
        }
        for (name, hard) in entries(&self.spec["hard"]) {
            let (more, used, limit) = (
                get(&new, name) - get(&old, name),
                get(&self.used, name),
                millis(hard).unwrap_or(0),
            );
            if more > 0 && more > limit - used {
                let [more, used, limit] = [more, used, limit].map(|amount| format!("{name}={}", text(amount, hard)));
                return Err(LimitViolation(format!(
                    "exceeded quota: {}, requested: {more}, used: {used}, limited: {limit}",
                    self.name
                )));
            }
            self.used.insert(name.clone(), (used + more).max(0));
        }
        Ok(old != new)
    }

    /// Checks that no container escapes a quota on CPU or memory by leaving the amount out.
    fn check_specified(&self, limited: &str, pod: &Object) -> Result<(), LimitViolation> {
        let Some(Measure::Compute {
            list,
            name: name @ ("cpu" | "memory"),
        }) = Measure::named(limited)
        else {
            return Ok(());
        };
        let spec = pod.field_value("spec");
        let lacking = containers(&spec).filter(|container| amount(container, list, name).is_none());
        let lacking: Vec<&str> = lacking.filter_map(|container| container["name"].as_str()).collect();
        if lacking.is_empty() {
            return Ok(());
        }
        Err(LimitViolation(format!(
            "failed quota: {}: must specify {limited} for: {}",
            self.name,
            lacking.join(",")
        )))
    }

    fn measures(&self) -> impl Iterator<Item = (&String, Measure<'_>)> {
        entries(&self.spec["hard"]).filter_map(|(name, _)| Some((name, Measure::named(name)?)))
    }

    /// Returns the amounts that an object adds; none if the quota does not cover it.
    fn usage(&self, resource: &str, object: &Object) -> Usage {
        let spec = object.field_value("spec");
        let mut requirements = items(&self.spec["scopeSelector"]["matchExpressions"]);
        let is_covered = items(&self.spec["scopes"]).all(|scope| is_in_scope(&spec, scope))
            && requirements.all(|requirement| meets(&spec, requirement));
        let measures = self
            .measures()
            .filter(|(_, measure)| is_covered && measure.resource() == resource);
        measures
            .map(|(name, measure)| (name.clone(), measured(measure, object, &spec, self.level)))
            .collect()
    }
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
        Measure::Compute { list, name } => pod_amount(spec, list, name),
        Measure::Storage { .. } => amount(spec, "requests", "storage").unwrap_or(0),
        Measure::NodePorts => items(&spec["ports"])
            .map(|port| ONE * i64::from(port["nodePort"].as_i64() > Some(0)))
            .sum(),
    }
}

fn meets(pod: &Value, requirement: &Value) -> bool {
    let is_listed = items(&requirement["values"]).any(|class| *class == pod["priorityClassName"]);
    match requirement["operator"].as_str() {
        Some("In") => is_listed,
        Some("NotIn") => !is_listed,
        Some("DoesNotExist") => !is_in_scope(pod, &requirement["scopeName"]),
        _ => is_in_scope(pod, &requirement["scopeName"]),
    }
}

fn is_in_scope(pod: &Value, scope: &Value) -> bool {
    let class = || {
        QosClass::of(containers(pod), |one, list, name| {
            amount(one, list, name).map(i128::from)
        })
    };
    match scope.as_str().unwrap_or_default() {
        "Terminating" => !pod["activeDeadlineSeconds"].is_null(),
        "NotTerminating" => pod["activeDeadlineSeconds"].is_null(),
        "BestEffort" => class() == QosClass::BestEffort,
        "NotBestEffort" => class() != QosClass::BestEffort,
        "PriorityClass" => pod["priorityClassName"].as_str().is_some_and(|name| !name.is_empty()),
        "CrossNamespacePodAffinity" => {
            let lists = entries(&pod["affinity"]["podAffinity"]).chain(entries(&pod["affinity"]["podAntiAffinity"]));
            let mut terms = lists
                .flat_map(|(_, terms)| items(terms))
                .map(|term| term.get("podAffinityTerm").unwrap_or(term));
            terms.any(|term| !term["namespaces"][0].is_null() || !term["namespaceSelector"].is_null())
        }
        _ => false,
    }
}
