//! ResourceQuotas. A name that nothing would count is refused. The state enforces them within a commit.
use crate::{Causes, Document, FieldValue, Strategy, limit_range::amounts, pod::rules::millis};
use sampan_api::{
    quota::Measure,
    views::{ResourceQuota, ResourceQuotaSpec, ScopedResourceSelectorRequirement},
};
use sampan_printers::{
    columns::{AGE, NAME, standard},
    json::plain,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The scope that selects claims. The others select pods.
const OF_CLAIMS: &str = ResourceQuotaSpec::SCOPES_VOLUME_ATTRIBUTES_CLASS;

pub(crate) const RESOURCE_QUOTA: Strategy = Strategy {
    kinds: &["ResourceQuota"],
    validate,
    validate_client,
    check_immutable: |stored, next, causes| {
        let [had, has] = [stored, next].map(|quota| listed_scopes(quota.get(ResourceQuota::SPEC)));
        if had != has {
            causes.immutable("spec.scopes", "");
        }
    },
    columns: &[
        NAME,
        standard("REQUEST", |o, _| usage(o, false)),
        standard("LIMIT", |o, _| usage(o, true)),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn listed_scopes(spec: ResourceQuotaSpec<'_>) -> BTreeSet<&str> {
    spec.scopes().json().strings().collect()
}

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(ResourceQuota::SPEC);
    let mut scopes = listed_scopes(spec);
    for (number, requirement) in spec.scope_selector().match_expressions().iter().enumerate() {
        scopes.extend(requirement.json()[ScopedResourceSelectorRequirement::SCOPE_NAME].as_str());
        validate_requirement(
            &format!("spec.scopeSelector.matchExpressions[{number}]"),
            requirement,
            causes,
        );
    }

    for scope in [
        ResourceQuotaSpec::SCOPES_TERMINATING,
        ResourceQuotaSpec::SCOPES_BEST_EFFORT,
    ] {
        if scopes.contains(scope) && scopes.contains(format!("Not{scope}").as_str()) {
            causes.add("spec.scopes", format!("no pod is both {scope} and Not{scope}"));
        }
    }

    for name in amounts("spec.hard", spec.hard(), causes).into_keys() {
        let message = match Measure::named(name).map(Measure::resource) {
            None => "is not counted: expected a name such as pods, requests.cpu, limits.memory or count/jobs.batch",
            Some(resource) if resource != "pods" && scopes.iter().any(|scope| *scope != OF_CLAIMS) => {
                "is not about pods, which these scopes select: move it to a quota without scopes"
            }
            Some(resource) if resource != "persistentvolumeclaims" && scopes.contains(OF_CLAIMS) => {
                "is not about claims, which this scope selects: move it to a quota without scopes"
            }
            Some(_) => continue,
        };
        causes.add(format!("spec.hard.{name}"), message);
    }
}

fn validate_requirement(at: &str, requirement: ScopedResourceSelectorRequirement<'_>, causes: &mut Causes) {
    let operators: &[&str] = match requirement.scope_name() {
        ResourceQuotaSpec::SCOPES_PRIORITY_CLASS | OF_CLAIMS => &["In", "NotIn", "Exists", "DoesNotExist"],
        _ => &["Exists"],
    };
    let operator = &requirement.json()[ScopedResourceSelectorRequirement::OPERATOR];
    causes.required_one_of(format_args!("{at}.operator"), operator, operators);

    let has_values = !requirement.values().json()[0].is_null();
    if matches!(requirement.operator(), "In" | "NotIn") != has_values {
        causes.add(
            format!("{at}.values"),
            "required with In and NotIn, and only with these",
        );
    }
}

/// Formats the amounts whose names begin with `limits.`, or all others: `pods: 2/10`.
fn usage(quota: &Value, of_limits: bool) -> String {
    let status = ResourceQuota::new(quota).status();
    let amounts = status
        .hard()
        .iter()
        .filter(|(name, _)| name.starts_with("limits.") == of_limits);
    let amounts = amounts.map(|(name, hard)| format!("{name}: {}/{}", plain(&status.used().json()[name]), plain(hard)));
    Vec::from_iter(amounts).join(", ")
}

fn validate_client(_: Option<&Document>, quota: &Document, causes: &mut Causes) {
    let spec = quota.get(ResourceQuota::SPEC);
    let selected = spec.scope_selector().match_expressions().iter();
    let mut scopes = selected.map(|one| one.scope_name()).chain(spec.scopes());
    let is_best_effort = scopes.any(|scope| scope == ResourceQuotaSpec::SCOPES_BEST_EFFORT);

    for (name, amount) in spec.hard().iter() {
        let field = format_args!("spec.hard[{name}]");
        let is_count = !["cpu", "memory", "storage", "hugepages-"]
            .iter()
            .any(|part| name.contains(part));
        let is_fraction = millis(amount).is_some_and(|amount| amount % 1000 != 0);
        causes.add_if(is_count && is_fraction, field, "must be a whole number");
        causes.add_if(
            is_best_effort && !is_count,
            field,
            "is not for the scope BestEffort, whose pods request nothing",
        );
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::assert_causes;
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let valid = json!({"hard": {"cpu": 1, "requests.example.com/gpu": 2, "count/jobs.batch": "1k"}});
        let changes = [
            ("hard.podz", json!(1), "is not counted"),
            ("hard.pods", json!(-1), "is negative"),
            ("scopes", json!(["Terminating"]), "count/jobs.batch: is not about pods"),
        ];
        assert_causes("ResourceQuota", &valid, &changes);
    }
}
