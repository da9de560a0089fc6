//! Reports in an annotation of the Node how large a new volume of each class may be, for the scheduler and the controller
//! `volume-binder`. Only classes that a claim has used count, so a cluster without claims loads no driver.
use super::{
    Storage, StorageError,
    drivers::{self, Driver},
    provision::limit_reached,
};
use sampan_api::{
    Key, Object, Operation, Write, rpc,
    storage::{self, ClassRoom},
};
use sampan_client::{WatchEvent, list_and_watch};
use serde_json::json;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::mpsc, time::sleep};

/// Free space and the configuration of drivers change without notice.
const PERIOD: Duration = Duration::from_secs(30);
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// Sizes are rounded down to this many bits, so that few changes of the free space cause a write.
const PRECISION: u32 = 7;
const MAX_MESSAGE_CHARS: usize = 256;

impl Storage {
    pub(super) async fn report_room(self: &Arc<Self>) {
        let (changes, mut receiver) = mpsc::channel(16);
        let selection = rpc::Selection::of(storage::CLASSES).with_labels(storage::USED_CLASS.to_owned());

        let report = async {
            let mut classes: HashMap<String, Object> = HashMap::new();
            loop {
                let had_none = classes.is_empty();
                let first = tokio::select! {
                    change = receiver.recv() => change,
                    () = self.room_changed.notified() => None,
                    () = sleep(PERIOD), if !had_none => None,
                };
                for change in first.into_iter().chain(std::iter::from_fn(|| receiver.try_recv().ok())) {
                    match change {
                        WatchEvent::Applied(class) => drop(classes.insert(class.metadata.uid.clone(), *class)),
                        WatchEvent::Deleted(class) => drop(classes.remove(&class.metadata.uid)),
                        WatchEvent::Synced(uids) => classes.retain(|uid, _| uids.contains(uid)),
                    }
                }

                if had_none && classes.is_empty() {
                    continue;
                }
                if let Err(error) = self.annotate(&classes).await {
                    tracing::debug!(%error, "cannot report the room for volumes");
                }
                sleep(MIN_INTERVAL).await;
            }
        };

        tokio::select! {
            () = list_and_watch(self.plane.clone(), selection, changes) => {}
            () = report => {}
        }
    }

    async fn annotate(self: &Arc<Self>, classes: &HashMap<String, Object>) -> Result<(), StorageError> {
        let mut report = BTreeMap::new();
        for class in classes.values() {
            let slot: String = class.field("provisioner")?;
            let driver = self.drivers.in_slot(&slot, drivers::of_class(class)).await?;
            let room = self.blocking(move |storage| Ok(storage.room(&driver))).await?;
            report.extend(room.map(|room| (class.metadata.name.clone(), room)));
        }
        let text = (!report.is_empty()).then(|| json!(report).to_string());
        let key = Key::new("nodes", "", &self.node);
        let node = self.plane.get(&key).await?;
        if node.is_some_and(|node| node.metadata.annotations.get(storage::ROOM) != text.as_ref()) {
            let patch = json!({"metadata": {"annotations": {storage::ROOM: text}}});
            self.plane.commit(Write::new(key, Operation::Merge(patch))).await?;
        }
        Ok(())
    }

    /// Returns `None` if there is no limit, or the driver fails.
    fn room(&self, driver: &Driver) -> Option<ClassRoom> {
        let why = match driver.capacity() {
            Ok(room) if self.store.is_at_limit(&driver.slot, room.volumes) => limit_reached(driver, room.volumes),
            Ok(room) => {
                let dropped = (u64::BITS - room.bytes?.leading_zeros()).saturating_sub(PRECISION);
                let bytes = room.bytes? >> dropped << dropped;
                return Some(ClassRoom { bytes, why: None });
            }
            Err(StorageError::Refused(why)) => why.chars().take(MAX_MESSAGE_CHARS).collect(),
            Err(_) => return None,
        };
        Some(ClassRoom {
            bytes: 0,
            why: Some(why),
        })
    }
}
