//! The generation of new certificates: the highest that a revocation has had, so that none covers them.
//!
//! A server has it in a file, too, since it issues certificates before it has the state, and root does so without the server.
use sampan_tls::{
    Lineage,
    files::{keep_stored, read_small, write_private},
};
use std::{
    io,
    path::{Path, PathBuf},
};
use tokio::sync::watch;

const FILE: &str = "generation";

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
        let stored = Self::read(&dir).to_string();
        keep_stored(dir.join(FILE), stored, self.0.subscribe(), || self.get().to_string()).await;
    }
}
