//! Syncs a large file while it is written: one sync of the whole would delay those of other files, such as Raft's log.
use std::{
    fs::File,
    io::{self, Write},
    panic,
    thread::{Builder, JoinHandle},
};

const BYTES_PER_SYNC: usize = 8 << 20;

/// A writer whose syncs run on another thread, one at a time, while the next part is written.
///
/// Call `flush` before the file's last sync: Linux reports a failed write to only one sync.
pub struct Syncing<'a> {
    file: &'a File,
    unsynced: usize,
    sync: Option<JoinHandle<io::Result<()>>>,
}

impl<'a> Syncing<'a> {
    pub fn new(file: &'a File) -> Self {
        Syncing {
            file,
            unsynced: 0,
            sync: None,
        }
    }
}

impl Write for Syncing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= BYTES_PER_SYNC {
            self.flush()?;
            let file = self.file.try_clone()?;
            self.sync = Some(Builder::new().name("sync".to_owned()).spawn(move || file.sync_data())?);
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(sync) = self.sync.take() else { return Ok(()) };
        sync.join().unwrap_or_else(|panic| panic::resume_unwind(panic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_sync_fails_a_later_write_or_the_flush() {
        // This device takes writes, and refuses syncs.
        let (file, part) = (File::create("/dev/null").unwrap(), vec![0; BYTES_PER_SYNC]);
        let with_sync = || {
            let mut writer = Syncing::new(&file);
            writer.write_all(&part).unwrap();
            writer.write_all(&part).unwrap();
            writer
        };
        assert!(with_sync().write_all(&part).is_err());
        assert!(with_sync().flush().is_err());
    }
}
