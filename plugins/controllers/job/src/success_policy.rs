//! `successPolicy`: when the successes of some indexes suffice for an indexed Job.
use crate::indexes::Indexes;
use sampan_sdk::{
    controller::Object,
    views::{JobSpec, SuccessPolicyRule},
};

/// Returns the message of the first rule that is met.
pub fn met(job: &Object, succeeded: &Indexes, completions: i64) -> Option<String> {
    let rules = JobSpec::new(job.spec()).success_policy().rules();
    let is_met = |rule: SuccessPolicyRule<'_>| {
        let count = rule.succeeded_count();
        let Some(text) = rule.succeeded_indexes() else {
            return count.is_some_and(|count| succeeded.total() >= count);
        };
        let wanted = Indexes::parse(text, completions);
        let reached = wanted.shared(succeeded);
        wanted.total() > 0 && reached >= count.unwrap_or(i64::MAX).min(wanted.total())
    };
    let at = rules.iter().position(is_met).filter(|_| succeeded.total() > 0)?;
    Some(format!("Matched rules at index {at}"))
}

#[cfg(test)]
mod tests {
    use super::met;
    use crate::indexes::Indexes;
    use sampan_sdk::{Value, serde_json::json, testing::object};

    #[test]
    fn rules_name_indexes_or_their_number_or_both() {
        let first = |succeeded: &str, rules: Value| {
            let job = object("jobs.batch", "j", json!({"successPolicy": {"rules": rules}}));
            met(&job, &Indexes::parse(succeeded, 9), 9)
        };
        let at = |index: usize| Some(format!("Matched rules at index {index}"));
        let both = json!([{"succeededIndexes": "1-4", "succeededCount": 3}]);
        assert_eq!(first("1,3,5", both.clone()), None);
        assert_eq!(first("1,3,4", both), at(0));
        assert_eq!(
            first("5", json!([{"succeededIndexes": "0"}, {"succeededCount": 1}])),
            at(1)
        );
        assert_eq!(first("1,2", json!([{"succeededIndexes": "1-3"}])), None);
        assert_eq!(first("", json!([{"succeededCount": 0}])), None);
        assert_eq!(first("1", json!([{"succeededIndexes": ""}])), None);
    }
}
