//! CronJobs.
use crate::{Causes, Document, Strategy, job, workload};
use cron_schedule::{Schedule, TimeZone};
use sampan_api::{
    kinds,
    views::{CronJob, JobSpec, PodTemplateSpec},
};
use sampan_printers::columns::{AGE, NAME, or_none, standard, wide};
use serde_json::Value;

pub(crate) const CRON_JOB: Strategy = Strategy {
    kinds: &["CronJob"],
    validate,
    validate_manifest,
    validate_client,
    columns: &[
        NAME,
        standard("SCHEDULE", |o, _| CronJob::new(o).spec().schedule().to_owned()),
        standard("TIMEZONE", |o, _| {
            or_none(CronJob::new(o).spec().time_zone().unwrap_or_default())
        }),
        standard("SUSPEND", |o, _| {
            String::from(if CronJob::new(o).spec().suspend() {
                "True"
            } else {
                "False"
            })
        }),
        standard("ACTIVE", |o, _| CronJob::new(o).status().active().len().to_string()),
        standard("LAST SCHEDULE", |o, now| {
            match CronJob::new(o).status().last_schedule_time() {
                None | Some("") => or_none(""),
                Some(time) => now.since(time),
            }
        }),
        AGE,
        wide("CONTAINERS", |o, _| workload::containers(pod_template(o))),
        wide("IMAGES", |o, _| workload::images(pod_template(o))),
    ],
    ..workload::WORKLOAD
};

fn pod_template(object: &Value) -> PodTemplateSpec<'_> {
    CronJob::new(object).spec().job_template().spec().template()
}

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(CronJob::SPEC);
    workload::short_name(object, "the time of a Job", causes);

    let schedule = spec.schedule().parse::<Schedule>();
    if let Err(error) = &schedule {
        causes.add("spec.schedule", error);
    }
    if let Some(zone) = spec.time_zone().filter(|zone| TimeZone::named(zone).is_none()) {
        causes.add("spec.timeZone", unknown_zone(zone));
    }

    let template = spec.job_template();
    let is_interval = matches!(schedule, Ok(Schedule::Interval(_)));
    causes.template_labels("spec.jobTemplate", template.json());
    validate_job(&job_name(&object.metadata.name, is_interval), template.spec(), causes);
}

fn unknown_zone(zone: &str) -> String {
    let hint = match kinds::nearest(&zone.chars().take(64).collect::<String>(), TimeZone::names()) {
        Some(near) => format!("did you mean \"{near}\"?"),
        None => "expected a name of the IANA database, such as Europe/Berlin".to_owned(),
    };
    format!("unknown time zone \"{zone}\": {hint}")
}

/// Returns a name as long as those of a CronJob's Jobs, which end with their time in minutes, or for an interval in seconds.
fn job_name(name: &str, is_interval: bool) -> String {
    if name.is_empty() {
        return String::new();
    }

    let digits = if is_interval { 10 } else { 8 };
    format!("{name}-{}", "0".repeat(digits))
}

/// Checks the rules of Jobs, and names the wrong fields by their positions in the CronJob.
fn validate_job(name: &str, spec: JobSpec<'_>, causes: &mut Causes) {
    let first = causes.0.len();
    job::validation::spec(name, spec, causes);

    for cause in &mut causes.0[first..] {
        if cause.field.starts_with("spec") {
            cause.field.insert_str(0, "spec.jobTemplate.");
        }
    }
}

fn validate_manifest(object: &Document, causes: &mut Causes) {
    let template = object.get(CronJob::SPEC).job_template().spec().template();
    workload::validate_template("spec.jobTemplate.spec.template", template, causes);
}

fn validate_client(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    let spec = object.get(CronJob::SPEC);
    if let Some(zone) = spec.time_zone()
        && let Some(known) = TimeZone::names().find(|known| known.eq_ignore_ascii_case(zone))
    {
        causes.add_if(known != zone, "spec.timeZone", format_args!("is spelt \"{known}\""));
    }

    if spec.job_template().spec().selector().is_set() {
        causes.add("spec.jobTemplate.spec.selector", "is generated: leave it out");
    }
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
