//! Size and use of the volumes that pods have mounted, under the kubelet's names.
use super::{Storage, StorageError, usage::used_bytes};
pub use crate::csi::Usage as Stats;
use rustix::fs::statvfs;
use sampan_metrics::{Exposition, Value};
use sampan_node_plugins::storage::Backing;
use std::{collections::BTreeMap, path::Path, sync::Arc};

/// The figures of volumes, by the namespace and the name of their claims.
pub type ClaimStats = BTreeMap<(String, String), Stats>;

pub fn file_system_stats(path: &Path) -> Option<Stats> {
    let of = statvfs(path).ok()?;
    Some(Stats {
        capacity: of.f_blocks * of.f_frsize,
        available: of.f_bavail * of.f_frsize,
        used: used_bytes(&of),
        inodes_free: of.f_ffree,
        inodes_used: of.f_files.saturating_sub(of.f_ffree),
    })
}

impl Storage {
    pub async fn stats(self: &Arc<Self>) -> ClaimStats {
        let mut stats = self.blocking(Storage::measure).await.unwrap_or_default();
        stats.extend(self.csi.usage());
        stats
    }

    /// Returns the metrics in Prometheus' text format.
    pub async fn metrics(self: &Arc<Self>) -> String {
        let volumes = self.stats().await;
        let mut exposition = Exposition::default();
        for ((namespace, claim), stats) in volumes {
            let labels = sampan_metrics::labels(&[("namespace", &namespace), ("persistentvolumeclaim", &claim)]);
            let mut add = |name, help, value| exposition.add(name, help, labels.clone(), Value::Gauge(value));
            let Stats {
                capacity,
                available,
                used,
                inodes_free: free,
                inodes_used: taken,
            } = stats;

            add("kubelet_volume_stats_capacity_bytes", "Size of the volume.", capacity);
            add(
                "kubelet_volume_stats_available_bytes",
                "Free space in the volume.",
                available,
            );
            add("kubelet_volume_stats_used_bytes", "Used space in the volume.", used);
            add(
                "kubelet_volume_stats_inodes",
                "Most inodes in the volume.",
                taken + free,
            );
            add("kubelet_volume_stats_inodes_free", "Free inodes in the volume.", free);
            add("kubelet_volume_stats_inodes_used", "Used inodes in the volume.", taken);
        }

        let deleted = self.store.deleted.all();
        let bytes = deleted.iter().filter_map(|record| record.disk_bytes).sum();
        let mut add = |name, help, value| exposition.add(name, help, sampan_metrics::labels(&[]), Value::Gauge(value));
        add(
            "sampan_deleted_volumes",
            "Deleted volumes whose data the node keeps.",
            deleted.len() as u64,
        );
        add(
            "sampan_deleted_volume_bytes",
            "Space that the deleted volumes take on the node's disk and on file servers.",
            bytes,
        );

        exposition.text()
    }

    /// Returns the volumes of drivers.
    fn measure(&self) -> Result<ClaimStats, StorageError> {
        let uses = self.store.uses()?.into_iter();
        let volumes: Vec<_> = uses
            .filter_map(|(used, _)| Some((self.store.layout(&used.volume).ok()??, used)))
            // A file server may not answer, and has figures only for the whole share.
            .filter(|(layout, _)| layout.backing != Backing::Remote)
            .collect();
        let directories = volumes
            .iter()
            .filter(|(layout, _)| layout.backing == Backing::Directory);
        let sizes = self
            .sizes
            .get(&directories.map(|(_, used)| used.path.as_path()).collect::<Vec<_>>());
        let stats = volumes.iter().filter_map(|(layout, used)| {
            let mut stats = file_system_stats(&used.path)?;
            // The figures of a directory's file system are those of the whole disk.
            if layout.backing == Backing::Directory {
                (stats.used, stats.inodes_used) = *sizes.get(&used.path)?;
                stats.capacity = layout.bytes;
                stats.available = stats.available.min(layout.bytes.saturating_sub(stats.used));
            }
            Some(((used.namespace.clone(), used.claim.clone()), stats))
        });
        Ok(stats.collect())
    }
}
