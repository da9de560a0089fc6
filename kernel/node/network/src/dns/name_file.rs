//! Decides when the file with the names is written: some time after each change, and at once if it would lead a name to
//! another pod after a power cut.
//!
//! Keeps the invariant D6 of `docs/internals/networking.md`.
use super::persist;
use parking_lot::Mutex;
use sampan_data_plane::{DataPlane, tables::Services};
use sampan_tasks::spawn_blocking;
use std::{collections::HashMap, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::Notify, time::sleep};

/// Changes within this time are written together. If the agent is killed before, the control plane sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// A write is followed by a pause that is this many times as long, up to a limit: the file of a large cluster has megabytes,
/// and there is always some change.
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(15);

pub struct NameFile {
    path: PathBuf,
    data_plane: DataPlane,
    changed: Notify,
    /// Locked during a write, before `outdated`. It says whether the last write has failed.
    writing: Mutex<bool>,
    outdated: Mutex<Outdated>,
}

/// The addresses for which the file may have a name that the rows no longer have.
#[derive(Default)]
struct Outdated {
    /// Number of writes that have begun.
    writes: u64,
    /// With the value of `writes` at their change.
    addresses: HashMap<IpAddr, u64>,
    /// It may be any address.
    is_unknown: bool,
}

impl NameFile {
    /// Gives the data plane the names of the file, unless it has some. Blocks.
    pub fn open(path: PathBuf, data_plane: &DataPlane) -> Self {
        let file = NameFile {
            path,
            data_plane: data_plane.clone(),
            changed: Notify::new(),
            writing: Mutex::default(),
            outdated: Mutex::default(),
        };
        if data_plane.is_empty::<Services>() {
            persist::restore(&file.path, data_plane);
        } else {
            // The previous agent may have ended before it stored its last changes.
            file.outdated.lock().is_unknown = true;
            file.changed();
        }
        file
    }

    /// Records that the rows differ from the file.
    pub fn changed(&self) {
        self.changed.notify_one();
    }

    /// Returns whether a write was asked for since the last call.
    #[cfg(test)]
    pub fn take_change(&self) -> bool {
        futures::FutureExt::now_or_never(self.changed.notified()).is_some()
    }

    /// Records that these addresses have lost a name in the rows.
    pub fn outdate(&self, addresses: Vec<IpAddr>) {
        let mut outdated = self.outdated.lock();
        let writes = outdated.writes;
        outdated
            .addresses
            .extend(addresses.into_iter().map(|address| (address, writes)));
    }

    /// Writes the file if it may have an outdated name for one of these addresses. If that fails, removes it. Blocks.
    pub fn store_if_outdated(&self, mut addresses: impl Iterator<Item = IpAddr>) {
        let outdated = self.outdated.lock();
        let is_outdated = addresses.any(|address| outdated.is_unknown || outdated.addresses.contains_key(&address));
        drop(outdated);
        if is_outdated {
            self.store(true);
        }
    }

    fn store(&self, is_urgent: bool) {
        let mut has_failed = self.writing.lock();
        let number = {
            let mut outdated = self.outdated.lock();
            outdated.writes += 1;
            outdated.writes
        };
        let written = persist::write(&self.path, &self.data_plane);
        let had_failed = std::mem::replace(&mut *has_failed, written.is_err());
        if let Err(error) = &written {
            if !had_failed {
                tracing::warn!(path = %self.path.display(), %error, "cannot store the DNS names; trying again");
            }
            self.changed();
            if is_urgent {
                self.remove();
            }
        }
        let mut outdated = self.outdated.lock();
        // The file may lack the changes that came during the write.
        outdated.addresses.retain(|_, writes| *writes >= number);
        outdated.is_unknown = written.is_err() && !is_urgent;
    }

    fn remove(&self) {
        if let Err(error) = sampan_atomic_file::remove(&self.path) {
            let path = self.path.display();
            tracing::error!(%path, %error, "cannot remove the outdated DNS names: delete them before the next start");
        }
    }

    /// Writes the file some time after each change, for as long as the future is polled.
    pub async fn keep(self: Arc<Self>) {
        loop {
            self.changed.notified().await;
            sleep(WRITE_DELAY).await;
            let file = self.clone();
            let began = tokio::time::Instant::now();
            let _ = spawn_blocking(move || file.store(false)).await;
            sleep(MAX_PAUSE.min(began.elapsed() * PAUSE_FACTOR)).await;
        }
    }
}
