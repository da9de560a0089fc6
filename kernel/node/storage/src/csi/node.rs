//! The state that the parts of the crate share: the registered drivers, and the volumes in use.
//!
//! Keeps the invariant X4 of `docs/internals/storage.md`.
use crate::csi::{CsiError, driver::Driver, publication::Publication};
use parking_lot::Mutex;
use sampan_api::Key;
use sampan_client::{BatchWriter, ControlPlane, NodeEvent};
use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::{Notify, OwnedMutexGuard, watch},
    task::AbortHandle,
    time::timeout,
};

/// A volume waits this long for its driver, which registers anew after each start of the agent.
const REGISTRATION_WAIT: Duration = Duration::from_secs(2);

/// After this time without an answer, a pod gets an event.
const SLOW_CALL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct CsiConfig {
    pub node: String,
    /// The ID of the machine's current boot.
    pub boot: String,
    /// An absolute path.
    pub kubelet_dir: PathBuf,
    /// The directory for the records of volumes in use.
    pub records_dir: PathBuf,
    /// A pod keeps its volumes as long as this directory has `UID/volumes`.
    pub pods_dir: PathBuf,
}

/// The figures that a driver reports of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub capacity: u64,
    pub available: u64,
    pub used: u64,
    pub inodes_free: u64,
    pub inodes_used: u64,
}

pub(crate) struct InUse {
    pub record: Arc<Publication>,
    pub usage: Option<Usage>,
    /// Set while the volume needs no further stage: whether the driver's stage has left a mount.
    pub staged_as_mount: Option<bool>,
    /// Ends with the entry.
    pub upkeep: Option<AbortHandle>,
}

impl InUse {
    pub fn new(record: Arc<Publication>) -> Self {
        InUse {
            record,
            usage: None,
            staged_as_mount: None,
            upkeep: None,
        }
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.upkeep.iter().for_each(AbortHandle::abort);
    }
}

/// The CSI drivers of a node, and their volumes.
pub struct Csi {
    pub(crate) config: CsiConfig,
    pub(crate) plane: ControlPlane,
    pub(crate) writer: BatchWriter,
    /// In the order of their registration.
    pub(crate) drivers: watch::Sender<Vec<Arc<Driver>>>,
    /// By the ID of the record.
    pub(crate) in_use: Mutex<HashMap<String, InUse>>,
    /// By the unique name of a volume.
    locks: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
    /// Held while `volumesInUse` is computed and written.
    pub(crate) reporting: tokio::sync::Mutex<()>,
    pub(crate) released: Notify,
    /// True once the agent stops.
    pub(crate) stopped: watch::Sender<bool>,
}

impl Csi {
    /// Reads the records of an earlier agent.
    pub fn new(config: CsiConfig, plane: ControlPlane, writer: BatchWriter) -> Arc<Self> {
        let records = Publication::all(&config.records_dir).into_iter();
        let in_use = records.map(|mut record| {
            record.calls.move_to_boot(&config.boot);
            (record.id(), InUse::new(Arc::new(record)))
        });
        Arc::new(Csi {
            in_use: Mutex::new(in_use.collect()),
            config,
            plane,
            writer,
            drivers: watch::Sender::new(Vec::new()),
            locks: Mutex::default(),
            reporting: tokio::sync::Mutex::new(()),
            released: Notify::new(),
            stopped: watch::Sender::new(false),
        })
    }

    /// Returns the last figures of volumes, by the namespace and the name of their claims. It calls no driver.
    pub fn usage(&self) -> BTreeMap<(String, String), Usage> {
        let of = |one: &InUse| {
            Some((
                (one.record.pod.namespace.clone(), one.record.claim.clone()?),
                one.usage?,
            ))
        };
        self.in_use.lock().values().filter_map(of).collect()
    }

    /// See [`crate::csi::unmount_all`].
    ///
    /// # Errors
    /// If a mount stays.
    pub fn unmount_all(&self) -> std::io::Result<()> {
        crate::csi::publication::unmount_all(&self.config.records_dir)
    }

    pub(crate) fn records(&self) -> Vec<Arc<Publication>> {
        self.in_use.lock().values().map(|one| one.record.clone()).collect()
    }

    /// Returns the other uses of the same volume.
    pub(crate) fn others(&self, record: &Publication) -> Vec<Arc<Publication>> {
        let mut all = self.records();
        all.retain(|other| other.has_volume_of(record) && other.id() != record.id());
        all
    }

    /// Returns [`InUse::staged_as_mount`], which is the same in all uses of a volume.
    pub(crate) fn staged_as_mount(&self, record: &Publication) -> Option<bool> {
        self.in_use
            .lock()
            .values()
            .find(|one| one.record.has_volume_of(record))?
            .staged_as_mount
    }

    pub(crate) fn set_staged_as_mount(&self, record: &Publication, value: Option<bool>) {
        for one in self
            .in_use
            .lock()
            .values_mut()
            .filter(|one| one.record.has_volume_of(record))
        {
            one.staged_as_mount = value;
        }
    }

    pub(crate) fn volumes_dir(&self, record: &Publication) -> PathBuf {
        self.config.pods_dir.join(&record.pod.uid).join("volumes")
    }

    /// Returns whether the pod still has its volumes. In doubt it has.
    pub(crate) fn is_wanted(&self, record: &Publication) -> bool {
        self.volumes_dir(record).try_exists().unwrap_or(true)
    }

    pub(crate) fn registry_dir(&self) -> PathBuf {
        self.config.kubelet_dir.join("plugins_registry")
    }

    pub(crate) fn node_key(&self) -> Key {
        Key::new("nodes", "", &self.config.node)
    }

    pub(crate) async fn driver(&self, name: &str) -> Result<Arc<Driver>, CsiError> {
        let mut drivers = self.drivers.subscribe();
        let registered = async {
            loop {
                let found = drivers
                    .borrow_and_update()
                    .iter()
                    .rfind(|one| one.name == name)
                    .cloned();
                if found.is_some() || drivers.changed().await.is_err() {
                    return found;
                }
            }
        };
        let found = timeout(REGISTRATION_WAIT, registered).await.ok().flatten();
        found.ok_or_else(|| CsiError::NotRegistered {
            driver: name.to_owned(),
            dir: self.registry_dir(),
        })
    }

    /// Waits until no other operation on the volume is under way.
    pub(crate) async fn lock(&self, record: &Publication) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let known = locks.entry(record.unique_name()).or_default();
            let lock = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&lock);
            lock
        };
        lock.lock_owned().await
    }

    pub(crate) async fn until_stopped(&self) {
        let _ = self.stopped.subscribe().wait_for(|stopped| *stopped).await;
    }

    pub(crate) fn warn(&self, record: &Publication, reason: &'static str, message: impl std::fmt::Display) {
        let message = format!("volume \"{}\": {message}", record.name);
        self.writer
            .event(NodeEvent::warning(record.pod.reference(), reason, message));
    }

    /// Awaits a call of a driver, and tells the pod if it takes long.
    pub(crate) async fn watched<T>(&self, record: &Publication, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        if let Ok(result) = timeout(SLOW_CALL, &mut call).await {
            return result;
        }
        let driver = record.driver();
        let seconds = SLOW_CALL.as_secs();
        let message = format!("the CSI driver {driver} has not answered for {seconds} s");
        self.warn(record, "SlowVolumeDriver", message);
        call.await
    }
}
