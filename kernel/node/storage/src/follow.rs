//! Watches the volumes and snapshots of this node, with one task for each, which reconciles its `data`.
mod data;

use super::{Storage, StorageError};
use data::is_discarded;
use futures::future::OptionFuture;
use sampan_api::{
    Key, Object, Reason, rpc, storage,
    views::{PersistentVolumeSpec, PersistentVolumeStatus},
};
use sampan_client::{WatchEvent, list_and_watch};
use sampan_tasks::supervision::supervised;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::sleep,
};

const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Interval in which the node looks whether the data of a volume is still there.
const LOSS_INTERVAL: Duration = Duration::from_secs(30);

/// An object's generation, whether its data is to be deleted, whether it is moving, and the parameters that it is to get. Other
/// changes need no work.
type Request = (i64, bool, bool, Option<String>);

impl Storage {
    pub async fn follow(self: Arc<Self>) {
        if let Err(error) = self.blocking(|storage| Ok(storage.store.thaw_all()?)).await {
            tracing::warn!(%error, "cannot thaw a volume");
        }
        self.unmount_unused(false).await;
        if let Err(error) = self.blocking(Storage::remove_unfinished_copies).await {
            tracing::warn!(%error, "cannot remove the unfinished copy of a moving volume");
        }
        tokio::join!(
            self.watch(storage::VOLUMES),
            self.watch(storage::SNAPSHOTS),
            self.report_room(),
            self.keep_detaching(),
            self.keep_probing(),
            self.report_orphans(),
            OptionFuture::from((!self.rootless).then(|| self.csi.clone().run()))
        );
    }

    async fn watch(self: &Arc<Self>, resource: &str) {
        let (changes, mut receiver) = mpsc::channel(16);
        let selection = rpc::Selection::of(resource).with_labels(format!("{}={}", storage::NODE_LABEL, self.node));
        let dispatch = async {
            // By uid. A task ends with its sender.
            let mut requests: HashMap<String, watch::Sender<Request>> = HashMap::new();
            let mut tasks = JoinSet::new();

            while let Some(change) = receiver.recv().await {
                match change {
                    WatchEvent::Applied(object) => {
                        self.announce_binding(&object);
                        let meta = &object.metadata;
                        let target = meta.annotations.get(storage::MODIFY_TO).cloned();
                        let is_moving = storage::move_target(&object).is_some();
                        let request = (meta.generation, is_discarded(&object), is_moving, target);
                        let sender = requests.entry(meta.uid.clone()).or_insert_with(|| {
                            let (sender, receiver) = watch::channel(request.clone());
                            tasks.spawn(supervised(
                                self.clone()
                                    .keep(Key::new(resource, &meta.namespace, &meta.name), receiver),
                            ));
                            sender
                        });
                        sender.send_if_modified(|known| std::mem::replace(known, request.clone()) != request);
                    }
                    WatchEvent::Deleted(object) => {
                        requests.remove(&object.metadata.uid);
                        if storage::is_remote(&object) {
                            tasks.spawn(self.clone().forget_foreign(Some(object.metadata.name.clone())));
                        }
                    }
                    WatchEvent::Synced(uids) => {
                        requests.retain(|uid, _| uids.contains(uid));
                        if resource == storage::VOLUMES {
                            tasks.spawn(self.clone().forget_foreign(None));
                            self.orphans_changed.notify_one();
                        }
                    }
                }
                while tasks.try_join_next().is_some() {}
            }
        };

        tokio::join!(list_and_watch(self.plane.clone(), selection, changes), dispatch);
    }

    /// Wakes the pods that wait for the claim of a volume, if that is bound.
    fn announce_binding(&self, volume: &Object) {
        let is_bound = || PersistentVolumeStatus::new(&volume.field_value("status")).phase() == "Bound";
        if self.bindings.receiver_count() > 0 && is_bound() {
            let spec = volume.field_value("spec");
            let claim = PersistentVolumeSpec::new(&spec).claim_ref();
            let _ = self
                .bindings
                .send(Key::new(storage::CLAIMS, claim.namespace(), claim.name()));
        }
    }

    async fn keep(self: Arc<Self>, key: Key, mut requests: watch::Receiver<Request>) {
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            let result = self.reconcile(&key).await;
            match &result {
                Err(StorageError::Api(error)) if error.reason == Reason::Conflict => continue,
                Err(error) => tracing::warn!(%key, %error, "cannot reconcile a volume"),
                Ok(()) => {}
            }
            delay = tokio::select! {
                changed = requests.changed() => match changed {
                    Ok(()) => FIRST_RETRY_DELAY,
                    Err(_) => return,
                },
                () = sleep(delay), if result.is_err() => MAX_RETRY_DELAY.min(2 * delay),
                () = self.loses_data(&key), if result.is_ok() => FIRST_RETRY_DELAY,
            };
        }
    }

    /// Returns when the data of a volume was there, and is gone.
    async fn loses_data(self: &Arc<Self>, key: &Key) {
        let mut had_data = false;
        loop {
            let name = key.name.to_string();
            let layout = self.blocking(move |storage| Ok(storage.store.layout(&name)?)).await;
            let has_data = !matches!(layout, Ok(None));
            if had_data && !has_data {
                return;
            }
            had_data = has_data;
            sleep(LOSS_INTERVAL).await;
        }
    }
}
