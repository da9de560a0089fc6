//! The id by which a run of `dev` knows its own objects, images and shadow.
//!
//! On a named context the id is in a locked file of the project until the run has cleaned up. So the run after a `kill -9` takes
//! over what is left, and no run takes over what another one still uses.
use anyhow::{Context, Result, bail};
use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
};

const FILE: &str = ".sampan-dev";
const DIGITS: usize = 8;

pub struct RunId {
    pub id: String,
    lock: Option<File>,
}

impl RunId {
    pub fn random() -> Self {
        RunId {
            id: format!("{:0DIGITS$x}", rand::random::<u32>()),
            lock: None,
        }
    }

    pub fn of_project() -> Result<Self> {
        let failed = || format!("cannot write {FILE} in this folder");
        let mut file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(FILE)
            .with_context(failed)?;
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            bail!("another `sampan dev` runs this folder on a named context: end it first");
        }
        let mut id = io::read_to_string(&file).unwrap_or_default();
        if id.len() != DIGITS || !id.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f')) {
            id = RunId::random().id;
            file.set_len(0)
                .and_then(|()| file.write_all(id.as_bytes()))
                .with_context(failed)?;
        }
        Ok(RunId { id, lock: Some(file) })
    }

    /// Says that nothing of the run is left.
    pub fn forget(self) {
        if self.lock.is_some() {
            // A file that stays only gives the next run the same id.
            let _ = fs::remove_file(FILE);
        }
    }
}
