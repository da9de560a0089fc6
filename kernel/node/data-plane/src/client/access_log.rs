//! Opens the file of the access log for the worker, which can open none, and again after a rotation.
use super::DataPlane;
use crate::{Changes, tables::AccessLog};
use rustix::fs::{Mode, OFlags};
use std::{io, os::fd::OwnedFd, path::Path, sync::Arc, thread, time::Duration};

const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

impl DataPlane {
    /// Lets the ingress append its requests to the file at a path; None: it logs none. Call it once.
    ///
    /// # Errors
    /// If the file cannot be opened, or no thread can be started.
    pub fn start_access_log(&self, path: Option<&Path>) -> io::Result<()> {
        let Some(path) = path.map(Path::to_owned) else {
            let mut changes = Changes::default();
            changes.clear::<AccessLog>();
            self.commit(changes);
            return Ok(());
        };
        self.open_access_log(&path)?;
        let shared = Arc::downgrade(&self.0);
        let mut has_failed = false;
        let reopen = move || loop {
            thread::sleep(REOPEN_INTERVAL);
            let Some(data_plane) = shared.upgrade().map(DataPlane).filter(|one| !one.is_closed()) else {
                return;
            };
            let opened = data_plane.open_access_log(&path);
            if !has_failed && let Err(error) = &opened {
                tracing::warn!(%error, "cannot reopen the file of --ingress-access-log: the earlier one stays in use");
            }
            has_failed = opened.is_err();
        };
        thread::Builder::new().name("access-log".to_owned()).spawn(reopen)?;
        Ok(())
    }

    /// Opens or creates the file of an access log.
    ///
    /// # Errors
    /// If it is a link, or cannot be written.
    pub fn access_log_file(path: &Path) -> io::Result<OwnedFd> {
        // The owner of the directory must not lead root to another file, or block it with a FIFO.
        let careful = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let flags = OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | careful;
        Ok(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?)
    }

    /// The row changes only if the file has another inode.
    fn open_access_log(&self, path: &Path) -> io::Result<()> {
        let file = Self::access_log_file(path)?;
        let mut changes = Changes::default();
        changes.set_with::<AccessLog>(&(), &(), Arc::new(file));
        self.commit(changes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    #[test]
    fn a_renamed_file_is_replaced_and_a_link_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let [path, rotated, link] = ["log", "log.1", "link"].map(|name| dir.path().join(name));
        let data_plane = DataPlane::attach(dir.path(), None, Default::default());
        let in_use = || rustix::fs::fstat(data_plane.get::<AccessLog>(&()).unwrap().descriptor.unwrap()).unwrap();
        symlink(&path, &link).unwrap();
        assert!(data_plane.start_access_log(Some(&link)).is_err());
        data_plane.start_access_log(Some(&path)).unwrap();
        fs::rename(&path, rotated).unwrap();
        test_support::until!(
            rustix::fs::stat(&path).is_ok_and(|file| file.st_ino == in_use().st_ino),
            within Duration::from_secs(60), every 20 ms, "the renamed file stays in use"
        );
        assert_eq!(in_use().st_mode & 0o777, 0o600);
    }
}
