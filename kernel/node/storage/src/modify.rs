//! Asks a volume's driver for the parameters of another VolumeAttributesClass, and reports in `status.modification`. The
//! volume keeps its parameters until the controller has read that report, so a refusal changes nothing.
use super::{Storage, StorageError};
use sampan_api::{
    Key, Object, Operation, Write, storage,
    views::{PersistentVolumeStatus, VolumeModification},
};
use serde::Deserialize;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc};

/// The content of the annotation [`storage::MODIFY_TO`].
#[derive(Deserialize)]
struct Target {
    class: String,
    parameters: BTreeMap<String, String>,
}

impl Storage {
    /// Does nothing to a volume without a request.
    pub(super) async fn modify(self: &Arc<Self>, key: Key, volume: &Object) -> Result<(), StorageError> {
        let target = volume.metadata.annotations.get(storage::MODIFY_TO);
        let Some(Target { class, parameters }) = target.and_then(|text| serde_json::from_str(text).ok()) else {
            return Ok(());
        };

        let mut driver = self.drivers.of(volume).await?;
        let before = std::mem::replace(&mut driver.volume.parameters, parameters.into_iter().collect());
        let name = class.clone();
        let work = self.blocking(move |storage| {
            let (entry, current) = storage.existing(&driver.volume.name)?;
            Ok(entry.modify(&driver.modify(&current, before, &name)?)?)
        });
        let result = work.await;

        let error = result.as_ref().err().map(ToString::to_string);
        let status = volume.field_value("status");
        let known = PersistentVolumeStatus::new(&status).modification();
        let is_known = known.has(VolumeModification::CLASS)
            && known.class() == class
            && known.error() == error.as_deref().unwrap_or_default();
        if !is_known {
            let report = VolumeModification::builder().class(class).error(error);
            let status = PersistentVolumeStatus::builder().modification(report).build();
            let write = Write::new(key, Operation::MergeStatus(json!({"status": status})));
            self.plane
                .commit(write.expecting(volume.metadata.resource_version))
                .await?;
        }
        result
    }
}
