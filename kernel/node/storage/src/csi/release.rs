//! Unmounts the volumes of a pod that has ended. It needs the driver, but not the control plane.
//!
//! Keeps the invariants X1 and X2 of `docs/internals/storage.md`, and X5 with `calls`.
use crate::csi::{
    Csi, CsiError, calls::Step, effects::Effect, mounts::at_path, protocol::csi::RemoveRequest,
    publication::Publication, requests::text_of,
};
use futures::future::join_all;
use sampan_client::Backoff;
use sampan_mount_table::is_mount_point;
use sampan_tasks::spawn_blocking;
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::time::sleep;
use tonic::Code;

/// A node that stops waits this long for a driver, whose own pod is being stopped.
const LAST_WAIT: Duration = Duration::from_secs(5);

impl Csi {
    /// Unmounts the volumes of a pod whose directory of volumes was removed. Returns when that is done, or the agent stops.
    pub async fn release(&self, uid: &str) {
        let mut records = self.records();
        records.retain(|record| record.pod.uid == uid);
        join_all(records.into_iter().map(|record| self.keep_releasing(record))).await;
    }

    pub(crate) async fn keep_releasing(&self, record: Arc<Publication>) {
        let attempts = async {
            let mut backoff = Backoff::default();
            let mut last = String::new();
            while let Err(error) = self.release_once(&record).await {
                let message = error.to_string();
                if message != last {
                    tracing::warn!(pod = record.pod.name, volume = record.name, %error, "cannot unmount a volume");
                    self.warn(&record, "FailedUnmount", &message);
                }
                if *self.stopped.borrow() {
                    return;
                }
                last = message;
                backoff.wait().await;
            }
        };
        let limit = async {
            self.until_stopped().await;
            sleep(LAST_WAIT).await;
        };
        tokio::select! {
            () = attempts => {}
            () = limit => {}
        }
    }

    async fn release_once(&self, record: &Arc<Publication>) -> Result<(), CsiError> {
        let _lock = self.lock(record).await;
        let is_known = self.in_use.lock().contains_key(&record.id());
        if !is_known || self.is_wanted(record) {
            return Ok(());
        }
        self.undo(record, Step::Publish, &record.target).await?;
        let other = self.others(record).pop();
        let is_last = other.is_none();
        if let Some(other) = other {
            // After a crash, only this record may know of the stage.
            self.set_effect(&other, Step::Stage, self.effect(record, Step::Stage))
                .await;
        } else if let Some(staging) = &record.staging {
            self.set_staged_as_mount(record, None);
            self.undo(record, Step::Stage, staging).await?;
        }
        let dir = self.config.records_dir.clone();
        let stored = record.clone();
        let removed = spawn_blocking(move || stored.remove(&dir, is_last)).await;
        removed.map_err(io::Error::from)??;
        self.in_use.lock().remove(&record.id());
        self.released.notify_one();
        Ok(())
    }

    /// Has the driver undo a step that may have had an effect, and compares its answer with the kernel's mounts.
    async fn undo(&self, record: &Publication, step: Step, path: &Path) -> Result<(), CsiError> {
        if at_path(path, is_mount_point).await? {
            // A mount proves its step and the stage before it, whatever the driver has answered.
            self.set_effect(record, step, Effect::Done).await;
            if record.staging.is_some() {
                self.set_effect(record, Step::Stage, Effect::Done).await;
            }
        }

        let effect = self.effect(record, step);
        if effect == Effect::Absent {
            return Ok(());
        }

        let driver = self.driver(record.driver()).await?;
        let request = RemoveRequest {
            volume_id: record.handle().to_owned(),
            path: text_of(path),
        };
        let name = match step {
            Step::Stage => "NodeUnstageVolume",
            Step::Publish => "NodeUnpublishVolume",
        };
        let call = driver.call(name, |mut node| async move {
            match step {
                Step::Stage => node.node_unstage_volume(request).await,
                Step::Publish => node.node_unpublish_volume(request).await,
            }
        });

        if let Err(error) = self.watched(record, call).await {
            let has_nothing = error.code() == Some(Code::NotFound) || (effect == Effect::Inherited && error.is_final());
            if !has_nothing {
                return Err(error);
            }
            tracing::info!(volume = record.name, %error, "a driver has nothing to unmount");
        }

        if at_path(path, is_mount_point).await? {
            return Err(driver.fault(format!("has left {} mounted", path.display())));
        }
        self.set_effect(record, step, Effect::Absent).await;
        Ok(())
    }
}
