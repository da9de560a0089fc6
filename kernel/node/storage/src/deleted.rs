//! Keeps the data of deleted volumes until it expires or the node needs its space, and gives it back to a restored volume.
use super::{
    Storage, StorageError,
    drivers::Staging,
    store::{Record, Time},
};
use sampan_api::{ApiError, Key, Object, rpc, storage, views::PersistentVolumeSpec};
use sampan_node_plugins::storage::{Backing, Layout};
use serde_json::json;
use std::{
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The node looks at its disk again before a pod that writes this many bytes a second has used up the headroom.
const FASTEST_WRITER: f64 = 2e9;
const MIN_SPACE_INTERVAL: Duration = Duration::from_millis(50);
const MAX_SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// Interval in which the node looks at the deleted volumes on file servers. It mounts a share for each.
const REMOTE_INTERVAL: Duration = Duration::from_secs(300);

/// Interval in which the node repeats the erasures that have failed.
const REMAINS_INTERVAL: Duration = Duration::from_secs(600);

impl Storage {
    /// Measures and erases deleted volumes, forever. Those on the node's disk need no server.
    pub async fn expire_deleted(self: Arc<Self>) {
        tokio::join!(self.watch_space(), self.measure_deleted(), self.check_remote());
    }

    async fn watch_space(self: &Arc<Self>) {
        let deleted = &self.store.deleted;
        let mut changes = deleted.changes.subscribe();
        loop {
            if deleted.find(Record::is_local).is_none() {
                let _ = changes.changed().await;
                continue;
            }
            let headroom = self.blocking(|storage| Ok(storage.erase_due())).await.unwrap_or(0);
            let safe = Duration::from_secs_f64(headroom as f64 / FASTEST_WRITER);
            sleep(safe.clamp(MIN_SPACE_INTERVAL, MAX_SPACE_INTERVAL)).await;
        }
    }

    /// Erases the volumes on the node's disk that have expired, and those whose space is needed. Returns the headroom. Blocks.
    fn erase_due(&self) -> u64 {
        let expired = self.store.deleted.expired(&self.now());
        for record in expired.into_iter().filter(Record::is_local) {
            let volume = &record.volume;
            match self.store.erase(&record.uid) {
                Ok(()) => tracing::info!(volume, "erased a deleted volume that has expired"),
                Err(error) => tracing::warn!(volume, %error, "cannot erase a deleted volume"),
            }
        }
        self.store.erase_while(|| self.store.headroom().is_none());
        self.store.headroom().unwrap_or(0)
    }

    async fn measure_deleted(self: &Arc<Self>) {
        let mut changes = self.store.deleted.changes.subscribe();
        let mut ticks = interval(REMAINS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let is_unmeasured = |record: &Record| record.is_local() && record.disk_bytes.is_none();

        loop {
            let done = tokio::select! {
                _ = ticks.tick() => self.blocking(|storage| Ok(storage.store.erase_remains()?)).await,
                _ = changes.changed() => Ok(()),
            };
            if let Err(error) = done {
                tracing::warn!(%error, "cannot erase a deleted volume");
            }

            // The size is known even if the disk has no room to store it.
            if let Some(record) = self.store.deleted.find(is_unmeasured) {
                let measure = move |storage: &Storage| Ok(storage.store.measure_deleted(&record)?);
                let _ = self.blocking(measure).await;
                self.room_changed.notify_one();
            }
        }
    }

    /// A file server that does not answer holds up only this loop.
    async fn check_remote(self: &Arc<Self>) {
        let deleted = &self.store.deleted;
        let mut changes = deleted.changes.subscribe();
        let mut ticks = interval(REMOTE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            let checks_all = tokio::select! {
                _ = ticks.tick() => true,
                _ = changes.changed() => false,
            };
            let is_due = |record: &Record| !record.is_local() && (checks_all || record.disk_bytes.is_none());
            if deleted.find(is_due).is_none() {
                continue;
            }

            let expired = deleted.expired(&self.now());
            for record in deleted.all().into_iter().filter(is_due) {
                let volume = record.volume.clone();
                let has_expired = expired.iter().any(|one| one.uid == record.uid);
                if let Err(error) = self.visit_share(record, has_expired).await {
                    tracing::warn!(volume, %error, "cannot reach a deleted volume on its file server");
                }
            }
        }
    }

    /// Erases or checks a deleted volume on a file server.
    async fn visit_share(self: &Arc<Self>, record: Record, erases: bool) -> Result<(), StorageError> {
        let staging = self.staging_of(&record).await?;
        self.blocking(move |storage| {
            if erases {
                return Ok(storage.store.erase_remote(&record, &staging)?);
            }
            Ok(storage.store.check_remote(&record, &staging)?)
        })
        .await
    }

    /// Asks the driver of a deleted volume how to mount its share.
    async fn staging_of(self: &Arc<Self>, record: &Record) -> Result<Staging, StorageError> {
        let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": record.volume},
            "spec": record.remote_spec});
        let driver = self.drivers.of(&Object::from_value(&volume)?).await?;
        let layout = Layout {
            backing: Backing::Remote,
            bytes: driver.volume.bytes,
        };
        self.blocking(move |_| driver.stage(&layout, 0)).await
    }

    /// Returns the record for a volume that is being deleted; `None` if its data is erased at once.
    pub(super) async fn record_of(&self, volume: &Object) -> Result<Option<Record>, StorageError> {
        let spec = volume.field_value("spec");
        let class = match PersistentVolumeSpec::new(&spec).storage_class_name() {
            "" => None,
            name => self.plane.get(&Key::new(storage::CLASSES, "", name)).await?,
        };
        let time = storage::keep_time(volume, class.as_ref());
        Ok((!time.is_zero()).then(|| Record::new(volume, self.now(), time)))
    }

    /// Gives a volume the data that the node has kept of it. That is for a volume that restores a deleted one, and for one that
    /// an older snapshot of the cluster has brought back.
    pub(super) async fn take_back(self: &Arc<Self>, volume: &Object) -> Result<(), StorageError> {
        let uid = storage::data_uid(volume);
        let name = volume.metadata.name.clone();
        let is_its = |record: &Record| record.uid == uid && record.volume == name;

        match self.store.deleted.find(is_its) {
            Some(record) if record.is_local() => {
                self.blocking(move |storage| Ok(storage.store.lock(&name)?.take_back(&record.uid)?))
                    .await
            }
            Some(record) => {
                let staging = self.staging_of(&record).await?;
                self.blocking(move |storage| Ok(storage.store.take_back_remote(&record, &staging)?))
                    .await
            }
            None if uid != volume.metadata.uid && storage::is_archived(volume) => {
                self.blocking(move |storage| Ok(storage.store.lock(&name)?.take_back_archive()?))
                    .await
            }
            None => Ok(()),
        }
    }

    /// Returns the deleted volumes, the oldest first.
    pub fn deleted(&self) -> Vec<rpc::DeletedVolume> {
        let now = self.now();
        let signed = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
        let describe = |record: Record| rpc::DeletedVolume {
            node: self.node.clone(),
            deleted: signed(record.deleted.unix_seconds),
            expires: signed(now.unix_seconds.saturating_add(record.seconds_left(&now))),
            volume: record.volume,
            uid: record.uid,
            namespace: record.namespace,
            claim: record.claim,
            claim_uid: record.claim_uid,
            class: record.class,
            disk_bytes: record.disk_bytes,
        };
        self.store.deleted.all().into_iter().map(describe).collect()
    }

    /// Erases a deleted volume now, if the node keeps it.
    ///
    /// # Errors
    /// If its disk or its file server fails.
    pub async fn erase_deleted(self: &Arc<Self>, uid: &str) -> Result<(), ApiError> {
        let Some(record) = self.store.deleted.find(|record| record.uid == uid) else {
            return Ok(());
        };
        tracing::info!(volume = record.volume, "erasing a deleted volume on request");
        if !record.is_local() {
            return Ok(self.visit_share(record, true).await?);
        }
        let erase = move |storage: &Storage| Ok(storage.store.erase(&record.uid)?);
        Ok(self.blocking(erase).await?)
    }

    /// Erases the deleted volumes on the disk of a directory, the oldest first, for as long as that disk is short. Blocks.
    pub fn free_space(&self, dir: &Path, is_short: &dyn Fn() -> bool) {
        if self.store.shares_disk_with(dir) {
            self.store.erase_while(is_short);
        }
    }

    /// Returns whether the disk of a directory is about to get the space of a deleted volume.
    pub fn is_freeing_space(&self, dir: &Path) -> bool {
        self.store.is_freeing_space() && self.store.shares_disk_with(dir)
    }

    /// Returns the bytes that deleted volumes take of the disk of a directory.
    pub fn deleted_bytes(&self, dir: &Path) -> u64 {
        let bytes = self.store.deleted.disk_bytes.load(Relaxed);
        if self.store.shares_disk_with(dir) { bytes } else { 0 }
    }

    fn now(&self) -> Time {
        Time::now(&self.boot)
    }
}
