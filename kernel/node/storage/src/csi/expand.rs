//! Expands a volume on the node after its resizer has raised the capacity: during the mount, or while its pods run.
use crate::csi::{
    Csi, CsiError,
    protocol::csi::{Ability, CapacityRange, ExpandRequest},
    publication::Publication,
    requests::text_of,
};
use sampan_api::{
    Key, Object, Operation, Write, rpc, storage,
    time::Timestamp,
    views::{
        CSIPersistentVolumeSource, PersistentVolumeClaimCondition as ClaimCondition,
        PersistentVolumeClaimConditionBuilder, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus as ClaimStatus,
        PersistentVolumeClaimStatusBuilder, PersistentVolumeSpec,
    },
};
use sampan_client::{NodeEvent, WatchEvent, list_and_watch, unix_millis};
use sampan_tasks::backoff::Backoff;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::{sync::mpsc, time::sleep};
use tonic::Code;

/// The delays between two reads of a claim, which a node may not watch.
const POLL_DELAYS: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The delays after failures of the driver.
const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(120));

/// The conditions of a claim that end with its expansion.
const RESIZE_CONDITIONS: [&str; 4] = [
    "Resizing",
    "FileSystemResizePending",
    "ControllerResizeError",
    NODE_ERROR,
];
const NODE_ERROR: &str = "NodeResizeError";

/// The key of a volume's size among its resources.
const STORAGE: &str = "storage";

/// With this status of a claim, the resizer takes a corrected size.
const INFEASIBLE: &str = "NodeResizeInfeasible";

/// The results of an attempt with which a pod can start.
pub(crate) enum Expansion {
    Grown,
    /// The claim has the capacity, or is gone.
    Needless,
    /// The resizer or another pod has the next step.
    Waiting,
    /// The driver refuses this size, or a volume that is in use.
    Refused,
}

impl Csi {
    /// Watches the PersistentVolume, whose capacity the driver's resizer raises, and follows each change until the claim has it.
    pub(crate) async fn follow_size(&self, record: &Publication) {
        if record.claim.is_none() {
            return;
        }
        let (changes, mut receiver) = mpsc::channel(4);
        let selection = rpc::Selection::of(storage::VOLUMES).with_fields(format!("metadata.name={}", record.name));
        let follow = async {
            // The capacity that the claim may lack.
            let mut wanted = None::<Value>;
            let mut polls = POLL_DELAYS;
            let mut retries = RETRY_DELAYS;
            let mut delay = Duration::ZERO;
            loop {
                tokio::select! {
                    change = receiver.recv() => match change {
                        Some(WatchEvent::Applied(volume)) => {
                            wanted = Some(volume.field_value("spec")[PersistentVolumeSpec::CAPACITY].take());
                            polls = POLL_DELAYS;
                            retries = RETRY_DELAYS;
                        }
                        Some(_) => continue,
                        None => return,
                    },
                    () = sleep(delay), if wanted.is_some() => {}
                }

                let Some(capacity) = &wanted else { continue };
                let lock = self.lock(record).await;
                let result = self.expand(record, capacity).await;
                drop(lock);

                delay = polls.failed();
                match result {
                    Ok(Expansion::Grown) => self.measure(record).await,
                    Ok(Expansion::Needless) => wanted = None,
                    Ok(Expansion::Waiting) => {}
                    Ok(Expansion::Refused) | Err(CsiError::Call { .. }) => delay = retries.failed(),
                    Err(error) => tracing::debug!(volume = record.name, %error, "cannot expand a volume"),
                }
            }
        };
        tokio::join!(list_and_watch(self.plane.clone(), selection, changes), follow);
    }

    /// Expands a mounted volume to this capacity if its claim waits for that. Needs the lock of the volume.
    pub(crate) async fn expand(&self, record: &Publication, capacity: &Value) -> Result<Expansion, CsiError> {
        let Some(name) = &record.claim else {
            return Ok(Expansion::Needless);
        };
        let key = Key::new(storage::CLAIMS, &record.pod.namespace, name);
        let Some(claim) = self.plane.get(&key).await? else {
            return Ok(Expansion::Needless);
        };

        let status = claim.field_value("status");
        let status = ClaimStatus::new(&status);
        let bytes = storage::bytes(capacity);
        if storage::bytes(status.capacity().json()) >= bytes {
            return Ok(Expansion::Needless);
        }
        if record.read_only || !waits_for_node(status) || !self.is_live(record).await {
            return Ok(Expansion::Waiting);
        }

        if let Err(error) = self.grow(record, bytes.unwrap_or_default()).await {
            let is_infeasible = is_infeasible(&error, &claim);
            self.report_failure(record, &claim, &error.to_string(), is_infeasible)
                .await?;
            let is_refused = is_infeasible || error.code() == Some(Code::FailedPrecondition);
            return if is_refused { Ok(Expansion::Refused) } else { Err(error) };
        }

        let grown = ClaimStatus::builder()
            .capacity(capacity.clone())
            .allocated_resource_statuses(Value::Null)
            .conditions(conditions_without(status, &RESIZE_CONDITIONS));
        self.write_status(&claim, grown).await?;

        let size = capacity[STORAGE].as_str().unwrap_or_default();
        let message = format!("volume \"{}\" has grown to {size}", record.name);
        let event = NodeEvent::warning(record.pod.reference(), "FileSystemResizeSuccessful", message);
        self.writer.event(NodeEvent {
            warning: false,
            ..event
        });
        Ok(Expansion::Grown)
    }

    async fn grow(&self, record: &Publication, bytes: u64) -> Result<(), CsiError> {
        let driver = self.driver(record.driver()).await?;
        if !driver.can(Ability::ExpandVolume) {
            return Ok(());
        }

        let secrets = self
            .secrets(record, CSIPersistentVolumeSource::NODE_EXPAND_SECRET_REF)
            .await?;
        let request = ExpandRequest {
            volume_id: record.handle().to_owned(),
            volume_path: text_of(&record.target),
            capacity_range: Some(CapacityRange {
                required_bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
            }),
            staging_target_path: record.staging_text(),
            volume_capability: Some(record.capability(&driver)),
            secrets,
        };
        let call = driver.call("NodeExpandVolume", |mut node| async move {
            node.node_expand_volume(request).await
        });
        self.watched(record, call).await.map(drop)
    }

    async fn report_failure(
        &self,
        record: &Publication,
        claim: &Object,
        message: &str,
        is_infeasible: bool,
    ) -> Result<(), CsiError> {
        let status = claim.field_value("status");
        let status = ClaimStatus::new(&status);
        // A resizer that has not set this field would never reset it.
        let marks_infeasible = is_infeasible && status.allocated_resource_statuses().json()[STORAGE].is_string();
        let is_known = status.conditions().iter().any(|known| known.message() == message);
        if is_known && !marks_infeasible {
            return Ok(());
        }
        self.warn(record, "FileSystemResizeFailed", message);

        let failure = ClaimCondition::builder()
            .type_(NODE_ERROR)
            .status("True")
            .message(message)
            .last_transition_time(Timestamp::from_millis(unix_millis()).to_string());
        let mut conditions = conditions_without(status, &[NODE_ERROR]);
        conditions.push(failure);

        let mut patch = ClaimStatus::builder().conditions(conditions);
        if marks_infeasible {
            patch = patch.allocated_resource_statuses(json!({STORAGE: INFEASIBLE}));
        }
        self.write_status(claim, patch).await
    }

    async fn write_status(&self, claim: &Object, status: PersistentVolumeClaimStatusBuilder) -> Result<(), CsiError> {
        let write = Write::new(claim.key()?, Operation::MergeStatus(json!({"status": status.build()})));
        Ok(self
            .plane
            .commit(write.expecting(claim.metadata.resource_version))
            .await?)
    }
}

/// Returns whether the resizer has done its part of an expansion, by the status of the claim.
fn waits_for_node(status: ClaimStatus<'_>) -> bool {
    let mut conditions = status.conditions().iter();
    match status.allocated_resource_statuses().get(STORAGE).unwrap_or_default() {
        "NodeResizePending" | "NodeResizeInProgress" => true,
        INFEASIBLE => false,
        _ => conditions.any(|condition| condition.type_() == "FileSystemResizePending"),
    }
}

/// Returns whether the node gives up a size: the driver refuses it, or fails at one that the user has corrected since.
fn is_infeasible(error: &CsiError, claim: &Object) -> bool {
    let spec = claim.field_value("spec");
    let requested = storage::bytes(PersistentVolumeClaimSpec::new(&spec).resources().requests().json());
    let status = claim.field_value("status");
    let allocated = storage::bytes(ClaimStatus::new(&status).allocated_resources().json());

    matches!(
        error.code(),
        Some(Code::InvalidArgument | Code::OutOfRange | Code::NotFound)
    ) || (error.is_final() && allocated.is_some() && allocated != requested)
}

fn conditions_without(status: ClaimStatus<'_>, types: &[&str]) -> Vec<PersistentVolumeClaimConditionBuilder> {
    let kept = status
        .conditions()
        .iter()
        .filter(|condition| !types.contains(&condition.type_()));
    kept.map(ClaimCondition::to_builder).collect()
}
