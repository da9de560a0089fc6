//! CronJobs.
use crate::{Causes, Document, FieldValue, Strategy, job, workload};
use cron_schedule::{Schedule, TimeZone};
use sampan_api::kinds;
use sampan_printers::columns::{AGE, NAME, or_none, standard, wide};

pub(crate) const CRON_JOB: Strategy = Strategy {
    kinds: &["CronJob"],
    validate,
    validate_manifest,
    validate_client,
    columns: &[
        NAME,
        standard("SCHEDULE", |o, _| o["spec"]["schedule"].text().to_owned()),
        standard("TIMEZONE", |o, _| or_none(o["spec"]["timeZone"].text())),
        standard("SUSPEND", |o, _| {
            String::from(if o["spec"]["suspend"] == true { "True" } else { "False" })
        }),
        standard("ACTIVE", |o, _| o["status"]["active"].items().len().to_string()),
        standard("LAST SCHEDULE", |o, now| match o["status"]["lastScheduleTime"].text() {
            "" => or_none(""),
            time => now.since(time),
        }),
        AGE,
        wide("CONTAINERS", |o, _| workload::containers(&o["spec"]["jobTemplate"])),
        wide("IMAGES", |o, _| workload::images(&o["spec"]["jobTemplate"])),
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    workload::short_name(object, "the time of a Job", causes);
    let schedule = spec["schedule"].text().parse::<Schedule>();
    if let Err(error) = &schedule {
        causes.add("spec.schedule", error);
    }
    if let Some(zone) = spec["timeZone"].as_str().filter(|zone| TimeZone::named(zone).is_none()) {
        let hint = match kinds::nearest(&zone.chars().take(64).collect::<String>(), TimeZone::names()) {
            Some(near) => format!("did you mean \"{near}\"?"),
            None => "expected a name of the IANA database, such as Europe/Berlin".to_owned(),
        };
        causes.add("spec.timeZone", format!("unknown time zone \"{zone}\": {hint}"));
    }
    causes.template_labels("spec.jobTemplate", &spec["jobTemplate"]);
    // The name of a Job ends with its time in minutes, or for an interval in seconds.
    let digits = if matches!(schedule, Ok(Schedule::Interval(_))) {
        10
    } else {
        8
    };
    let (name, first) = (&object.metadata.name, causes.0.len());
    let of_job = (!name.is_empty()).then(|| format!("{name}-{}", "0".repeat(digits)));
    job::validation::spec(&of_job.unwrap_or_default(), &spec["jobTemplate"]["spec"], causes);
    for cause in causes.0[first..]
        .iter_mut()
        .filter(|cause| cause.field.starts_with("spec"))
    {
        cause.field.insert_str(0, "spec.jobTemplate.");
    }
}

fn validate_manifest(object: &Document, causes: &mut Causes) {
    let template = &object["spec"]["jobTemplate"]["spec"]["template"];
    workload::validate_template("spec.jobTemplate.spec.template", template, causes);
}

fn validate_client(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    if let Some(zone) = object["spec"]["timeZone"].as_str()
        && let Some(known) = TimeZone::names().find(|known| known.eq_ignore_ascii_case(zone))
    {
        causes.add_if(known != zone, "spec.timeZone", format_args!("is spelt \"{known}\""));
    }
    let field = "spec.jobTemplate.spec.selector";
    causes.add_if(!object.at(field).is_null(), field, "is generated: leave it out");
}

#[cfg(test)]
mod tests {
    use crate::testing::assert_causes;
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
