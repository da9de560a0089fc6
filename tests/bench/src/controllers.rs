//! Benchmark of the controllers of workloads: many objects are created at once, and each must get its pod or Job.
use crate::figure::Figure;
use anyhow::Result;
use cluster::ControlPlane;
use sampan_api::{Object, Operation, Selection, Write, kinds};
use serde_json::json;
use std::time::Instant;

const OBJECTS: usize = 1000;

/// The kinds, each with the resource that is awaited.
const CASES: [(&str, &str); 5] = [
    ("Deployment", "pods"),
    ("ReplicaSet", "pods"),
    ("StatefulSet", "pods"),
    ("DaemonSet", "pods"),
    ("CronJob", "jobs.batch"),
];

pub async fn run() -> Result<Vec<Figure>> {
    let (cache, mut figures) = (tempfile::tempdir()?, Vec::new());
    for (kind, awaited) in CASES {
        let plane = ControlPlane::start(cache.path()).await;
        plane.node("n", 1).await;
        let count = |plane: &ControlPlane| plane.server.replica().snapshot().count(&Selection::of(awaited));
        plane.commit(vec![create(kind, 0)?]).await;
        plane.until("the controller is loaded", |plane| count(plane) > 0).await;
        let writes = (1..=OBJECTS)
            .map(|number| create(kind, number))
            .collect::<Result<Vec<_>>>()?;
        let started = Instant::now();
        plane.commit(writes).await;
        plane.until("all are reconciled", |plane| count(plane) > OBJECTS).await;
        let rate = OBJECTS as f64 / started.elapsed().as_secs_f64();
        let mut figure = Figure::new("controllers", &format!("{OBJECTS} {kind}s"), rate, "objects/s");
        figure.lower_is_better = false;
        figures.push(figure);
        plane.server.shutdown().await;
    }
    Ok(figures)
}

fn create(kind: &str, number: usize) -> Result<Write> {
    let name = format!("w{number}");
    let labels = json!({"app": name});
    let mut template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let mut object = Object::new(kinds::of_name(kind)?, "default", &name);
    let spec = if kind == "CronJob" {
        // It has missed a time, so it is due at once.
        object.set_field("status", &json!({"lastScheduleTime": "2020-01-01T00:00:00Z"}));
        template["spec"]["restartPolicy"] = json!("Never");
        json!({"schedule": "@daily", "jobTemplate": {"spec": {"template": template}}})
    } else {
        json!({"selector": {"matchLabels": labels}, "template": template})
    };
    object.set_field("spec", &spec);
    sampan_api::schema::complete(&mut object);
    Ok(Write::new(object.key()?, Operation::Create(object)))
}
