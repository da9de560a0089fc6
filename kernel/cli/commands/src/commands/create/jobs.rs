//! `create job` and `create cronjob`.
use super::WriteArgs;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    Key, kinds,
    views::{Container, CronJob, CronJobSpec, ObjectMeta},
};
use sampan_session::Session;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  sampan create job once --image=primes:1 -- primes 1000000\n  sampan create job now --from=cronjob/nightly"
)]
pub struct JobArgs {
    /// Name of the job
    pub name: String,
    /// Image to run
    #[arg(long, required_unless_present = "from")]
    image: Option<String>,
    /// The cron job whose template the job gets
    #[arg(long, value_name = "cronjob/NAME", conflicts_with_all = ["image", "command"])]
    pub from: Option<String>,
    /// Command to run in place of the image's
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create cronjob nightly --image=backup:1 --schedule='30 2 * * *'")]
pub struct CronJobArgs {
    /// Name of the cron job
    name: String,
    /// Image to run
    #[arg(long)]
    image: String,
    /// When to start a job, in the format of cron
    #[arg(long)]
    schedule: String,
    /// Time zone of the schedule, such as Europe/Berlin; without it, UTC
    #[arg(long)]
    time_zone: Option<String>,
    /// Restart policy of the pods
    #[arg(long, default_value = "OnFailure", value_parser = ["OnFailure", "Never"])]
    restart: String,
    /// Command to run in place of the image's
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

fn job_spec(name: &str, image: Option<&str>, command: &[String], restart: &str) -> Value {
    let mut container = json!({"name": name, "image": image});
    if !command.is_empty() {
        container[Container::COMMAND] = json!(command);
    }
    json!({"template": {"spec": {"containers": [container], "restartPolicy": restart}}})
}

pub fn job(args: &JobArgs) -> Value {
    let spec = job_spec(&args.name, args.image.as_deref(), &args.command, "Never");
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": args.name}, "spec": spec})
}

pub fn cron_job(args: &CronJobArgs) -> Value {
    let job = job_spec(&args.name, Some(args.image.as_str()), &args.command, &args.restart);
    let mut spec = json!({"schedule": args.schedule, "jobTemplate": {"spec": job}});
    if let Some(zone) = &args.time_zone {
        spec[CronJobSpec::TIME_ZONE] = json!(zone);
    }
    json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": args.name}, "spec": spec})
}

/// Returns a job from the template of a cron job, which owns it.
///
/// # Errors
/// If `from` names no existing cron job.
pub async fn from_cron_job(name: &str, from: &str, session: &Session) -> Result<Value> {
    let is_cron_job = |kind: &str| kinds::of_name(kind).is_ok_and(|kind| kind.kind == "CronJob");
    let Some((_, source)) = from.split_once('/').filter(|(kind, _)| is_cron_job(kind)) else {
        bail!("cannot create a job from {from}: expected --from=cronjob/NAME");
    };
    let cron = session
        .get(&Key::new("cronjobs.batch", &session.namespace, source))
        .await?;
    let template = CronJob::new(&cron.value).spec().job_template();

    let owner =
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": source, "uid": cron.uid(), "controller": true});
    let mut metadata = json!({"name": name, "ownerReferences": [owner]});
    for field in [ObjectMeta::LABELS, ObjectMeta::ANNOTATIONS] {
        let map = &template.metadata().json()[field];
        if map.is_object() {
            metadata[field] = map.clone();
        }
    }
    metadata[ObjectMeta::ANNOTATIONS]["cronjob.kubernetes.io/instantiate"] = json!("manual");

    Ok(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template.spec().json()}))
}
