//! Asks a driver for the node's limit of volumes at the interval `nodeAllocatableUpdatePeriodSeconds` of its CSIDriver.
use crate::csi::{Csi, driver::Driver};
use sampan_api::{rpc, storage, views::CSIDriverSpec};
use sampan_client::{WatchEvent, list_and_watch};
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::sleep};

/// Returns the interval in which a driver's limit may change.
pub(crate) fn update_seconds(spec: CSIDriverSpec<'_>) -> Option<u64> {
    spec.node_allocatable_update_period_seconds()?.try_into().ok()
}

impl Csi {
    /// Keeps the limit of a registered driver current, until the future is dropped.
    pub(crate) async fn follow_limit(&self, driver: &Driver) {
        let (changes, mut receiver) = mpsc::channel(4);
        let selection = rpc::Selection::of(storage::CSI_DRIVERS).with_fields(format!("metadata.name={}", driver.name));
        let follow = async {
            let mut seconds = None::<u64>;
            loop {
                tokio::select! {
                    change = receiver.recv() => seconds = match change {
                        Some(WatchEvent::Applied(object)) => update_seconds(CSIDriverSpec::new(&object.field_value("spec"))),
                        Some(WatchEvent::Synced(all)) if !all.is_empty() => continue,
                        Some(_) => None,
                        None => return,
                    },
                    () = sleep(Duration::from_secs(seconds.unwrap_or_default())), if seconds.is_some() => {
                        self.update_limit(driver).await;
                    }
                }
            }
        };
        tokio::join!(list_and_watch(self.plane.clone(), selection, changes), follow);
    }

    /// The node's ID and topology stay as they were registered, since attachments and volumes depend on them.
    pub(crate) async fn update_limit(&self, driver: &Driver) {
        let limit = match driver.node_info().await {
            Ok(info) => info.max_volumes_per_node,
            Err(error) => return tracing::debug!(%error, "cannot update the limit of volumes"),
        };
        self.drivers.send_if_modified(|drivers| {
            let known = drivers.iter_mut().find(|one| one.registration == driver.registration);
            known
                .is_some_and(|one| std::mem::replace(&mut Arc::make_mut(one).info.max_volumes_per_node, limit) != limit)
        });
    }
}
