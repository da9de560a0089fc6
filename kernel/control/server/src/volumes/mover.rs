//! The leader's loop that moves volumes with the annotation `move-to` between nodes.
//!
//! The PersistentVolume holds the whole state of a move, so any leader continues it:
//!
//! 1. The annotation `second-copy` names the target, before that has any data.
//! 2. Once no pod uses the volume, the source sends its data through the leader, and the target stores it.
//! 3. One write changes the volume's node, and names the source in `second-copy`. It expects the revision at which the data
//!    was sent: any pod since would have needed a change of the object.
//! 4. The node in `second-copy` deletes its copy. That is the target if the move was cancelled.
//!
//! Keeps the invariant V6 of `docs/internals/storage.md`.
use super::service::{Volumes, explain, users};
use crate::node_clients::is_ready;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Selection, Write,
    rpc::{self, volume_moves_client::VolumeMovesClient},
    storage::{self, MOVE_TO, NODE_LABEL, SECOND_COPY},
    views::{ObjectMeta, PersistentVolume, PersistentVolumeSpec, PersistentVolumeStatus, VolumeDataStatus},
};
use sampan_replica::leads;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{collections::HashSet, convert::Infallible, sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

/// Interval in which a move looks at the state, or tries a node again.
const INTERVAL: Duration = Duration::from_millis(500);

/// The beginning of a volume's message after a move that cannot succeed.
const FAILED: &str = "the move failed";

/// Runs whenever this member leads, until the server closes.
pub async fn move_volumes(service: Volumes, closing: CancellationToken) {
    let mut leadership = service.replica.leadership();
    let terms = async {
        while let Some(term) = leads(&mut leadership).await {
            let lost = async { drop(leadership.wait_for(|now| *now != Some(term)).await) };
            tokio::select! {
                () = lost => {}
                Err(error) = lead(&service) => {
                    tracing::debug!(%error, "the loop that moves volumes failed, and starts again");
                    sleep(INTERVAL).await;
                }
            }
        }
    };
    closing.run_until_cancelled(terms).await;
}

/// Keeps one task for each volume that has work.
async fn lead(service: &Volumes) -> Result<Infallible, ApiError> {
    let mut changes = service
        .replica
        .watch_only(service.replica.snapshot().revision(), vec![storage::VOLUMES.to_owned()])?;
    let mut tasks = JoinSet::new();
    let mut running = HashSet::new();
    let volumes = Selection::of(storage::VOLUMES);

    loop {
        for (key, volume) in service.replica.snapshot().list(&volumes) {
            if has_work(&volume) && running.insert(key.clone()) {
                tasks.spawn(keep(service.clone(), key));
            }
        }
        loop {
            tokio::select! {
                Some(ended) = tasks.join_next() => {
                    running.remove(&ended.map_err(|error| ApiError::internal(error.to_string()))?);
                    break;
                }
                batch = changes.next() => {
                    let batch = batch.ok_or_else(|| ApiError::unavailable("changes of the state were missed"))?;
                    if batch.events.iter().any(|event| has_work(&event.object)) {
                        break;
                    }
                }
            }
        }
    }
}

fn has_work(volume: &Object) -> bool {
    let meta = &volume.metadata;
    [MOVE_TO, SECOND_COPY]
        .iter()
        .any(|name| meta.annotations.contains_key(*name))
        || meta.finalizers.iter().any(|name| name == SECOND_COPY)
}

async fn keep(service: Volumes, key: Key) -> Key {
    loop {
        let Some(volume) = service.replica.snapshot().get(&key).filter(|volume| has_work(volume)) else {
            return key;
        };
        let step = Step {
            service: &service,
            key: &key,
            volume: &volume,
        };
        if let Err(error) = step.take().await {
            // The next step reads the volume again, and so finds out whether this was committed.
            let _ = step.report(&error).await;
            sleep(INTERVAL).await;
        }
    }
}

/// The next step for one revision of a volume.
struct Step<'a> {
    service: &'a Volumes,
    key: &'a Key,
    volume: &'a Object,
}

impl Step<'_> {
    async fn take(&self) -> Result<(), ApiError> {
        let second = self.volume.metadata.annotations.get(SECOND_COPY).map(String::as_str);
        match (storage::move_target(self.volume), second) {
            (Some(target), None) => self.commit(None, self.with_second_copy(Some(target))).await,
            (Some(target), Some(second)) if second == target => self.advance(target).await,
            (target, second) => {
                if let Some(node) = second {
                    self.discard(node).await?;
                }
                let mut patch = self.with_second_copy(None);
                patch[PersistentVolume::METADATA][ObjectMeta::ANNOTATIONS][MOVE_TO] = target.into();
                let message = self.message();
                self.commit(message.starts_with(FAILED).then_some(message), patch).await
            }
        }
    }

    async fn advance(&self, target: &str) -> Result<(), ApiError> {
        let obstacle = obstacle(self.volume, target, &self.service.replica.snapshot())?;
        let message = obstacle
            .clone()
            .unwrap_or_else(|| format!("the data is being copied to the node {target}"));
        if message != self.message() {
            // Asks the source first, so that no user stops pods for a move that the source refuses.
            match self.send().await {
                Err(error) if error.reason != Reason::Conflict => return Err(error),
                _ => return self.commit(Some(message), json!({})).await,
            }
        }
        if obstacle.is_some() {
            sleep(INTERVAL).await;
            return Ok(());
        }
        tokio::select! {
            copied = self.copy(target) => copied?,
            () = self.changed() => return Ok(()),
        }

        let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [target]}]});
        let patch = json!({
            "metadata": {"labels": {NODE_LABEL: target}, "annotations": {MOVE_TO: null, SECOND_COPY: self.source()}},
            "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}},
        });
        self.commit(None, patch).await
    }

    /// Returns the first message of the source, and the others.
    async fn send(&self) -> Result<(Option<rpc::VolumeChunk>, Streaming<rpc::VolumeChunk>), ApiError> {
        let node = self.service.nodes.node_named(self.source())?;
        let sent = VolumeMovesClient::new(node.channel.clone()).send(self.revision()).await;
        let mut chunks = sent.map_err(|status| explain(&node, status))?.into_inner();
        Ok((chunks.message().await.map_err(|status| explain(&node, status))?, chunks))
    }

    async fn copy(&self, target: &str) -> Result<(), ApiError> {
        let source = self.service.nodes.node_named(self.source())?;
        let target = self.service.nodes.node_named(target)?;

        let (chunk, chunks) = self.send().await?;
        let first = rpc::ReceiveVolumeRequest {
            volume: Some(self.revision()),
            chunk,
        };
        let failure = Arc::new(Mutex::new(None));
        let noted = failure.clone();
        let rest = tokio_stream::StreamExt::map_while(chunks, move |chunk| {
            let chunk = chunk.map_err(|status| *noted.lock() = Some(status)).ok()?;
            Some(rpc::ReceiveVolumeRequest {
                volume: None,
                chunk: Some(chunk),
            })
        });

        let received = VolumeMovesClient::new(target.channel.clone())
            .receive(stream::iter([first]).chain(rest))
            .await;
        // After a failure of the source, the target only finds that the data is incomplete.
        let failure = failure.lock().take();
        match failure {
            Some(status) => Err(explain(&source, status)),
            None => received.map(drop).map_err(|status| explain(&target, status)),
        }
    }

    /// Deletes the copy on a node, unless that has left the cluster or the copy is the volume's own.
    async fn discard(&self, name: &str) -> Result<(), ApiError> {
        let node = match self.service.nodes.node_named(name) {
            Err(error) if error.reason == Reason::NotFound => return Ok(()),
            _ if name == self.source() => return Ok(()),
            node => node?,
        };

        let status = self.volume.field_value("status");
        if PersistentVolumeStatus::new(&status).data().has(VolumeDataStatus::ERROR) {
            let message = "the copy may be the only one, and waits until the volume's own node reports no error";
            return Err(ApiError::new(Reason::Conflict, message));
        }

        match VolumeMovesClient::new(node.channel.clone())
            .discard(self.revision())
            .await
        {
            // An agent without the call has received nothing.
            Err(status) if status.code() != tonic::Code::Unimplemented => Err(ApiError::unavailable(format!(
                "the node {name} has yet to delete its copy; if it is gone for good, delete the node: {}",
                node.explain(status).message
            ))),
            _ => Ok(()),
        }
    }

    /// Shows an error in the volume's message. A permanent error also ends the move, so that pods can start.
    async fn report(&self, error: &ApiError) -> Result<(), ApiError> {
        match error.reason {
            Reason::BadRequest | Reason::NotFound => {
                let patch = json!({"metadata": {"annotations": {MOVE_TO: null}}});
                self.commit(Some(format!("{FAILED}: {}", error.message)), patch).await
            }
            _ if error.reason == Reason::Conflict || error.message == self.message() => Ok(()),
            _ => self.commit(Some(error.message.clone()), json!({})).await,
        }
    }

    /// Sets the volume's message and patches it, if it is unchanged.
    async fn commit(&self, message: Option<String>, patch: Value) -> Result<(), ApiError> {
        let status = Write::new(
            self.key.clone(),
            Operation::MergeStatus(json!({"status": {"message": message}})),
        );
        let writes = vec![
            status.expecting(self.volume.metadata.resource_version),
            Write::new(self.key.clone(), Operation::Merge(patch)),
        ];
        self.service.replica.commit_one(Plan { writes }).await.map(drop)
    }

    async fn changed(&self) {
        let revision = || {
            self.service
                .replica
                .snapshot()
                .get(self.key)
                .map(|volume| volume.metadata.resource_version)
        };
        while revision() == Some(self.volume.metadata.resource_version) {
            sleep(INTERVAL).await;
        }
    }

    /// Returns the patch that names the node with a second copy. The finalizer keeps the object as long as that copy.
    fn with_second_copy(&self, node: Option<&str>) -> Value {
        let others = self
            .volume
            .metadata
            .finalizers
            .iter()
            .map(String::as_str)
            .filter(|name| *name != SECOND_COPY);
        let finalizers: Vec<&str> = others.chain(node.map(|_| SECOND_COPY)).collect();
        json!({"metadata": {"annotations": {SECOND_COPY: node}, "finalizers": finalizers}})
    }

    fn source(&self) -> &str {
        self.volume.metadata.labels.get(NODE_LABEL).map_or("", String::as_str)
    }

    fn message(&self) -> String {
        PersistentVolumeStatus::new(&self.volume.field_value("status"))
            .message()
            .to_owned()
    }

    fn revision(&self) -> rpc::VolumeRevision {
        rpc::VolumeRevision {
            volume: self.key.name.to_string(),
            revision: self.volume.metadata.resource_version,
        }
    }
}

/// Returns what the copy has to wait for.
fn obstacle(volume: &Object, target: &str, state: &Snapshot) -> Result<Option<String>, ApiError> {
    let key = Key::new("nodes", "", target);
    if !is_ready(&*state.require(&key)?) {
        return Ok(Some(format!("the move waits until the node {target} is ready")));
    }

    let is_unfinished_copy = |copy: &Object| {
        copy.metadata.annotations.get(storage::SOURCE) == Some(&volume.metadata.name)
            && copy.metadata.deletion_timestamp.is_none()
            && !PersistentVolumeStatus::new(&copy.field_value("status")).data().is_set()
    };
    for copies in [storage::VOLUMES, storage::SNAPSHOTS].map(Selection::of) {
        if let Some((key, _)) = state.list(&copies).find(|(_, copy)| is_unfinished_copy(copy)) {
            return Ok(Some(format!("the move waits until the copy {} is finished", key.name)));
        }
    }

    let spec = volume.field_value("spec");
    let claim = PersistentVolumeSpec::new(&spec).claim_ref();
    let names = users(&Key::new(storage::CLAIMS, claim.namespace(), claim.name()), state);
    Ok((!names.is_empty()).then(|| format!("{}: {}", storage::MOVE_WAITS_FOR_PODS, names.join(", "))))
}
