//! Unmounts the volumes of a pod that has ended. It needs the driver, but not the control plane.
//!
//! Keeps the invariants X1 and X2 of `docs/csi.md`.
use crate::{
    Csi, CsiError,
    driver::Driver,
    mounts::at_path,
    protocol::csi::{Empty, RemoveRequest},
    publication::Publication,
    requests::text_of,
};
use futures::future::join_all;
use sampan_client::Backoff;
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::{task::spawn_blocking, time::sleep};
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
            let (mut backoff, mut last) = (Backoff::default(), String::new());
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
        let driver = self.driver(record.driver()).await?;
        let request = remove_request(record, &record.target);
        let call = driver.call("NodeUnpublishVolume", |mut node| async move {
            node.node_unpublish_volume(request).await
        });
        let result = self.watched(record, call).await;
        check_unmounted(&driver, &record.target, result).await?;
        let is_last = self.others(record).is_empty();
        if let Some(staging) = record.staging.as_deref().filter(|_| is_last) {
            let request = remove_request(record, staging);
            let call = driver.call("NodeUnstageVolume", |mut node| async move {
                node.node_unstage_volume(request).await
            });
            let result = self.watched(record, call).await;
            check_unmounted(&driver, staging, result).await?;
        }
        let (dir, stored) = (self.config.records_dir.clone(), record.clone());
        let removed = spawn_blocking(move || stored.remove(&dir, is_last)).await;
        removed.map_err(io::Error::from)??;
        self.in_use.lock().remove(&record.id());
        self.released.notify_one();
        Ok(())
    }
}

fn remove_request(record: &Publication, path: &Path) -> RemoveRequest {
    RemoveRequest {
        volume_id: record.handle().to_owned(),
        path: text_of(path),
    }
}

/// Compares a driver's answer with the kernel's mounts.
async fn check_unmounted(driver: &Driver, path: &Path, result: Result<Empty, CsiError>) -> Result<(), CsiError> {
    // A driver does not know a volume whose mount it has refused.
    if !matches!(
        result,
        Err(CsiError::Call {
            code: Code::NotFound,
            ..
        })
    ) {
        result?;
    }
    if at_path(path, sampan_mount_table::is_mount_point).await? {
        return Err(driver.fault(format!("has left {} mounted", path.display())));
    }
    Ok(())
}
