//! Benchmark of the built-in StorageClasses: the time from a new claim to a running pod, and durable writes in a volume
//! compared with the node's own file system.
use crate::{
    figure::{Figure, beside, percentile},
    start::{executable, load_image, until_runs},
};
use anyhow::{Context, Result, ensure};
use sampan_api::{DEFAULT_NAMESPACE, Key, rpc::Selection, storage::CLAIMS};
use sampan_cli::{
    session::{Session, WriteOptions},
    up::{Cluster, Settings},
};
use serde_json::json;
use std::{
    fs,
    os::unix::fs::FileExt,
    path::Path,
    time::{Duration, Instant},
};

const CLAIMS_PER_CLASS: usize = 30;
const WRITES: u64 = 1000;
const TIMEOUT: Duration = Duration::from_secs(30);
const TARGET_LOCAL_MS: f64 = 50.0;

pub async fn run() -> Result<Vec<Figure>> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "mounts need root: run this benchmark as root"
    );
    let home = tempfile::tempdir()?;
    fs::create_dir(home.path().join("rootfs"))?;
    executable(&home.path().join("rootfs/web"), sampan_builtin::WEB)?;
    let cluster = Cluster::start(Settings::new(home.path().join("data"))).await?;
    let figures = measure(&cluster, home.path()).await;
    cluster.stop(true).await;
    figures
}

async fn measure(cluster: &Cluster, home: &Path) -> Result<Vec<Figure>> {
    let session = Session::open(&cluster.access(), TIMEOUT)?;
    load_image(&session, home).await?;
    let mut figures = Vec::new();
    for (class, files) in [("local", "files"), ("image", "mount"), ("memory", "mount")] {
        let mut samples = starts(&session, class).await?;
        for (share, name) in [(0.5, "median"), (1.0, "slowest")] {
            let what = format!("{class}: new claim to running pod, {name} of {CLAIMS_PER_CLASS}");
            let mut figure = Figure::new("storage", &what, percentile(&mut samples, share), "ms");
            figure.target = (class == "local").then_some(TARGET_LOCAL_MS);
            figures.push(figure);
        }
        let claim = session
            .get(&Key::new(CLAIMS, DEFAULT_NAMESPACE, &format!("{class}-0")))
            .await?;
        let volume = home.join("data/node/volumes").join(claim.text("/spec/volumeName"));
        let what = format!("{class}: overwrite of 4 KiB with fdatasync, median");
        let mut figure = Figure::new("storage", &what, durable_write(&volume.join(files))?, "µs");
        figure.peer = beside("the node's file system", durable_write(home)?);
        figures.push(figure);
    }
    Ok(figures)
}

/// Returns the milliseconds from each claim to its running pod.
async fn starts(session: &Session, class: &str) -> Result<Vec<f64>> {
    let pods = Selection {
        resource: "pods".to_owned(),
        ..Selection::default()
    };
    let (mut watcher, mut samples) = (session.watch(pods, 0), Vec::new());
    for number in 0..CLAIMS_PER_CLASS {
        let name = format!("{class}-{number}");
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
            "spec": {"storageClassName": class, "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "256Mi"}}}});
        let container = json!({"name": "web", "image": "bench/web:1", "imagePullPolicy": "Never",
            "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
            "spec": {"terminationGracePeriodSeconds": 0, "containers": [container],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}});
        let started = Instant::now();
        session.apply(&claim, WriteOptions::default()).await?;
        session.apply(&pod, WriteOptions::default()).await?;
        let runs = tokio::time::timeout(TIMEOUT, until_runs(&mut watcher, &name)).await;
        runs.with_context(|| format!("pod {name} does not run"))??;
        samples.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(samples)
}

/// Returns the median in microseconds. The first pass allocates the blocks, and does not count.
fn durable_write(dir: &Path) -> Result<f64> {
    let file = tempfile::tempfile_in(dir)?;
    let write = |block: u64| {
        let started = Instant::now();
        file.write_all_at(&[1; 4096], block * 4096)?;
        file.sync_data()?;
        Ok(started.elapsed().as_secs_f64() * 1e6)
    };
    let pass = || (0..WRITES).map(write).collect::<Result<Vec<f64>>>();
    pass()?;
    Ok(percentile(&mut pass()?, 0.5))
}
