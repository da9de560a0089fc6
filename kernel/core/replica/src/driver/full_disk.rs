//! Handles a full disk: writes that need space are refused or wait, and resume once space is free.
use super::{Driver, reserve::Space};
use crate::write_ahead_log::{RESERVE_BYTES, is_full};
use std::{
    io,
    path::Path,
    time::{Duration, Instant},
};

/// Interval at which the driver looks for room.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The most that is reserved to find out whether there is room.
const MAX_PROBE_BYTES: u64 = RESERVE_BYTES + (1 << 20);

/// Bytes for which the log has no room.
pub struct NoRoom {
    bytes: u64,
    checked: Instant,
    /// The reason and the remedy, for callers and the status.
    pub why: String,
}

impl Driver {
    fn missing(&mut self, space: Space) -> &mut Option<NoRoom> {
        match space {
            Space::Ordinary => &mut self.only_reserve,
            Space::Reserve => &mut self.no_room,
        }
    }

    /// Returns why writes are refused for lack of room, if so.
    pub(crate) fn why_full(&self) -> Option<&String> {
        let missing = self.no_room.as_ref().or(self.only_reserve.as_ref());
        missing.map(|missing| &missing.why)
    }

    /// Remembers that the log has no room for this many bytes. Returns the reason.
    pub(crate) fn note_full(&mut self, space: Space, bytes: u64, error: &io::Error) -> String {
        let dir = self.config.dir.display();
        let mut why = format!("the log in {dir} cannot grow ({error}): free space there");
        let bytes = match space {
            Space::Ordinary => {
                why += ". Deletions are still accepted";
                // The refused write is not repeated by itself, so its size does not matter.
                MAX_PROBE_BYTES
            }
            Space::Reserve => bytes,
        };
        let checked = Instant::now();
        let missing = self.missing(space).get_or_insert_with(|| {
            tracing::warn!("the disk is full: {why}");
            NoRoom { bytes, checked, why }
        });
        missing.bytes = bytes;
        missing.why.clone()
    }

    /// Remembers that the log has room for this many bytes.
    pub(crate) fn note_room(&mut self, bytes: u64) {
        let was_full = self.why_full().is_some();
        for space in [Space::Reserve, Space::Ordinary] {
            self.missing(space).take_if(|missing| missing.bytes <= bytes);
        }
        if was_full && self.why_full().is_none() {
            let dir = self.config.dir.display();
            tracing::info!("the disk has room again: the log in {dir} can grow");
        }
    }

    /// Checks whether a full disk has free space again. Called at each tick.
    pub(crate) fn poll_free_space(&mut self, now: Instant) {
        let Some(missing) = self.no_room.as_mut().or(self.only_reserve.as_mut()) else {
            return;
        };
        if now < missing.checked + CHECK_INTERVAL {
            return;
        }
        missing.checked = now;
        let bytes = missing.bytes;
        if !may_have_room(&self.config.dir, bytes) {
            return;
        }
        match self.reserve(bytes.min(MAX_PROBE_BYTES)) {
            Ok(()) => self.note_room(bytes),
            Err(error) if is_full(&error) => {}
            Err(error) => drop(self.stop_writing(format!("the log cannot be written: {error}"))),
        }
    }
}

/// Returns whether a file system may have this many free bytes. `statvfs` is cheaper than a trial write.
pub fn may_have_room(dir: &Path, bytes: u64) -> bool {
    // A file system without a limit reports no blocks at all.
    rustix::fs::statvfs(dir).map_or(true, |system| {
        system.f_blocks == 0 || system.f_bfree.saturating_mul(system.f_frsize) >= bytes
    })
}
