//! The records of steps, each a directory in `maintenance` of the data directory. The old version writes the record of an upgrade,
//! and the new one reads it, so their form can only be extended.
use anyhow::{Context, Result};
use sampan_atomic_file::{Fsync, sync_dir};
use sampan_images::Digest;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// So many records stay, so that their steps are not repeated if the servers lose their latest state.
const MAX_RECORDS: usize = 32;

const TASK: &str = "task.json";
const STAGE: &str = "stage.json";
const OUTCOME: &str = "outcome.json";
const CLOSED: &str = "closed";
pub const OUTPUT: &str = "output";

/// How far the runner has come. It stores a stage before it acts on it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Stage {
    New,
    /// The command or the reboot has begun, or the new binary is on trial.
    Begun,
    /// The new binary is healthy, and its package is being installed.
    Registering,
    /// The old binary returns, for this reason.
    Returning(String),
    /// The new binary returns, because the feature level has risen.
    Staying(String),
}

#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Outcome {
    Succeeded,
    Failed(String),
}

pub struct Records(PathBuf);

impl Records {
    pub fn of(data: &Path) -> Self {
        Records(data.join("maintenance"))
    }

    pub fn get(&self, step: &str) -> Record {
        Record(self.0.join(&Digest::of(step.as_bytes()).hex()[..32]))
    }

    /// Returns the step that runs, or whose unit is left.
    pub fn open(&self) -> Result<Option<Record>> {
        let mut all = self.all()?.into_iter();
        Ok(all.find(|record| record.exists() && !record.file(CLOSED).exists()))
    }

    /// Removes the oldest records, and those that were not completed.
    pub fn prune(&self) -> Result<()> {
        let mut all = self.all()?;
        all.sort_by_cached_key(|record| record.file(TASK).metadata().and_then(|file| file.modified()).ok());
        for (_, record) in
            (all.iter().rev().enumerate()).filter(|(age, record)| *age >= MAX_RECORDS || !record.exists())
        {
            fs::remove_dir_all(&record.0).with_context(|| format!("cannot remove {}", record.0.display()))?;
        }
        Ok(())
    }

    fn all(&self) -> Result<Vec<Record>> {
        let listed = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries.and_then(|entries| entries.map(|entry| Ok(Record(entry?.path()))).collect()),
        };
        listed.with_context(|| format!("cannot read {}", self.0.display()))
    }
}

#[derive(Clone)]
pub struct Record(pub PathBuf);

impl Record {
    pub fn dir(&self) -> &Path {
        &self.0
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub fn exists(&self) -> bool {
        self.file(TASK).exists()
    }

    /// Creates the directory. The record exists only after [`Record::commit`].
    pub fn create(&self) -> Result<()> {
        sampan_tls::files::private_dir(&self.0)
            .and_then(|()| self.0.ancestors().skip(1).take(2).try_for_each(sync_dir))
            .with_context(|| format!("cannot create {}", self.0.display()))
    }

    pub fn commit(&self, task: &impl Serialize) -> Result<()> {
        self.write(TASK, task)
    }

    pub fn task<T: DeserializeOwned>(&self) -> Result<T> {
        self.read(TASK)?.context("the step has no record")
    }

    pub fn stage(&self) -> Result<Stage> {
        Ok(self.read(STAGE)?.unwrap_or(Stage::New))
    }

    pub fn enter(&self, stage: &Stage) -> Result<()> {
        self.write(STAGE, stage)
    }

    pub fn outcome(&self) -> Option<Outcome> {
        let read = self.read(OUTCOME);
        read.unwrap_or_else(|error| Some(Outcome::Failed(format!("{error:#}"))))
    }

    pub fn finish(&self, outcome: &Outcome) -> Result<()> {
        self.write(OUTCOME, outcome)
    }

    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.file(OUTPUT)).unwrap_or_default()).into_owned()
    }

    pub fn close(&self) -> Result<()> {
        self.write(CLOSED, &true)
    }

    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.file(name);
        let read = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map(Some)
            .with_context(|| format!("cannot read {}", path.display()))
    }

    pub fn write(&self, name: &str, value: &impl Serialize) -> Result<()> {
        let path = self.file(name);
        let bytes = serde_json::to_vec(value)?;
        sampan_atomic_file::write(&path, &path.with_extension("new"), &bytes, Fsync::FileAndDirectory)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}
