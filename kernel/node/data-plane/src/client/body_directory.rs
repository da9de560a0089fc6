//! Opens the directory for large bodies of requests, since the worker cannot reach it by its path.
use super::DataPlane;
use crate::{Changes, process::WORKER_ID, tables::BodyDirectory};
use rustix::fs::{Mode, OFlags};
use std::{
    fs::DirBuilder,
    io,
    os::unix::fs::{DirBuilderExt, fchown},
    sync::Arc,
};

/// Its name in the node's directory.
const NAME: &str = "request-bodies";

impl DataPlane {
    /// Lets the ingress keep bodies on the node's disk.
    ///
    /// # Errors
    /// If the directory cannot be created, or given to the worker.
    pub fn open_body_directory(&self) -> io::Result<()> {
        let path = self.0.data.join(NAME);
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = rustix::fs::open(&path, flags, Mode::empty())?;
        // Without a program the worker is a thread of this process.
        if self.0.program.is_some() {
            fchown(&directory, Some(WORKER_ID), Some(WORKER_ID))?;
        }

        let mut changes = Changes::default();
        changes.set_with::<BodyDirectory>(&(), &(), Arc::new(directory));
        self.commit(changes);
        Ok(())
    }
}
