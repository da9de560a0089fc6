//! Limits: the project quota of a directory, and the number of a driver's volumes.
use super::{DRIVER, Entry, FILES, PROJECT, Store, found};
use crate::ioctl;
use parking_lot::Mutex;
use sampan_atomic_file::private_dir;
use std::{
    fs::{self, File},
    io,
};

/// The lowest project id of volumes. Operators and other programs use much lower ids.
const FIRST_PROJECT: u32 = 1 << 24;

/// Held while a volume takes a free project id, or is counted towards its driver's limit.
static TAKING: Mutex<()> = Mutex::new(());

impl Store {
    pub fn is_at_limit(&self, driver: &str, most: Option<u32>) -> bool {
        let is_its =
            |name: &&String| fs::read(self.root.join(name).join(DRIVER)).is_ok_and(|of| of == driver.as_bytes());
        most.is_some_and(|most| self.having(DRIVER).iter().filter(is_its).count() >= most as usize)
    }
}

impl Entry<'_> {
    /// Counts a new volume among those of its driver. Returns false if the driver has `most` others.
    pub fn admit(&self, driver: &str, most: Option<u32>) -> io::Result<bool> {
        let _one_at_a_time = TAKING.lock();
        found(fs::remove_file(self.dir.join(DRIVER)))?;
        if self.store.is_at_limit(driver, most) {
            return Ok(false);
        }
        private_dir(&self.dir)?;
        fs::write(self.dir.join(DRIVER), driver).map(|()| true)
    }

    /// Gives the volume's directory, which must be empty, a project with this limit.
    pub(super) fn set_project(&self, bytes: u64) -> io::Result<()> {
        self.limit_project(0)?;
        let _one_at_a_time = TAKING.lock();
        let disk = File::open(&self.dir)?;
        let mut project = FIRST_PROJECT;
        while ioctl::is_project_used(&disk, project)? {
            project += 1;
        }
        // The limit comes first: it marks the project as taken, and the deletion of a volume frees its project.
        ioctl::limit_project(&disk, project, bytes)?;
        self.write(PROJECT, project.to_string().as_bytes())?;
        ioctl::set_project(&File::open(self.dir.join(FILES))?, project)
    }

    /// Sets the limit of the volume's project, if it has one. 0 frees the project. Pods can change the project of their
    /// own files, so the number is not read from those.
    pub(super) fn limit_project(&self, bytes: u64) -> io::Result<()> {
        let path = self.dir.join(PROJECT);
        let Some(text) = found(fs::read_to_string(&path))? else {
            return Ok(());
        };
        let project = text.parse().map_err(io::Error::other)?;
        let disk = File::open(&self.dir)?;
        if bytes > 0 {
            return ioctl::limit_project(&disk, project, bytes);
        }
        fs::remove_file(path)?;
        // The disk may have lost its quotas meanwhile, and the volume must still go.
        let _ = ioctl::limit_project(&disk, project, 0);
        Ok(())
    }
}
