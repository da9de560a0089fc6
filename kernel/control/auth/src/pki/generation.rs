//! The generation of new certificates: the highest that a revocation has had, so that none covers them.
//!
//! A server has it in a file, too, since it issues certificates before it has the state, and root does so without the server.
use sampan_tls::{
    Lineage,
    files::{read_small, write_private},
};
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::sync::watch;

const FILE: &str = "generation";
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// A number that only grows. Clones share it.
#[derive(Clone, Default)]
pub struct Generation(watch::Sender<u64>);

impl Generation {
    /// Returns the generation in a server's directory. A damaged file counts as none: the state has the number, too.
    pub fn read(dir: &Path) -> u64 {
        let text = read_small(&dir.join(FILE), 64).ok().flatten();
        text.and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    /// # Errors
    /// I/O.
    pub fn write(dir: &Path, generation: u64) -> io::Result<()> {
        write_private(&dir.join(FILE), generation.to_string().as_bytes())
    }

    pub fn get(&self) -> u64 {
        *self.0.borrow()
    }

    pub fn raise(&self, to: u64) {
        self.0.send_modify(|known| *known = to.max(*known));
    }

    /// Returns the lineage for a certificate that renews none.
    pub fn new_lineage(&self) -> Lineage {
        Lineage {
            id: rand::random(),
            generation: self.get(),
        }
    }

    /// Keeps the file current for as long as the future is polled.
    pub(crate) async fn keep_stored(&self, dir: PathBuf) {
        let (mut changes, mut stored) = (self.0.subscribe(), Self::read(&dir));
        while let Ok(next) = changes.wait_for(move |now| *now > stored).await.map(|now| *now) {
            let dir = dir.clone();
            let written = tokio::task::spawn_blocking(move || Self::write(&dir, next)).await;
            match written.unwrap_or_else(|error| Err(error.into())) {
                Ok(()) => stored = next,
                Err(error) => {
                    tracing::warn!(%error, "cannot store the generation of certificates");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
