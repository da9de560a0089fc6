//! Size and use of the volumes that pods have mounted, under the kubelet's names.
use super::{Storage, StorageError};
use rustix::fs::{StatVfs, statvfs};
use sampan_sandbox::storage::Backing;
use std::{collections::BTreeMap, sync::Arc};

/// The end of the name, the help, and the value.
type Gauge = (&'static str, &'static str, fn(&StatVfs) -> u64);

const GAUGES: [Gauge; 3] = [
    ("capacity_bytes", "Size of the volume's file system.", |of| {
        of.f_blocks * of.f_frsize
    }),
    ("available_bytes", "Free space in the volume.", |of| {
        of.f_bavail * of.f_frsize
    }),
    ("used_bytes", "Used space in the volume.", |of| {
        of.f_blocks.saturating_sub(of.f_bfree) * of.f_frsize
    }),
];

impl Storage {
    /// Returns the metrics in Prometheus' text format.
    pub async fn metrics(self: &Arc<Self>) -> String {
        let volumes = self.blocking(Storage::measure).await.unwrap_or_default();
        let mut text = String::new();
        for (name, help, value) in GAUGES.iter().filter(|_| !volumes.is_empty()) {
            let name = format!("kubelet_volume_stats_{name}");
            text += &format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
            text.extend(
                volumes
                    .iter()
                    .map(|(labels, usage)| format!("{name}{{{labels}}} {}\n", value(usage))),
            );
        }
        text
    }

    /// Returns the volumes by their labels. Directories are left out: their figures would be those of the whole disk.
    fn measure(&self) -> Result<BTreeMap<String, StatVfs>, StorageError> {
        let volumes = self.store.uses()?.into_iter().filter_map(|(used, _)| {
            self.store
                .layout(&used.volume)
                .ok()?
                .filter(|layout| layout.backing != Backing::Directory)?;
            let labels = format!("namespace={:?},persistentvolumeclaim={:?}", used.namespace, used.claim);
            Some((labels, statvfs(&used.path).ok()?))
        });
        Ok(volumes.collect())
    }
}
