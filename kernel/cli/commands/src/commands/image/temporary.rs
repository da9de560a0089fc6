//! The directory for the temporary files of a build. They can be as large as the image, so Ctrl-C removes them, too.
use anyhow::{Context, Result};
use sampan_oci::archive::TEMPORARY_PREFIX;
use sampan_system::{Signal, process::Listener};
use std::{fs, path::Path};
use tempfile::TempDir;

/// What a shell reports for a program that SIGINT has ended.
const INTERRUPTED: i32 = 130;
/// Attempts to remove the directory while the build may still add files to it.
const ATTEMPTS: usize = 100;

/// Creates the directory. From now on, it gets all temporary files of the process.
///
/// # Errors
/// If `parent` is not writable.
pub fn directory(parent: &Path) -> Result<TempDir> {
    let mut interrupt = Listener::new(Signal::Interrupt).context("cannot wait for signals")?;
    let made = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempdir_in(parent);
    let directory = made.with_context(|| format!("cannot write in {}", parent.display()))?;
    // Fails for a second build in one process, whose files then go into the directory of the first.
    let _ = tempfile::env::override_temp_dir(directory.path());
    let path = directory.path().to_owned();
    // A build blocks the thread of its runtime for long, so another one waits for the signal.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || {
        if runtime.block_on(interrupt.recv()).is_some() {
            let _ = (0..ATTEMPTS).find(|_| fs::remove_dir_all(&path).is_ok());
            std::process::exit(INTERRUPTED);
        }
    });
    Ok(directory)
}
