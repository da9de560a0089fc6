//! Gives the files of each server a key if they have none, and replaces it on request.
//!
//! The request is `status.encryption.retire` of a Member, and names the key that must go. So it waits for a server that is down,
//! and a server that has crashed knows whether it has made a new key already. The server removes the field when it is done.
use crate::keys::{ENCRYPTED_LEVEL, disk::DiskKeys};
use sampan_api::{ApiError, Key, Object, Operation, Plan, Selection, Write, views::MemberStatus};
use sampan_replica::{ReplicaHandle, peers};
use sampan_state::features;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};
use tokio_util::sync::CancellationToken;

/// Stands for the key of plain files.
const NO_KEY: &str = "none";

const NO_CHECKPOINT: &str = "the server cannot write a checkpoint: free room on its disk, or see its log";

/// Limits of the delay between two steps.
const MIN_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(3);

/// Interval of the check that the key file still has the key.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// `status.encryption` of a Member.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    key: Option<String>,
    key_file: Option<String>,
    rewriting: bool,
    retire: Option<String>,
    problem: Option<String>,
}

impl Status {
    fn of(member: &Object) -> Self {
        serde_json::from_value(member.field_value("status")[MemberStatus::ENCRYPTION].take()).unwrap_or_default()
    }
}

fn write(member: Key, status: &Value) -> Write {
    Write::new(
        member,
        Operation::MergeStatus(json!({"status": {"encryption": status}})),
    )
}

/// Asks all servers to encrypt their files; with `rotate`, under new keys. Without it, a rotation that is stuck is given up.
pub async fn request(replica: &ReplicaHandle, rotate: bool) -> Result<(), ApiError> {
    replica.barrier().await?;
    let state = replica.snapshot();
    let ask = |(key, member): (Key, Arc<Object>)| {
        let status = Status::of(&member);
        let pending = status.retire.filter(|_| status.problem.is_none());
        let retire = if rotate { status.key } else { pending };
        write(
            key,
            &json!({"retire": retire.as_deref().unwrap_or(NO_KEY), "problem": null}),
        )
    };
    let writes = state.list(&Selection::of(peers::RESOURCE)).map(ask).collect();
    replica.commit_one(Plan { writes }).await.map(drop)
}

/// Brings this server's files under its current key, and reports that.
pub struct Encryption {
    /// Locked by the thread of a step.
    disk: Arc<Mutex<DiskKeys>>,
    replica: ReplicaHandle,
}

impl Encryption {
    pub fn new(disk: DiskKeys, replica: ReplicaHandle) -> Self {
        let disk = Arc::new(Mutex::new(disk));
        Encryption { disk, replica }
    }

    /// Does the next step, and returns whether none is left.
    pub async fn step(&self) -> Result<bool, ApiError> {
        let Some((key, member)) = peers::member(&self.replica.snapshot(), self.replica.status().member) else {
            return Ok(true);
        };
        let before = Status::of(&member);
        let disk = self.disk.clone().lock_owned().await;
        let retire = before.retire.clone();
        let level = features::in_force(&self.replica.snapshot());
        let status = sampan_tasks::spawn_blocking(move || advance(&disk, retire, level)).await;
        let mut status = status.map_err(|error| ApiError::internal(error.to_string()))?;
        if status.rewriting {
            // Without a leader no entry is appended, and checkpoints would be written in vain.
            self.replica.barrier().await?;
            self.replica.checkpoint();
            let replica = self.replica.status();
            status.problem = replica
                .stuck
                .or(replica.has_checkpoint_failed.then(|| NO_CHECKPOINT.to_owned()));
        }
        if status != before {
            let report = write(key, &json!(status)).expecting(member.metadata.resource_version);
            self.replica.commit_one(report.into()).await?;
            if let Some(problem) = &status.problem {
                tracing::warn!("the encryption of this server's files is not complete: {problem}");
            }
        }
        Ok(!status.rewriting && status.problem.is_none())
    }

    /// Only a server that still runs can replace a lost key, so the loss must be reported before a restart.
    async fn until_key_is_lost(&self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let disk = self.disk.clone().lock_owned().await;
            let is_lost = sampan_tasks::spawn_blocking(move || disk.is_key_lost()).await;
            if is_lost.unwrap_or(true) {
                return;
            }
        }
    }

    /// Runs until the server closes.
    pub async fn keep(self: Arc<Self>, closing: CancellationToken) {
        let mut began = Instant::now();
        let keep = async {
            loop {
                let state = self.replica.snapshot();
                let stepped = self.step().await;
                let stepped = stepped.inspect_err(|error| tracing::debug!(%error, "cannot report the encryption now"));
                if stepped.unwrap_or(false) {
                    let resources = [peers::RESOURCE, features::RESOURCE];
                    tokio::select! {
                        () = self.replica.changed_since(state, &resources) => {}
                        () = self.until_key_is_lost() => {}
                    }
                    began = Instant::now();
                } else {
                    // A rewrite takes several checkpoints, so delays that double would outlast the work.
                    tokio::time::sleep((began.elapsed() / 8).clamp(MIN_DELAY, MAX_DELAY)).await;
                }
            }
        };
        closing.run_until_cancelled(keep).await;
        // No thread may write the key file once the directory is unlocked.
        drop(self.disk.lock().await);
    }
}

/// Does the part of a step that needs the disk.
fn advance(disk: &DiskKeys, retire: Option<String>, level: u32) -> Status {
    if level >= ENCRYPTED_LEVEL {
        disk.files().begin_encryption();
    }

    let key = || Some(disk.in_use().current().map_or(NO_KEY.to_owned(), |id| id.to_string()));
    let is_plain = level >= ENCRYPTED_LEVEL && disk.in_use().current().is_none();
    let begun = if is_plain || retire == key() {
        disk.begin_new_key()
    } else {
        Ok(())
    };
    let completed = begun.and_then(|()| disk.complete(retire.is_some()));
    Status {
        key: key(),
        key_file: disk.in_use().current().map(|_| disk.file.display().to_string()),
        rewriting: matches!(completed, Ok(false)),
        retire: retire.filter(|_| !matches!(completed, Ok(true))),
        problem: completed.err().map(|error| error.to_string()),
    }
}
