//! Descriptions of workloads.
use super::{
    Related,
    page::{Page, or_unset},
    pod::controlled_by,
    template, volumes,
};
use sampan_api::{
    pod_model::well_known,
    views::{
        CronJob, DaemonSet, Deployment, DeploymentStrategy, Job, JobSpec, JobStatus, Pod, ReplicaSet,
        ReplicationController, RollingUpdateDaemonSet, RollingUpdateStatefulSetStrategy, StatefulSet,
    },
};
use sampan_manifests::doc::{Doc, plain};
use sampan_printers::{
    age,
    columns::{joined, or_none, selector},
};
use serde_json::Value;

pub fn deployment(doc: &Doc, related: &Related, page: &mut Page) {
    let deployment = Deployment::new(&doc.value);
    let spec = deployment.spec();
    let status = deployment.status();

    page.name(doc);
    page.created(doc);
    page.labels_and_annotations(doc);
    page.field(0, "Selector", selector(spec.selector().json()));

    let replicas = format!(
        "{} desired | {} updated | {} total | {} available | {} unavailable",
        spec.replicas(),
        status.updated_replicas(),
        status.replicas(),
        status.available_replicas(),
        status.unavailable_replicas()
    );
    page.field(0, "Replicas", replicas);

    let strategy = spec.strategy();
    page.field(0, "StrategyType", strategy.type_());
    page.field(0, "MinReadySeconds", spec.min_ready_seconds());
    if strategy.type_() == DeploymentStrategy::TYPE_ROLLING_UPDATE {
        let unavailable = strategy.rolling_update().max_unavailable();
        let surge = strategy.rolling_update().max_surge();
        let limits = format!("{unavailable} max unavailable, {surge} max surge");
        page.field(0, "RollingUpdateStrategy", limits);
    }

    template::describe(spec.template(), page);
    page.short_conditions(doc);
    replica_sets(doc, &related.sets, page);
}

fn revision(doc: &Doc) -> i64 {
    let revision = doc.metadata().annotations().get(well_known::REVISION);
    revision.and_then(|revision| revision.parse().ok()).unwrap_or(0)
}

fn replica_sets(doc: &Doc, sets: &[Doc], page: &mut Page) {
    let show = |doc: &Doc| {
        let set = ReplicaSet::new(&doc.value);
        let created = set.status().replicas();
        format!("{} ({created}/{} replicas created)", doc.name(), set.spec().replicas())
    };

    let (new, old): (Vec<_>, Vec<_>) = sets.iter().partition(|set| revision(set) == revision(doc));
    for (name, sets) in [("OldReplicaSets", old), ("NewReplicaSet", new)] {
        page.field(0, name, or_none(&Vec::from_iter(sets.into_iter().map(show)).join(", ")));
    }
}

/// Counts pods by phase: `2 Running / 1 Waiting / 0 Succeeded / 0 Failed`.
fn pods_status(pods: &[Doc]) -> String {
    let phases = pods.iter().map(|pod| Pod::new(&pod.value).status().phase());
    let count = |wanted: &str| phases.clone().filter(|phase| *phase == wanted).count();

    let running = count("Running");
    let succeeded = count("Succeeded");
    let failed = count("Failed");
    let waiting = pods.len() - running - succeeded - failed;
    format!("{running} Running / {waiting} Waiting / {succeeded} Succeeded / {failed} Failed")
}

/// Describes a ReplicaSet, or a ReplicationController, which differs only in its selector.
pub fn replica_set(doc: &Doc, related: &Related, page: &mut Page) {
    let set = ReplicaSet::new(&doc.value);
    let selector = match doc.kind.kind {
        "ReplicaSet" => selector(set.spec().selector().json()),
        _ => joined(ReplicationController::new(&doc.value).spec().selector().json()),
    };

    page.name(doc);
    page.field(0, "Selector", selector);
    page.labels_and_annotations(doc);
    controlled_by(doc, page);

    let replicas = format!(
        "{} current / {} desired",
        set.status().replicas(),
        set.spec().replicas()
    );
    page.field(0, "Replicas", replicas);
    page.field(0, "Pods Status", pods_status(&related.pods));

    template::describe(set.spec().template(), page);
    page.short_conditions(doc);
}

fn seconds(number: i64) -> String {
    format!("{number}s")
}

pub fn job(doc: &Doc, related: &Related, page: &mut Page) {
    let job = Job::new(&doc.value);
    let spec = job.spec();

    page.name(doc);
    page.field(0, "Selector", selector(spec.selector().json()));
    page.labels_and_annotations(doc);
    controlled_by(doc, page);

    page.field(0, "Parallelism", or_unset(spec.parallelism()));
    page.field(0, "Completions", or_unset(spec.completions()));
    page.field(0, "Completion Mode", spec.completion_mode());
    page.field(0, "Suspend", spec.suspend());
    page.field(0, "Backoff Limit", spec.backoff_limit().unwrap_or(6));
    page.field_if_some(0, "TTL Seconds After Finished", spec.ttl_seconds_after_finished());

    job_times(job.status(), page);
    page.field_if_some(
        0,
        "Active Deadline Seconds",
        spec.active_deadline_seconds().map(seconds),
    );

    page.field(0, "Pods Statuses", job_counts(job.status()));
    if spec.completion_mode() == JobSpec::COMPLETION_MODE_INDEXED {
        page.field(0, "Completed Indexes", or_none(job.status().completed_indexes()));
    }
    if !related.pods.is_empty() {
        page.list(0, "Pods", related.pods.iter().map(|pod| pod.name().to_owned()));
    }

    template::describe(spec.template(), page);
    page.short_conditions(doc);
}

fn job_times(status: JobStatus<'_>, page: &mut Page) {
    let start = status.start_time();
    let end = status.completion_time();
    let duration = start.zip(end).and_then(|(start, end)| age::between(start, end));

    page.field_if_some(0, "Start Time", start.map(age::long));
    page.field_if_some(0, "Completed At", end.map(age::long));
    page.field_if_some(0, "Duration", duration);
}

fn job_counts(status: JobStatus<'_>) -> String {
    let ready = status.ready().map(|ready| format!(" ({ready} Ready)"));
    format!(
        "{} Active{} / {} Succeeded / {} Failed",
        status.active(),
        ready.unwrap_or_default(),
        status.succeeded(),
        status.failed()
    )
}

/// Adds the strategy of a StatefulSet or a DaemonSet, with those of its limits that are set.
fn update_strategy(strategy: &str, rolling_update: &Value, page: &mut Page) {
    page.field(0, "Update Strategy", strategy);
    for (name, limit) in [
        (
            "Partition",
            &rolling_update[RollingUpdateStatefulSetStrategy::PARTITION],
        ),
        (
            "MaxUnavailable",
            &rolling_update[RollingUpdateDaemonSet::MAX_UNAVAILABLE],
        ),
        ("MaxSurge", &rolling_update[RollingUpdateDaemonSet::MAX_SURGE]),
    ] {
        page.field_if(1, name, &plain(limit));
    }
}

pub fn stateful_set(doc: &Doc, related: &Related, page: &mut Page) {
    let set = StatefulSet::new(&doc.value);
    let spec = set.spec();

    page.name(doc);
    page.created(doc);
    page.field(0, "Selector", selector(spec.selector().json()));
    page.labels_and_annotations(doc);

    let replicas = format!("{} desired | {} total", spec.replicas(), set.status().replicas());
    page.field(0, "Replicas", replicas);
    page.field_if(0, "Service Name", spec.service_name());
    page.field(0, "Pod Management Policy", spec.pod_management_policy());

    let strategy = spec.update_strategy();
    update_strategy(strategy.type_(), strategy.rolling_update().json(), page);

    let retention = spec.persistent_volume_claim_retention_policy();
    if retention.is_set() {
        page.head(0, "Persistent Volume Claim Retention Policy");
        page.field(1, "WhenDeleted", retention.when_deleted());
        page.field(1, "WhenScaled", retention.when_scaled());
    }

    page.field(0, "Pods Status", pods_status(&related.pods));
    template::describe(spec.template(), page);

    let claims = spec.volume_claim_templates();
    page.head_of(0, "Volume Claims", claims.as_slice());
    for claim in claims {
        page.field(1, "Name", claim.metadata().name());
        volumes::claim_template(1, claim.metadata(), claim.spec(), page);
    }
}

pub fn daemon_set(doc: &Doc, related: &Related, page: &mut Page) {
    let set = DaemonSet::new(&doc.value);
    let spec = set.spec();
    let status = set.status();

    page.name(doc);
    page.field(0, "Selector", selector(spec.selector().json()));
    page.field(
        0,
        "Node-Selector",
        joined(spec.template().spec().node_selector().json()),
    );
    page.labels_and_annotations(doc);

    for (name, count) in [
        ("Desired Number of Nodes Scheduled", status.desired_number_scheduled()),
        ("Current Number of Nodes Scheduled", status.current_number_scheduled()),
        (
            "Number of Nodes Scheduled with Up-to-date Pods",
            status.updated_number_scheduled(),
        ),
        (
            "Number of Nodes Scheduled with Available Pods",
            status.number_available(),
        ),
        ("Number of Nodes Misscheduled", status.number_misscheduled()),
    ] {
        page.line(0, format_args!("{name}: {count}"));
    }

    let strategy = spec.update_strategy();
    update_strategy(strategy.type_(), strategy.rolling_update().json(), page);

    page.field(0, "Pods Status", pods_status(&related.pods));
    template::describe(spec.template(), page);
}

pub fn cron_job(doc: &Doc, page: &mut Page) {
    let cron = CronJob::new(&doc.value);
    let spec = cron.spec();
    page.name(doc);
    page.labels_and_annotations(doc);

    page.field(0, "Schedule", spec.schedule());
    page.field(0, "Time Zone", or_unset(spec.time_zone()));
    page.field(0, "Concurrency Policy", spec.concurrency_policy());
    page.field(0, "Suspend", spec.suspend());
    page.field(0, "Successful Job History Limit", spec.successful_jobs_history_limit());
    page.field(0, "Failed Job History Limit", spec.failed_jobs_history_limit());
    let deadline = spec.starting_deadline_seconds().map(seconds);
    page.field(0, "Starting Deadline Seconds", or_unset(deadline));

    let job = spec.job_template().spec();
    page.field(0, "Parallelism", or_unset(job.parallelism()));
    page.field(0, "Completions", or_unset(job.completions()));
    let deadline = job.active_deadline_seconds().map(seconds);
    page.field(0, "Active Deadline Seconds", or_unset(deadline));
    page.field(0, "Selector", selector(job.selector().json()));
    template::describe(job.template(), page);

    let status = cron.status();
    for (name, time) in [
        ("Last Schedule Time", status.last_schedule_time()),
        ("Last Successful Time", status.last_successful_time()),
    ] {
        page.field(0, name, or_unset(time.map(age::long)));
    }
    page.list(
        0,
        "Active Jobs",
        status.active().iter().map(|job| job.name().to_owned()),
    );
}
