//! Asks the node to leave the logs of removed pods to the shipper, which may not have seen them yet.
//!
//! While the file `lease` is recent, the node moves such logs into the directory `removed`. Otherwise it deletes them, and
//! that directory too. The node's side is in `kernel/node/agent/src/logs/layout.rs`.
use crate::state::Counts;
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

const RENEW_INTERVAL: Duration = Duration::from_secs(10);

pub struct Handover {
    pub directory: PathBuf,
    lease: PathBuf,
    renewed: Option<Instant>,
}

impl Handover {
    /// `state` is the file of the positions.
    pub fn beside(state: &Path) -> Handover {
        Handover {
            directory: state.with_file_name("removed"),
            lease: state.with_file_name("lease"),
            renewed: None,
        }
    }

    /// Renews the lease if that is due. Counts a gap if the node has deleted logs since it expired.
    pub fn renew(&mut self, counts: &mut Counts) -> io::Result<()> {
        if self.renewed.is_some_and(|time| time.elapsed() < RENEW_INTERVAL) {
            return Ok(());
        }
        self.renewed = Some(Instant::now());
        if !self.directory.exists() {
            fs::create_dir(&self.directory)?;
            if self.lease.exists() {
                counts.gaps += 1;
                eprintln!("pods were removed while no shipper ran, and may have had lines that are not sent");
            }
        }
        // Truncating sets the file's time, also on a full disk.
        fs::write(&self.lease, "")
    }
}
