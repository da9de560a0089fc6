//! The controller `role-aggregation`: gives each ClusterRole with an `aggregationRule` the rules of the roles that it selects.
mod role;

use role::Rule;
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    serde_json::json,
};
use std::collections::BTreeSet;

const ROLES: &str = "clusterroles.rbac.authorization.k8s.io";

#[derive(Default)]
pub struct RoleAggregation;

impl Controller for RoleAggregation {
    fn describe() -> Description {
        description(
            "role-aggregation",
            env!("CARGO_PKG_VERSION"),
            "Fills in the rules of aggregated ClusterRoles.",
        )
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(ROLES)]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[ROLES],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if let Some(role) = snapshot.get(key)
            && let Some(rules) = aggregated(&role, snapshot)
            && rules != role::rules(&role)
        {
            plan.patch(&role, json!({"rules": rules}));
        }
        Ok(plan)
    }
}

/// Returns the rules of an aggregated role: those of all plain roles that its selectors reach. Other aggregated roles pass on
/// their selectors and not their rules, so that roles which select each other keep no rule that is gone.
fn aggregated(role: &Object, snapshot: &dyn Snapshot) -> Option<Vec<Rule>> {
    let mut open = role::selectors(role)?;
    let mut seen = BTreeSet::from([role.name().to_owned()]);
    let mut rules = Vec::<Rule>::new();
    while let Some(selector) = open.pop() {
        let Some(requirements) = selector.requirements() else {
            continue;
        };
        let query = Query {
            requirements,
            ..Query::all(ROLES)
        };
        for part in snapshot.list(&query.only(&["aggregationRule", "rules"])) {
            if seen.insert(part.name().to_owned()) {
                match role::selectors(&part) {
                    Some(more) => open.extend(more),
                    None => rules.extend(role::rules(&part)),
                }
            }
        }
    }

    let mut known = BTreeSet::new();
    rules.retain(|rule| known.insert(rule.clone()));
    Some(rules)
}

sampan_sdk::export_controller!(RoleAggregation);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{Value, controller::FakeSnapshot};

    fn rules(resources: &[&str]) -> Value {
        let rule = |resource: &&str| json!({"apiGroups": [""], "resources": [resource], "verbs": ["get"]});
        resources.iter().map(rule).collect()
    }

    fn part(name: &str, to: &str, resources: &[&str]) -> Object {
        let json = json!({"metadata": {"labels": {"to": to}}, "rules": rules(resources)});
        Object::new(Key::new(ROLES, "", name), 1, json)
    }

    fn sum(name: &str, to: &str, selectors: Value) -> Object {
        let mut role = part(name, to, &["stale"]);
        role.json["aggregationRule"]["clusterRoleSelectors"] = selectors;
        role
    }

    fn to(name: &str) -> Value {
        json!({"matchLabels": {"to": name}})
    }

    /// Returns the rules of the role `sum` after its reconciliation, and checks that a second one writes nothing.
    fn settled(roles: Vec<Object>) -> Value {
        let (mut snapshot, key) = (FakeSnapshot::new(roles), Key::new(ROLES, "", "sum"));
        snapshot.apply(&RoleAggregation.reconcile(&key, &snapshot, 0).unwrap());
        assert_eq!(RoleAggregation.reconcile(&key, &snapshot, 0), Ok(Plan::default()));
        snapshot.get(&key).unwrap().json["rules"].take()
    }

    #[test]
    fn rules_appear_once_from_the_last_selector_to_the_first_and_then_by_role() {
        let mut twin = part("a", "x", &["pods", "nodes"]);
        twin.json["rules"][0]["resourceNames"] = json!([]);
        let roles = vec![
            sum("sum", "", json!([to("x"), to("y")])),
            twin,
            part("b", "y", &["pods"]),
            part("c", "y", &["events"]),
            part("d", "z", &["secrets"]),
        ];
        assert_eq!(settled(roles), rules(&["pods", "events", "nodes"]));
    }

    #[test]
    fn roles_that_select_each_other_keep_no_rule_that_is_gone() {
        let roles = vec![
            sum("sum", "other", json!([to("sum")])),
            sum("other", "sum", json!([to("other")])),
            part("a", "other", &["pods"]),
        ];
        assert_eq!(settled(roles), rules(&["pods"]));
    }

    #[test]
    fn an_empty_selector_selects_all_roles_and_an_invalid_one_none() {
        let expression = |key: &str, operator: &str| json!({"matchExpressions": [{"key": key, "operator": operator}]});
        for (selector, expected) in [
            (json!({}), rules(&["pods"])),
            (expression("to", "Exists"), rules(&["pods"])),
            (expression("to", "DoesNotExist"), rules(&[])),
            (expression("to", "Like"), rules(&[])),
            (expression(".rules", "Exists"), rules(&[])),
            (json!({"matchLabels": {".rules.verbs": "get"}}), rules(&[])),
        ] {
            let roles = vec![sum("sum", "", json!([selector])), part("a", "x", &["pods"])];
            assert_eq!(settled(roles), expected, "{selector}");
        }
    }
}
