//! Probes the volumes that pods use, and reports the problems that their drivers see as events of the claims and as
//! failures of the node.
use super::{Storage, StorageError};
use rustix::fs::{StatVfsMountFlags, statvfs};
use sampan_api::{Key, failures::Failure, storage, views::PersistentVolumeSpec};
use sampan_client::FailureSource;
use sampan_node_plugins::storage::{Layout, Probe};
use std::{
    collections::HashMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

const PERIOD: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);

/// A problem is reported again before its event expires.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// A probe's failure, whether it is read-only, its free space in percent, and the magnitude of the node's free space.
type Summary = (Option<String>, bool, u64, u32);

#[derive(Default)]
struct Health {
    /// A probe that hangs. No second thread is started beside it.
    pending: Option<oneshot::Receiver<Probe>>,
    /// The last probe that the driver has judged, and when.
    judged: Option<(Summary, Instant)>,
    /// The problem that the driver has found last.
    failure: Option<Failure>,
}

impl Storage {
    /// Sleeps while no pod has a volume of a driver.
    pub(super) async fn keep_probing(self: &Arc<Self>) {
        let mut known: HashMap<String, Health> = HashMap::new();
        loop {
            let used = self.blocking(|storage| Ok(storage.store.used()?)).await;
            let used = used.unwrap_or_default();
            let checks = used.into_iter().map(|(name, (layout, path))| {
                let mut health = known.remove(&name).unwrap_or_default();
                async move {
                    if let Err(error) = self.check(&name, layout, path, &mut health).await {
                        tracing::debug!(volume = name, %error, "cannot check a volume");
                    }
                    (name, health)
                }
            });
            let checks: Vec<_> = checks.collect();
            known = futures::future::join_all(checks).await.into_iter().collect();
            let failures = known.values().filter_map(|health| health.failure.clone());
            self.writer.failures.set(FailureSource::Volumes, failures.collect());
            if known.is_empty() {
                self.published.notified().await;
            }
            sleep(PERIOD).await;
        }
    }

    async fn check(
        self: &Arc<Self>,
        name: &str,
        layout: Layout,
        path: PathBuf,
        health: &mut Health,
    ) -> Result<(), StorageError> {
        let probe = health.probe(path).await?;
        let free = self.blocking(|storage| Ok(storage.store.free_bytes()?)).await?;
        let percent = probe.free_bytes / (probe.total_bytes / 100).max(1);
        let summary = (probe.failure.clone(), probe.read_only, percent, free.leading_zeros());
        let is_known = |(known, at): &(Summary, Instant)| {
            *known == summary && !(health.failure.is_some() && at.elapsed() > REPORT_INTERVAL)
        };
        if health.judged.as_ref().is_some_and(is_known) {
            return Ok(());
        }

        // Its last pod may have gone during the probe.
        if probe.failure.is_some()
            && !self
                .blocking(|storage| Ok(storage.store.used()?))
                .await?
                .contains_key(name)
        {
            return Ok(());
        }

        let Some(volume) = self.plane.get(&Key::new(storage::VOLUMES, "", name)).await? else {
            return Ok(());
        };
        let driver = self.drivers.of(&volume).await?;
        health.judged = Some((summary, Instant::now()));
        let problem = self.blocking(move |_| driver.health(&layout, probe)).await?;

        let spec = volume.field_value("spec");
        let claim = PersistentVolumeSpec::new(&spec).claim_ref();
        let failure = problem.clone().map(|problem| {
            Failure::new("VolumeConditionAbnormal", problem).about(
                "PersistentVolumeClaim",
                claim.namespace(),
                claim.name(),
            )
        });
        let was_abnormal = std::mem::replace(&mut health.failure, failure).is_some();

        let on_this_node = |what: &str| format!("on the node {}, {what}", self.node);
        match problem {
            Some(problem) => self.record_claim_event(&volume, true, "VolumeConditionAbnormal", on_this_node(&problem)),
            None if was_abnormal => {
                self.record_claim_event(
                    &volume,
                    false,
                    "VolumeConditionNormal",
                    on_this_node("the volume is healthy"),
                );
            }
            None => {}
        }
        Ok(())
    }
}

impl Health {
    /// A file server that is gone blocks `statvfs` without end, so that call has a thread which nothing waits for.
    async fn probe(&mut self, path: PathBuf) -> std::io::Result<Probe> {
        let (mut pending, limit) = match self.pending.take() {
            Some(pending) => (pending, Duration::ZERO),
            None => {
                let (sender, receiver) = oneshot::channel();
                std::thread::Builder::new().spawn(move || drop(sender.send(measure(path))))?;
                (receiver, TIMEOUT)
            }
        };
        if let Ok(probe) = timeout(limit, &mut pending).await {
            return probe.map_err(std::io::Error::other);
        }
        self.pending = Some(pending);
        Ok(failed(format!("no answer within {} s", TIMEOUT.as_secs())))
    }
}

fn measure(path: PathBuf) -> Probe {
    match statvfs(path) {
        Ok(figures) => Probe {
            failure: None,
            read_only: figures.f_flag.contains(StatVfsMountFlags::RDONLY),
            total_bytes: figures.f_blocks.saturating_mul(figures.f_frsize),
            free_bytes: figures.f_bavail.saturating_mul(figures.f_frsize),
        },
        Err(error) => failed(error.to_string()),
    }
}

fn failed(why: String) -> Probe {
    Probe {
        failure: Some(why),
        read_only: false,
        total_bytes: 0,
        free_bytes: 0,
    }
}
