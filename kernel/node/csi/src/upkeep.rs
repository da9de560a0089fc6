//! Works on a mounted volume, in a task of its own: expands it, measures it, and publishes it again if its driver asks for that.
use crate::{
    Csi, CsiError, Usage,
    mounts::{self, at_path},
    protocol::csi::{Ability, CapacityRange, ExpandRequest, StatsRequest, StatsResponse, Unit},
    publication::Publication,
    requests::text_of,
};
use sampan_api::{Key, Object, Operation, Write, json::FieldValue, rpc, storage, time::Timestamp};
use sampan_client::{Backoff, NodeEvent, WatchEvent, list_and_watch, unix_millis};
use sampan_supervision::spawn_loop;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// Interval of measurements, and of repeated publications.
const INTERVAL: Duration = Duration::from_secs(60);

/// The conditions of a claim that end with its expansion.
const RESIZE_CONDITIONS: [&str; 4] = [
    "Resizing",
    "FileSystemResizePending",
    "ControllerResizeError",
    NODE_ERROR,
];
const NODE_ERROR: &str = "NodeResizeError";

impl Csi {
    /// Starts the task of a volume in use, in place of an earlier one.
    pub(crate) fn start_upkeep(self: &Arc<Self>, record: &Arc<Publication>) {
        if let Some(in_use) = self.in_use.lock().get_mut(&record.id()) {
            let task = spawn_loop(self.clone().upkeep(record.clone()));
            if let Some(earlier) = in_use.upkeep.replace(task.abort_handle()) {
                earlier.abort();
            }
        }
    }

    async fn upkeep(self: Arc<Self>, record: Arc<Publication>) {
        let periodic = async {
            loop {
                self.measure(&record).await;
                tokio::time::sleep(INTERVAL).await;
                if let Err(error) = self.republish(&record).await {
                    self.warn(&record, "FailedMount", error);
                }
            }
        };
        tokio::select! {
            _ = futures::future::join(self.follow_size(&record), periodic) => {}
            () = self.until_stopped() => {}
        }
    }

    /// After a reboot, or while a pod ends, there is a record but no mount.
    async fn is_live(&self, record: &Publication) -> bool {
        self.is_wanted(record) && at_path(&record.target, mounts::has_volume).await.unwrap_or(false)
    }

    async fn republish(&self, record: &Publication) -> Result<(), CsiError> {
        if record.driver_spec["requiresRepublish"] != true {
            return Ok(());
        }
        let _lock = self.lock(record).await;
        if !self.is_live(record).await {
            return Ok(());
        }
        let driver = self.driver(record.driver()).await?;
        let context = self.attachment(record).await?;
        self.mount(record, &driver, context).await
    }

    /// Ignores the volume's condition, as the kubelet does without its alpha gate `CSIVolumeHealth`: drivers report false faults.
    async fn measure(&self, record: &Publication) {
        let stats = self.stats(record).await;
        if let Some(in_use) = self.in_use.lock().get_mut(&record.id()) {
            in_use.usage = usage(&stats);
        }
    }

    /// Returns an empty response if the driver gives none.
    async fn stats(&self, record: &Publication) -> StatsResponse {
        let driver = self.driver(record.driver()).await.ok();
        let Some(driver) = driver.filter(|driver| driver.can(Ability::GetVolumeStats)) else {
            return StatsResponse::default();
        };
        if !self.is_live(record).await {
            return StatsResponse::default();
        }
        let request = StatsRequest {
            volume_id: record.handle().to_owned(),
            volume_path: text_of(&record.target),
            staging_target_path: record.staging_text(),
        };
        let call = driver.call("NodeGetVolumeStats", |mut node| async move {
            node.node_get_volume_stats(request).await
        });
        let stats = call
            .await
            .inspect_err(|error| tracing::debug!(%error, "cannot measure a volume"));
        stats.unwrap_or_default()
    }

    /// Watches the PersistentVolume, whose capacity the driver's resizer raises, and follows each change until the claim has it.
    async fn follow_size(&self, record: &Publication) {
        let Some(claim) = &record.claim else { return };
        let key = Key::new(storage::CLAIMS, &record.pod.namespace, claim);
        let (changes, mut receiver) = mpsc::channel(4);
        let selection = rpc::Selection::of(storage::VOLUMES).with_fields(format!("metadata.name={}", record.name));
        let follow = async {
            // The capacity that the claim may lack.
            let (mut wanted, mut backoff) = (None::<Value>, Backoff::default());
            loop {
                tokio::select! {
                    change = receiver.recv() => match change {
                        Some(WatchEvent::Applied(volume)) => {
                            wanted = Some(volume.field_value("spec")["capacity"].take());
                            backoff.reset();
                        }
                        Some(_) => {}
                        None => return,
                    },
                    () = backoff.wait(), if wanted.is_some() => {}
                }
                let Some(capacity) = &wanted else { continue };
                match self.expand(record, &key, capacity).await {
                    Ok(true) => wanted = None,
                    Ok(false) => {}
                    Err(error) => tracing::debug!(volume = record.name, %error, "cannot expand a volume"),
                }
            }
        };
        tokio::join!(list_and_watch(self.plane.clone(), selection, changes), follow);
    }

    /// Returns whether the claim has this capacity now.
    async fn expand(&self, record: &Publication, key: &Key, capacity: &Value) -> Result<bool, CsiError> {
        let Some(claim) = self.plane.get(key).await? else {
            return Ok(true);
        };
        let (status, bytes) = (claim.field_value("status"), storage::bytes(capacity));
        if storage::bytes(&status["capacity"]) >= bytes {
            return Ok(true);
        }
        if record.read_only || !waits_for_node(&status) {
            return Ok(false);
        }
        let lock = self.lock(record).await;
        if !self.is_live(record).await {
            return Ok(false);
        }
        let grown = self.grow(record, bytes.unwrap_or_default()).await;
        drop(lock);
        if let Err(error) = grown {
            self.report_failure(record, &claim, &error.to_string()).await?;
            return Err(error);
        }
        let status = json!({"capacity": capacity, "allocatedResourceStatuses": null,
            "conditions": conditions_without(&status, &RESIZE_CONDITIONS)});
        self.write_status(&claim, status).await?;
        let message = format!("volume \"{}\" has grown to {}", record.name, capacity["storage"].text());
        let event = NodeEvent::warning(record.pod.reference(), "FileSystemResizeSuccessful", message);
        self.writer.event(NodeEvent {
            warning: false,
            ..event
        });
        self.measure(record).await;
        Ok(true)
    }

    async fn grow(&self, record: &Publication, bytes: u64) -> Result<(), CsiError> {
        let driver = self.driver(record.driver()).await?;
        if !driver.can(Ability::ExpandVolume) {
            return Ok(());
        }
        let secrets = self.secrets(record, "nodeExpandSecretRef").await?;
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

    async fn report_failure(&self, record: &Publication, claim: &Object, message: &str) -> Result<(), CsiError> {
        let status = claim.field_value("status");
        if status["conditions"]
            .items()
            .iter()
            .any(|known| known["message"] == message)
        {
            return Ok(());
        }
        self.warn(record, "FileSystemResizeFailed", message);
        let mut conditions = conditions_without(&status, &[NODE_ERROR]);
        conditions.push(json!({"type": NODE_ERROR, "status": "True", "message": message,
            "lastTransitionTime": Timestamp::from_millis(unix_millis())}));
        self.write_status(claim, json!({"conditions": conditions})).await
    }

    async fn write_status(&self, claim: &Object, status: Value) -> Result<(), CsiError> {
        let write = Write::new(claim.key()?, Operation::MergeStatus(json!({"status": status})));
        Ok(self.commit(write.expecting(claim.metadata.resource_version)).await?)
    }
}

/// Returns whether the resizer has done its part of an expansion, by the status of the claim.
fn waits_for_node(status: &Value) -> bool {
    let mut conditions = status["conditions"].items().iter();
    conditions.any(|condition| condition["type"] == "FileSystemResizePending")
        || matches!(
            status["allocatedResourceStatuses"]["storage"].text(),
            "NodeResizePending" | "NodeResizeInProgress"
        )
}

fn conditions_without(status: &Value, types: &[&str]) -> Vec<Value> {
    let all = status["conditions"].items().iter();
    all.filter(|condition| !types.contains(&condition["type"].text()))
        .cloned()
        .collect()
}

fn usage(stats: &StatsResponse) -> Option<Usage> {
    let of = |unit: Unit| {
        let found = stats.usage.iter().find(|usage| usage.unit() == unit)?;
        Some([found.total, found.available, found.used].map(|number| u64::try_from(number).unwrap_or(0)))
    };
    let ([capacity, available, used], [_, inodes_free, inodes_used]) =
        (of(Unit::Bytes)?, of(Unit::Inodes).unwrap_or_default());
    Some(Usage {
        capacity,
        available,
        used,
        inodes_free,
        inodes_used,
    })
}
