//! Works on a mounted volume, in a task of its own: expands it, measures it, and publishes it again if its driver asks for that.
use crate::csi::{
    Csi, CsiError, Usage,
    mounts::{self, at_path},
    protocol::csi::{Ability, StatsRequest, StatsResponse, Unit},
    publication::Publication,
    requests::text_of,
};
use sampan_tasks::supervision::spawn_loop;
use std::{sync::Arc, time::Duration};

/// Interval of measurements, and of repeated publications.
const INTERVAL: Duration = Duration::from_secs(60);

impl Csi {
    /// Starts the task of a volume in use, in place of an earlier one.
    pub(crate) fn start_upkeep(self: &Arc<Self>, record: &Arc<Publication>) {
        if let Some(in_use) = self.in_use.lock().get_mut(&record.id()) {
            let task = spawn_loop(self.clone().upkeep(record.clone()));
            if let Some(earlier) = in_use.upkeep.replace(task.abort_handle()) {
                earlier.abort();
            }
        }
    }

    async fn upkeep(self: Arc<Self>, record: Arc<Publication>) {
        let periodic = async {
            loop {
                self.measure(&record).await;
                tokio::time::sleep(INTERVAL).await;
                if let Err(error) = self.republish(&record).await {
                    self.warn(&record, "FailedMount", error);
                }
            }
        };
        tokio::select! {
            _ = futures::future::join(self.follow_size(&record), periodic) => {}
            () = self.until_stopped() => {}
        }
    }

    /// After a reboot, or while a pod ends, there is a record but no mount.
    pub(crate) async fn is_live(&self, record: &Publication) -> bool {
        self.is_wanted(record) && at_path(&record.target, mounts::has_volume).await.unwrap_or(false)
    }

    async fn republish(&self, record: &Publication) -> Result<(), CsiError> {
        if !record.driver_spec().requires_republish() {
            return Ok(());
        }
        let _lock = self.lock(record).await;
        if !self.is_live(record).await {
            return Ok(());
        }
        let driver = self.driver(record.driver()).await?;
        let context = self.attachment(record).await?;
        self.mount(record, &driver, context).await
    }

    /// Ignores the volume's condition, as the kubelet does without its alpha gate `CSIVolumeHealth`: drivers report false faults.
    pub(crate) async fn measure(&self, record: &Publication) {
        let stats = self.stats(record).await;
        if let Some(in_use) = self.in_use.lock().get_mut(&record.id()) {
            in_use.usage = usage(&stats);
        }
    }

    /// Returns an empty response if the driver gives none.
    async fn stats(&self, record: &Publication) -> StatsResponse {
        let driver = self.driver(record.driver()).await.ok();
        let Some(driver) = driver.filter(|driver| driver.can(Ability::GetVolumeStats)) else {
            return StatsResponse::default();
        };
        if !self.is_live(record).await {
            return StatsResponse::default();
        }
        let request = StatsRequest {
            volume_id: record.handle().to_owned(),
            volume_path: text_of(&record.target),
            staging_target_path: record.staging_text(),
        };
        let call = driver.call("NodeGetVolumeStats", |mut node| async move {
            node.node_get_volume_stats(request).await
        });
        let stats = call
            .await
            .inspect_err(|error| tracing::debug!(%error, "cannot measure a volume"));
        stats.unwrap_or_default()
    }
}

fn usage(stats: &StatsResponse) -> Option<Usage> {
    let of = |unit: Unit| {
        let found = stats.usage.iter().find(|usage| usage.unit() == unit)?;
        Some([found.total, found.available, found.used].map(|number| u64::try_from(number).unwrap_or(0)))
    };
    let [capacity, available, used] = of(Unit::Bytes)?;
    let [_, inodes_free, inodes_used] = of(Unit::Inodes).unwrap_or_default();
    Some(Usage {
        capacity,
        available,
        used,
        inodes_free,
        inodes_used,
    })
}
