//! Rules of CronJobs: the schedule, its time zone, and the template of Jobs.
use super::{add, jobs, not_negative, one_of, template_labels, workloads::short_name};
use crate::{Cause, Object, kinds};
use cron_schedule::{Schedule, TimeZone};
use serde_json::Value;

pub(super) fn cron_job(object: &Object, spec: &Value, causes: &mut Vec<Cause>) {
    short_name(object, "the time of a Job", causes);
    let schedule = spec["schedule"].as_str().unwrap_or_default().parse::<Schedule>();
    if let Err(error) = &schedule {
        add("spec.schedule".to_owned(), error.to_string(), causes);
    }
    if let Some(zone) = spec["timeZone"].as_str().filter(|zone| TimeZone::named(zone).is_none()) {
        let hint = match kinds::nearest(&zone.chars().take(64).collect::<String>(), TimeZone::names()) {
            Some(near) => format!("did you mean \"{near}\"?"),
            None => "expected a name of the IANA database, such as Europe/Berlin".to_owned(),
        };
        add(
            "spec.timeZone".to_owned(),
            format!("unknown time zone \"{zone}\": {hint}"),
            causes,
        );
    }
    let policies = ["Allow", "Forbid", "Replace"];
    one_of("spec.concurrencyPolicy", &spec["concurrencyPolicy"], &policies, causes);
    for field in [
        "startingDeadlineSeconds",
        "successfulJobsHistoryLimit",
        "failedJobsHistoryLimit",
    ] {
        not_negative(&format!("spec.{field}"), &spec[field], causes);
    }
    template_labels("spec.jobTemplate", &spec["jobTemplate"], causes);
    // The name of a Job ends with its time in minutes, or for an interval in seconds.
    let digits = if matches!(schedule, Ok(Schedule::Interval(_))) {
        10
    } else {
        8
    };
    let (mut job, first) = (Object::default(), causes.len());
    if !object.metadata.name.is_empty() {
        job.metadata.name = format!("{}-{}", object.metadata.name, "0".repeat(digits));
    }
    jobs::job(&job, &spec["jobTemplate"]["spec"], causes);
    for cause in causes[first..]
        .iter_mut()
        .filter(|cause| cause.field.starts_with("spec"))
    {
        cause.field.insert_str(0, "spec.jobTemplate.");
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::workloads::tests::assert_causes;
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
        let valid = json!({"schedule": "@daily", "jobTemplate": {"spec": {"template": {"spec": pod}}}});
        let changes = [
            ("schedule", json!("0 0 31 4 *"), "spec.schedule: this date never comes"),
            ("timeZone", json!("Europe/Berln"), "did you mean \"Europe/Berlin\""),
            ("concurrencyPolicy", json!("forbid"), "did you mean \"Forbid\""),
            (
                "jobTemplate.spec.parallelism",
                json!(-1),
                "spec.jobTemplate.spec.parallelism: -1",
            ),
            (
                "jobTemplate.spec.template.metadata.labels.a",
                json!("?"),
                "spec.jobTemplate.spec.template.metadata.labels",
            ),
        ];
        assert_causes("CronJob", &valid, &changes);
    }
}
