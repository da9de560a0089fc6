//! `podFailurePolicy`: what the failure of a pod means for its Job.
use sampan_sdk::{
    controller::Object,
    views::{JobSpec, PodCondition, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyRule, PodStatus},
};

/// The consequence of a pod's failure for its Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It counts towards the backoff limits.
    Count,
    Ignore,
    /// The pod's index is not tried again.
    FailIndex,
    /// The Job fails, with this message.
    FailJob(String),
}

/// Returns what the first rule that matches a failed pod says; [`Failure::Count`] if none does.
pub fn of(job: &Object, pod: &Object) -> Failure {
    let rules = JobSpec::new(job.spec()).pod_failure_policy().rules();
    for (at, rule) in rules.iter().enumerate() {
        let Some(cause) = cause(rule, pod) else { continue };
        match rule.action() {
            "Count" => return Failure::Count,
            "Ignore" => return Failure::Ignore,
            "FailIndex" => return Failure::FailIndex,
            "FailJob" => return Failure::FailJob(format!("{cause} matching FailJob rule at index {at}")),
            // Rules with other actions are skipped, as the API demands.
            _ => {}
        }
    }
    Failure::Count
}

/// Returns why a rule matches a pod, in Kubernetes' words; `None` if it does not.
fn cause(rule: PodFailurePolicyRule<'_>, pod: &Object) -> Option<String> {
    let name = format!("{}/{}", pod.key.namespace, pod.name());
    if rule.on_exit_codes().is_set() {
        let (container, code) = exit_code(rule.on_exit_codes(), pod)?;
        return Some(format!(
            "Container {container} for pod {name} failed with exit code {code}"
        ));
    }

    let matches = |condition: &PodCondition<'_>| {
        let mut patterns = rule.on_pod_conditions().iter();
        patterns.any(|pattern| condition.type_() == pattern.type_() && condition.status() == pattern.status())
    };
    let kind = PodStatus::new(pod.status()).conditions().iter().find(matches)?.type_();
    Some(format!("Pod {name} has condition {kind}"))
}

/// Returns the first container that failed with a wanted exit code, and the code.
fn exit_code<'a>(wanted: PodFailurePolicyOnExitCodesRequirement<'_>, pod: &'a Object) -> Option<(&'a str, i64)> {
    let values = wanted.values().json().as_array()?;
    let status = PodStatus::new(pod.status());
    let containers = status
        .container_statuses()
        .iter()
        .chain(status.init_container_statuses());
    let codes = containers.map(|container| (container.name(), container.state().terminated().exit_code()));

    codes.filter(|(_, code)| *code != 0).find(|(name, code)| {
        let listed = values.iter().any(|value| *value == *code);
        let matches = match wanted.operator() {
            "In" => listed,
            "NotIn" => !listed,
            _ => false,
        };
        matches && wanted.container_name().is_none_or(|wanted| wanted == *name)
    })
}

#[cfg(test)]
mod tests {
    use super::{Failure, of};
    use sampan_sdk::{Value, serde_json::json, testing::object};

    fn handled(rules: Value, status: Value) -> Failure {
        let job = object("jobs.batch", "j", json!({"podFailurePolicy": {"rules": rules}}));
        let mut pod = object("pods", "p", json!({}));
        pod.json["status"] = status;
        of(&job, &pod)
    }

    fn exited(code: i64) -> Value {
        json!({"containerStatuses": [
            {"name": "log", "state": {"terminated": {"exitCode": 0}}},
            {"name": "main", "state": {"terminated": {"exitCode": code}}},
        ]})
    }

    #[test]
    fn the_first_rule_that_matches_decides() {
        let rules = json!([
            {"action": "Later", "onExitCodes": {"operator": "NotIn", "values": [0]}},
            {"action": "Ignore", "onExitCodes": {"containerName": "log", "operator": "In", "values": [42]}},
            {"action": "FailJob", "onExitCodes": {"containerName": "main", "operator": "In", "values": [42, 43]}},
            {"action": "FailIndex", "onExitCodes": {"operator": "NotIn", "values": [1]}},
        ]);
        let message = "Container main for pod default/p failed with exit code 42 matching FailJob rule at index 2";
        assert_eq!(handled(rules.clone(), exited(42)), Failure::FailJob(message.to_owned()));
        assert_eq!(handled(rules.clone(), exited(7)), Failure::FailIndex);
        assert_eq!(handled(rules.clone(), exited(1)), Failure::Count);
        assert_eq!(handled(rules, json!({"phase": "Failed"})), Failure::Count);
    }

    #[test]
    fn a_condition_is_true_unless_the_rule_says_otherwise() {
        let conditions = |status: &str| json!({"conditions": [{"type": "DisruptionTarget", "status": status}]});
        let rule = |pattern: Value| json!([{"action": "Ignore", "onPodConditions": [pattern]}]);
        let disrupted = || rule(json!({"type": "DisruptionTarget"}));
        assert_eq!(handled(disrupted(), conditions("True")), Failure::Ignore);
        assert_eq!(handled(disrupted(), conditions("False")), Failure::Count);
        let not = rule(json!({"type": "DisruptionTarget", "status": "False"}));
        assert_eq!(handled(not, conditions("False")), Failure::Ignore);
    }
}
