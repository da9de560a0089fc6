//! `plugin diff` for storage drivers: asks a plugin and the active one about each class and each volume of this node.
use super::{
    Storage, StorageError,
    drivers::{self, Driver, DriverResponse},
};
use sampan_api::{
    Object,
    plugin::PluginSpec,
    rpc::{self, EntryDiff, NodeDiff, TableDiff},
    storage,
    views::{PersistentVolumeSpec, StorageClass},
};
use sampan_node_plugins::storage::{AccessMode, Backing, Layout, Volume};
use std::{sync::Arc, time::Instant};

/// The size of the volume that stands for a class.
const SAMPLE_BYTES: u64 = 1 << 30;

impl Storage {
    /// Returns the answers that would differ with a plugin; at most `most` of them in detail. Changes nothing.
    pub async fn compare(self: &Arc<Self>, name: &str, spec: &PluginSpec, most: usize) -> NodeDiff {
        let started = Instant::now();
        let mut diff = NodeDiff::default();
        match self.differences(name, spec).await {
            Ok(found) => diff = found,
            Err(StorageError::Driver(why)) => diff.refused = why,
            Err(error) => diff.problem = error.to_string(),
        }
        diff.entries.truncate(most);
        diff.micros = started.elapsed().as_secs_f64() * 1e6;
        diff
    }

    async fn differences(self: &Arc<Self>, name: &str, spec: &PluginSpec) -> Result<NodeDiff, StorageError> {
        let candidate = self.drivers.candidate(name, spec).await?;
        let active = self.drivers.in_slot(&spec.slot, candidate.volume.clone()).await?;

        let all = |resource: &str| self.plane.list(rpc::Selection::of(resource));
        let (mut classes, mut volumes) = futures::try_join!(all(storage::CLASSES), all(storage::VOLUMES))?;
        classes.retain(|class| class.field_value(StorageClass::PROVISIONER.name) == spec.slot);
        volumes.retain(|volume| PersistentVolumeSpec::new(&volume.field_value("spec")).csi().driver() == spec.slot);

        self.blocking(move |storage| {
            let mut diff = NodeDiff {
                decides: active.plugin().unwrap_or_default().to_owned(),
                ..NodeDiff::default()
            };
            let samples = classes.iter().map(|class| (sample(class), None)).collect();
            table(&mut diff, "classes", samples, [&active, &candidate])?;
            let here = volumes.iter().filter_map(|volume| {
                let layout = storage.store.layout(&volume.metadata.name).ok()??;
                Some((drivers::argument(volume), Some(layout)))
            });
            table(&mut diff, "volumes", here.collect(), [&active, &candidate])?;
            Ok(diff)
        })
        .await
    }
}

fn sample(class: &Object) -> Volume {
    Volume {
        name: class.metadata.name.clone(),
        bytes: SAMPLE_BYTES,
        access_modes: vec![AccessMode::ReadWriteOnce],
        mount_options: serde_json::from_value(class.field_value(StorageClass::MOUNT_OPTIONS.name)).unwrap_or_default(),
        ..drivers::of_class(class)
    }
}

/// Adds the differences about new or existing volumes. Stops at the candidate's first failure.
fn table(
    diff: &mut NodeDiff,
    name: &str,
    volumes: Vec<(Volume, Option<Layout>)>,
    drivers: [&Driver; 2],
) -> Result<(), StorageError> {
    let node = drivers[0].facts()?;
    let mut counts = TableDiff {
        table: name.to_owned(),
        ..TableDiff::default()
    };
    for (volume, existing) in volumes {
        let [active, candidate] = drivers.map(|driver| driver.trial(volume.clone(), node.clone()));
        let mut compare = |step: &str, ask: &dyn Fn(&Driver) -> Result<String, StorageError>| {
            let then = match ask(&candidate) {
                Err(error @ StorageError::Driver(_)) => return Err(error),
                answer => answer,
            };
            let [now, then] = [ask(&active), then].map(|text| text.unwrap_or_else(|error| format!("refused: {error}")));

            counts.now += 1;
            counts.then += 1;
            if now != then {
                counts.changed += 1;
                diff.entries.push(EntryDiff {
                    table: name.to_owned(),
                    key: format!("{}/{step}", volume.name),
                    now,
                    then,
                    change: "changed".to_owned(),
                });
            }
            Ok(())
        };

        if existing.is_none() {
            compare("capacity", &|driver| Ok(driver.capacity()?.text()))?;
            compare("create", &|driver| Ok(driver.create(None)?.text()))?;
        }

        let Some(layout) = existing.or_else(|| active.create(None).ok()) else {
            continue;
        };
        let epoch = u64::from(layout.backing == Backing::Remote);
        compare("stage", &|driver| Ok(driver.stage(&layout, epoch)?.text()))?;
        compare("publish", &|driver| Ok(driver.publish(&layout, "")?.text()))?;
        compare("expand", &|driver| {
            let mut larger = driver.clone();
            larger.volume.bytes = layout.bytes.saturating_add(SAMPLE_BYTES);
            Ok(larger.expand(&layout)?.text())
        })?;
        compare("snapshot", &|driver| driver.snapshot(&layout, "").map(|()| ().text()))?;
        compare("delete", &|driver| Ok(driver.delete(&layout)?.text()))?;
    }
    diff.tables.push(counts);
    Ok(())
}
