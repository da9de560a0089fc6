//! Creates scenarios from a cluster's state, and reads snapshot and recording files.
use super::{Candidate, Scenario, cluster::Cluster};
use crate::recording::{self, Recording, RecordingError};
use sampan_api::{Key, Object, Selection};
use sampan_sandbox::scheduler::PodId;
use sampan_scheduling::{Mirror, PodState, WATCHED_RESOURCES, delta};
use sampan_snapshot_file::{BackupError, Identities, KEY_FILE, load_state};
use sampan_state::{CheckpointError, Snapshot};
use std::{fs::File, io::Read, path::Path};

/// The content of a file that can be replayed.
#[derive(Debug)]
pub enum Replayable {
    /// The pods of a scheduler name, in the order in which they were created.
    Snapshot(Box<Scenario>),
    Recording(Box<Recording>),
}

/// An error in reading a file to replay.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error(transparent)]
    Snapshot(#[from] BackupError),
    #[error("{0} is encrypted, and not to your own snapshot.key: decrypt it with `age -d` first")]
    Encrypted(String),
    #[error("{0} is empty: write it again with `sampan snapshot save` or `sampan plugin record`")]
    Empty(String),
    #[error(transparent)]
    Recording(#[from] RecordingError),
    #[error(
        "{0} is neither a snapshot nor a recording: `sampan snapshot save` writes the one, `sampan plugin record` the other"
    )]
    Neither(String),
    #[error("it has no pods of the scheduler \"{slot}\"{others}")]
    NoPods { slot: String, others: String },
}

/// Reads a file that `sampan snapshot save` or `sampan plugin record` has written. The key in `key_dir` may open a snapshot.
///
/// # Errors
/// If it cannot be read, is neither of these, is damaged, or is a snapshot without pods of this scheduler name.
pub fn read(path: &Path, slot: &str, key_dir: Option<&Path>) -> Result<Replayable, ScenarioError> {
    if begins_as_recording(path) {
        return Ok(Replayable::Recording(Box::new(Recording::read(path)?)));
    }
    let identities = Identities::found_in(key_dir.map(|dir| dir.join(KEY_FILE)));
    let store = match load_state(path, &identities) {
        Ok(store) => store,
        Err(BackupError::NoIdentity(_) | BackupError::NoPassphrase(_)) => {
            return Err(ScenarioError::Encrypted(path.display().to_string()));
        }
        Err(BackupError::Empty(_)) => return Err(ScenarioError::Empty(path.display().to_string())),
        Err(BackupError::Unusable {
            reason: CheckpointError::NotACheckpoint,
            ..
        }) => {
            return Err(ScenarioError::Neither(path.display().to_string()));
        }
        Err(error) => return Err(error.into()),
    };
    let snapshot = store.snapshot();
    let scenario = scenario_of(&snapshot, slot);
    if scenario.pods.is_empty() {
        return Err(ScenarioError::NoPods {
            slot: slot.to_owned(),
            others: others(&snapshot),
        });
    }
    Ok(Replayable::Snapshot(Box::new(scenario)))
}

fn begins_as_recording(path: &Path) -> bool {
    let mut first = [0; recording::BEGINS.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut first));
    read.is_ok() && first == *recording::BEGINS
}

/// Describes which scheduler names the pods of a state have.
fn others(snapshot: &Snapshot) -> String {
    let mut mirror = Mirror::default();
    let pods = Selection::of("pods");
    let named = snapshot
        .list(&pods)
        .map(|(_, pod)| mirror.read(&pod).scheduler.to_string());
    let mut named: Vec<String> = named.collect();
    named.sort();
    named.dedup();
    if named.is_empty() {
        ": it has no pods".to_owned()
    } else {
        format!(": its pods name {} (--slot)", named.join(", "))
    }
}

/// Returns the pods of a scheduler name, and the cluster without them. Finished pods and pods with scheduling gates are
/// left out; terminating pods, and pods of other schedulers, stay where they are.
pub fn scenario_of(snapshot: &Snapshot, slot: &str) -> Scenario {
    let mut mirror = Mirror::default();
    let mut found: Vec<(u64, Key, PodId, PodState)> = Vec::new();
    for resource in WATCHED_RESOURCES {
        for (key, object) in snapshot.list(&Selection::of(resource)) {
            match resource {
                "pods" => found.extend(pod(&mut mirror, slot, &key, &object)),
                _ => mirror.object(&key, &object, false),
            }
        }
    }

    mirror.choose_labels_for(found.iter().map(|(_, _, id, _)| *id));
    found.sort_by(|one, other| (one.0, &one.1).cmp(&(other.0, &other.1)));

    let candidate = |(_, key, id, facts): &(u64, Key, PodId, PodState)| {
        let pod = mirror.pods.get(*id)?;
        let group = pod.info.group.as_ref();
        Some(Candidate {
            name: key.path(),
            pod: mirror.waiting(*id)?,
            start: facts.start,
            group: group.map(|group| {
                (
                    format!("{}/{}", group.namespace, group.name),
                    mirror.groups.least(group),
                )
            }),
            on: facts.node.clone(),
        })
    };

    let mut scenario = Scenario {
        pods: found.iter().filter_map(candidate).collect(),
        revision: snapshot.revision(),
        world: Cluster::default(),
    };
    for changes in delta::changes(&mirror, &mirror.everything(), 1) {
        scenario.world.apply(&changes);
    }
    scenario
}

/// Adds a pod to the mirror. A pod of this scheduler name is added as waiting, and returned with its creation time and
/// id.
fn pod(mirror: &mut Mirror, slot: &str, key: &Key, object: &Object) -> Option<(u64, Key, PodId, PodState)> {
    let facts = PodState::of(object);
    if facts.finished || (facts.node.is_empty() && facts.deleting) {
        return None;
    }
    let info = mirror.read(object);
    let ours = *info.scheduler == *slot && !facts.deleting;
    if facts.node.is_empty() && (!ours || info.gated) {
        return None;
    }
    let at = object.metadata.resource_version;
    if !ours {
        mirror.pod(key, object, &info, &facts, at);
        return None;
    }
    let waits = PodState {
        node: String::new(),
        nominated: None,
        ..facts.clone()
    };
    let id = mirror.pod(key, object, &info, &waits, at)?;
    let made = object.metadata.creation_timestamp.map_or(0, |time| time.as_millis());
    // A pod that exceeds the contract's limits cannot be part of a call.
    info.refused.is_none().then(|| (made, key.clone(), id, facts))
}
