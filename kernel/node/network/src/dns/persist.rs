//! Stores the zone in a file, which is replaced atomically. So an agent that starts while no server is reachable
//! answers like the previous one.
//!
//! Keeps the invariant D5 of `docs/internals/networking.md`.
use super::{
    responder::Responder,
    zone::{Zone, ZoneSnapshot},
};
use crate::json_file;
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, task::spawn_blocking, time::sleep};

/// Version of the file format. Files of other versions are ignored.
const VERSION: u32 = 1;

/// Changes within this time are written together. If the agent is killed before, the control plane sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two writes: the file of a large cluster has megabytes, and there is always some change.
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
struct PersistedZone {
    version: u32,
    /// The cluster's domain. A file with another one is ignored.
    domain: String,
    fed: ZoneSnapshot,
}

/// Adds the names in the file to the zone. A missing or invalid file is ignored.
pub fn restore(path: &Path, domain: &str, zone: &mut Zone) {
    let persisted: PersistedZone = match json_file::read(path) {
        Ok(persisted) => persisted,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the stored DNS names: names of the cluster are unknown until a server is reachable");
            return;
        }
    };
    if persisted.version == VERSION && persisted.domain == domain {
        zone.feed(persisted.fed);
    }
}

/// Writes the file.
///
/// # Errors
/// If the disk refuses, or the data is too large. The previous file then remains.
pub fn write(path: &Path, domain: &str, fed: ZoneSnapshot) -> io::Result<()> {
    let persisted = PersistedZone {
        version: VERSION,
        domain: domain.to_owned(),
        fed,
    };
    json_file::write(path, &persisted)
}

/// Writes the file some time after each change, for as long as the future is polled.
pub fn keep(
    path: PathBuf,
    domain: String,
    responder: Arc<Responder>,
    changes: Arc<Notify>,
) -> impl Future<Output = ()> + Send {
    // Read now, since the zone may have changed by the first poll.
    let mut written = responder.zone.read().serial();
    async move {
        loop {
            changes.notified().await;
            sleep(WRITE_DELAY).await;
            let serial = responder.zone.read().serial();
            if serial == written {
                continue;
            }
            let (to, of, from) = (path.clone(), domain.clone(), responder.clone());
            let write = move || {
                let fed = from.zone.read().fed();
                write(&to, &of, fed)
            };
            match spawn_blocking(write).await {
                Ok(Ok(())) => written = serial,
                Ok(Err(error)) => {
                    tracing::warn!(path = %path.display(), %error, "cannot store the DNS names");
                }
                Err(_) => return,
            }
            sleep(MIN_WRITE_INTERVAL).await;
        }
    }
}
