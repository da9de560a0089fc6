//! Benchmark of the controllers of workloads: many objects are created at once, and each must get its pod or Job.
mod idle;
mod kubernetes;

use crate::{
    baseline::kubernetes::Kubernetes,
    figure::{Figure, perhaps_beside},
};
use anyhow::{Context, Result};
use cluster::ControlPlane;
use sampan_api::{Key, Object, Operation, Selection, Write, kinds};
use serde_json::json;
use std::{path::Path, time::Instant};

const OBJECTS: usize = 1000;

/// The kinds, each with the resource that is awaited, and with its controllers in Kubernetes.
const CASES: [(&str, &str, &str); 7] = [
    ("Deployment", "pods", "deployment,replicaset"),
    ("ReplicaSet", "pods", "replicaset"),
    ("ReplicationController", "pods", "replicationcontroller"),
    ("StatefulSet", "pods", "statefulset"),
    ("DaemonSet", "pods", "daemonset"),
    ("Job", "pods", "job"),
    ("CronJob", "jobs.batch", "cronjob"),
];

/// Time from the creation of CronJobs until they are due, in seconds.
const DUE_SECONDS: u64 = 3;

pub async fn run() -> Result<Vec<Figure>> {
    let cache = tempfile::tempdir()?;
    // First, while the allocator has no freed memory to reuse.
    let mut figures = idle::measure(cache.path()).await?;
    figures.push(due_together(cache.path()).await?);
    for (kind, awaited, _) in CASES {
        let mut figure = Figure::new(
            "controllers",
            &format!("{OBJECTS} {kind}s"),
            rate(cache.path(), kind, awaited).await?,
            "objects/s",
        );
        figure.lower_is_better = false;
        figures.push(figure);
    }
    let peer = Kubernetes::start().await?;
    for (figure, (kind, awaited, controllers)) in figures.iter_mut().rev().zip(CASES.into_iter().rev()) {
        let rate = peer
            .as_ref()
            .map(|peer| peer.rate(kind, awaited, controllers))
            .transpose()?;
        figure.peer = perhaps_beside("kube-controller-manager", rate);
    }
    Ok(figures)
}

fn count(plane: &ControlPlane, resource: &str) -> usize {
    plane.server.replica().snapshot().count(&Selection::of(resource))
}

async fn rate(cache: &Path, kind: &str, awaited: &str) -> Result<f64> {
    let plane = ControlPlane::start(cache).await;
    plane.node("n", 1).await;
    let create = |number| {
        let mut object = workload(kind, "default", number, "@daily")?;
        if kind == "CronJob" {
            // It has missed a time, so it is due at once.
            object.set_field("status", &json!({"lastScheduleTime": "2020-01-01T00:00:00Z"}));
        }
        creation(object)
    };
    plane.commit(vec![create(0)?]).await;
    plane
        .until("the controller is loaded", |plane| count(plane, awaited) > 0)
        .await;
    let writes = (1..=OBJECTS).map(create).collect::<Result<Vec<_>>>()?;
    let started = Instant::now();
    plane.commit(writes).await;
    plane
        .until("all are reconciled", |plane| count(plane, awaited) > OBJECTS)
        .await;
    let rate = OBJECTS as f64 / started.elapsed().as_secs_f64();
    plane.server.shutdown().await;
    Ok(rate)
}

/// Measures how late the last of many CronJobs with one time gets its Job.
async fn due_together(cache: &Path) -> Result<Figure> {
    let (plane, schedule) = (ControlPlane::start(cache).await, format!("@every {DUE_SECONDS}s"));
    let writes = (0..OBJECTS).map(|number| creation(workload("CronJob", "default", number, &schedule)?));
    // The objects of one plan have one creation time, from which the schedule counts.
    plane.commit(writes.collect::<Result<_>>()?).await;
    plane
        .until("all have a Job", |plane| count(plane, "jobs.batch") >= OBJECTS)
        .await;
    let (replica, first) = (plane.server.replica(), Key::new("cronjobs.batch", "default", "w0"));
    let created = replica
        .snapshot()
        .get(&first)
        .and_then(|cron| cron.metadata.creation_timestamp);
    let due_ms = created.context("the CronJob is gone")?.as_millis() + DUE_SECONDS * 1000;
    let late = replica.now_millis().saturating_sub(due_ms) as f64 / 1000.0;
    plane.server.shutdown().await;
    Ok(Figure {
        target: Some(60.0),
        ..Figure::new(
            "controllers",
            &format!("{OBJECTS} CronJobs due together, delay of the last Job"),
            late,
            "s",
        )
    })
}

fn creation(mut object: Object) -> Result<Write> {
    sampan_kinds::schema::complete(&mut object);
    Ok(Write::new(object.key()?, Operation::Create(object)))
}

/// Returns an object with one replica. Only a CronJob has the schedule.
fn workload(kind: &str, namespace: &str, number: usize, schedule: &str) -> Result<Object> {
    let name = format!("w{number}");
    let labels = json!({"app": name});
    let mut template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    if kind.ends_with("Job") {
        template["spec"]["restartPolicy"] = json!("Never");
    }
    let spec = match kind {
        "CronJob" => {
            json!({"schedule": schedule, "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": {"template": template}}})
        }
        "Job" => json!({"template": template}),
        "ReplicationController" => json!({"selector": labels, "template": template}),
        _ => json!({"selector": {"matchLabels": labels}, "template": template}),
    };
    Ok(Object::new(kinds::of_name(kind)?, namespace, &name).with_field("spec", &spec))
}
