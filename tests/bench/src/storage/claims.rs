//! The time that claims and snapshots take.
use super::{TIMEOUT, claim, delete, pod_with_claim, programs, until, until_phase, watch};
use crate::figure::{Figure, percentile};
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use sampan_api::storage::{CLAIMS, SNAPSHOTS};
use sampan_session::{Session, WriteOptions};
use serde_json::json;
use std::{
    collections::HashSet,
    path::Path,
    time::{Duration, Instant},
};

const CLAIMS_IN_TURN: usize = 100;
const CLAIMS_AT_ONCE: usize = 300;
const TARGET_LOCAL_MS: f64 = 50.0;
const SNAPSHOT_MEBIBYTES: [u32; 3] = [16, 128, 512];

fn millis(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// Measures the time from a new claim to its binding, to its mount for a pod, and to the running pod.
pub async fn latencies(session: &Session, class: &str, pods_dir: &Path) -> Result<Vec<Figure>> {
    let (mut claims, mut pods) = (watch(session, CLAIMS), watch(session, "pods"));
    let (mut bound, mut mounted, mut running) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..CLAIMS_IN_TURN {
        let (name, started) = (format!("{class}-{number}"), Instant::now());
        session
            .apply(&claim(&name, class, "64Mi"), WriteOptions::default())
            .await?;
        let created = session.apply(&pod_with_claim(&name), WriteOptions::default()).await?;
        let created = created.object.context("the pod was not returned")?;
        let uid = created.value["metadata"]["uid"].as_str().unwrap_or_default();
        // The node writes this record when it has mounted the volume.
        let record = pods_dir.join(uid).join("volumes/data.claim");
        let mount = tokio::task::spawn_blocking(move || until_exists(&record).map(|()| millis(started)));
        until_phase(&mut claims, &name, &["Bound"]).await?;
        bound.push(millis(started));
        until_phase(&mut pods, &name, &["Running"]).await?;
        running.push(millis(started));
        mounted.push(mount.await??);
        delete(session, "pods", &name).await?;
    }
    let mut figures = Vec::new();
    for (end, mut samples) in [("bound", bound), ("mounted", mounted), ("a running pod", running)] {
        for (share, name) in [(0.5, "p50"), (0.99, "p99")] {
            let mut figure = Figure::new(
                "storage",
                &format!("{class}: new claim to {end}, {name}"),
                percentile(&mut samples, share),
                "ms",
            );
            figure.target = (class == "local" && end != "a running pod").then_some(TARGET_LOCAL_MS);
            figures.push(figure);
        }
    }
    Ok(figures)
}

fn until_exists(file: &Path) -> Result<()> {
    let started = Instant::now();
    while !file.exists() {
        ensure!(started.elapsed() < TIMEOUT, "{} does not appear", file.display());
        std::thread::sleep(Duration::from_micros(500));
    }
    Ok(())
}

pub async fn throughput(session: &Session) -> Result<Figure> {
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "now"}, "provisioner": "local"});
    session.apply(&class, WriteOptions::default()).await?;
    let claims: Vec<_> = (0..CLAIMS_AT_ONCE)
        .map(|number| claim(&format!("now-{number}"), "now", "1Mi"))
        .collect();
    let (mut watcher, mut bound, started) = (watch(session, CLAIMS), HashSet::new(), Instant::now());
    try_join_all(claims.iter().map(|claim| session.apply(claim, WriteOptions::default()))).await?;
    until(&mut watcher, "all claims", |claim| {
        if claim["spec"]["storageClassName"] == "now" && claim["status"]["phase"] == "Bound" {
            bound.insert(claim["metadata"]["name"].to_string());
        }
        bound.len() == CLAIMS_AT_ONCE
    })
    .await?;
    let rate = CLAIMS_AT_ONCE as f64 / started.elapsed().as_secs_f64();
    Ok(Figure {
        lower_is_better: false,
        ..Figure::new(
            "storage",
            &format!("local: {CLAIMS_AT_ONCE} claims at once, bound"),
            rate,
            "claims/s",
        )
    })
}

/// Measures snapshots of an image of 1 GiB with more and more data.
pub async fn snapshots(session: &Session) -> Result<Vec<Figure>> {
    session
        .apply(&claim("source", "image", "1Gi"), WriteOptions::default())
        .await?;
    let (mut watcher, mut figures) = (watch(session, SNAPSHOTS), Vec::new());
    for size in SNAPSHOT_MEBIBYTES {
        let name = format!("of-{size}");
        let fill = format!("dd if=/dev/zero of=data bs=1M count={size} conv=notrunc,fsync");
        let output = programs::in_pod(session, "source", &name, &fill).await?;
        ensure!(
            output.contains(&format!("{size}+0 records out")),
            "cannot fill the volume: {output}"
        );
        let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": {"name": name},
            "spec": {"source": {"persistentVolumeClaimName": "source"}}});
        let started = Instant::now();
        session.apply(&snapshot, WriteOptions::default()).await?;
        until(&mut watcher, &name, |found| {
            found["metadata"]["name"] == name && found["status"]["readyToUse"] == true
        })
        .await?;
        figures.push(Figure::new(
            "storage",
            &format!("image: snapshot with {size} MiB of files"),
            millis(started),
            "ms",
        ));
    }
    Ok(figures)
}
