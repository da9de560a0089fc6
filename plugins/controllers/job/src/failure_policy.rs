//! `podFailurePolicy`: what the failure of a pod means for its Job.
use sampan_sdk::{Value, controller::Object};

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
    let rules = job.spec()["podFailurePolicy"]["rules"].as_array();
    for (at, rule) in rules.into_iter().flatten().enumerate() {
        let Some(cause) = cause(rule, pod) else { continue };
        match rule["action"].as_str() {
            Some("Count") => return Failure::Count,
            Some("Ignore") => return Failure::Ignore,
            Some("FailIndex") => return Failure::FailIndex,
            Some("FailJob") => return Failure::FailJob(format!("{cause} matching FailJob rule at index {at}")),
            // Rules with other actions are skipped, as the API demands.
            _ => {}
        }
    }
    Failure::Count
}

/// Returns why a rule matches a pod, in Kubernetes' words; `None` if it does not.
fn cause(rule: &Value, pod: &Object) -> Option<String> {
    let name = format!("{}/{}", pod.key.namespace, pod.name());
    if rule["onExitCodes"].is_object() {
        let (container, code) = exit_code(&rule["onExitCodes"], pod)?;
        return Some(format!(
            "Container {container} for pod {name} failed with exit code {code}"
        ));
    }
    let patterns = rule["onPodConditions"].as_array()?;
    let matches = |condition: &&Value| {
        patterns.iter().any(|pattern| {
            let status = pattern["status"].as_str().unwrap_or("True");
            condition["type"] == pattern["type"] && condition["status"] == status
        })
    };
    let condition = pod.status()["conditions"].as_array()?.iter().find(matches)?;
    let kind = condition["type"].as_str()?;
    Some(format!("Pod {name} has condition {kind}"))
}

/// Returns the first container that failed with a wanted exit code, and the code.
fn exit_code<'a>(wanted: &Value, pod: &'a Object) -> Option<(&'a str, i64)> {
    let values = wanted["values"].as_array()?;
    let status = pod.status();
    let lists = [&status["containerStatuses"], &status["initContainerStatuses"]];
    let containers = lists.into_iter().filter_map(Value::as_array).flatten();
    let mut ended = containers.filter_map(|container| {
        let code = container["state"]["terminated"]["exitCode"].as_i64()?;
        Some((container["name"].as_str()?, code))
    });
    ended.find(|(name, code)| {
        let listed = values.iter().any(|value| value.as_i64() == Some(*code));
        let matches = match wanted["operator"].as_str() {
            Some("In") => listed,
            Some("NotIn") => !listed,
            _ => false,
        };
        *code != 0 && matches && wanted["containerName"].as_str().is_none_or(|wanted| wanted == *name)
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
