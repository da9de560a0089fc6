//! Frees disk space without harm to pods: images that can be pulled again, and old logs.
use crate::{logs::layout, node::Node, reconcile::Millis};
use sampan_images::{Digest, Image};
use std::{
    collections::{HashMap, HashSet},
    path::Path,
    time::Duration,
};

/// The time at which each manifest was last needed by a pod, or first seen.
#[derive(Default)]
pub(super) struct ImageCollector(HashMap<Digest, Millis>);

impl ImageCollector {
    /// Removes pulled images that no pod has needed for `min_age`, the least recently needed first, while `is_full`.
    /// Those beyond the maximum age go in any case.
    pub async fn collect(&mut self, node: &Node, min_age: Millis, is_full: impl Fn() -> bool) {
        let Some(in_use) = needed(node).await else { return };

        let now = node.clock.now();
        let mut images = node.images.store.list();
        let last_needed = |image: &Image| {
            let known = self
                .0
                .get(&image.manifest)
                .filter(|_| !in_use.contains(&image.manifest));
            (image.manifest, known.copied().unwrap_or(now))
        };
        self.0 = images.iter().map(last_needed).collect();

        let shared = node.images.clone();
        let known = in_use.clone();
        // A pod may have started meanwhile.
        let _ = sampan_tasks::spawn_blocking(move || shared.pinned.retain(|| &known | &shared.used())).await;

        let max_age = node.config.pressure.max_image_age;
        let is_old = |image: &Image| {
            let age = Duration::from_millis(now - self.0[&image.manifest]);
            image.pulled && max_age.is_some_and(|max_age| age > max_age)
        };
        if !is_full() && !images.iter().any(is_old) {
            return;
        }

        let _span = node.config.tracer.span("Images/GarbageCollect");
        // Images without a name are earlier versions of tags that were pulled or built again.
        if let Err(error) = node.images.collect(None, &in_use).await {
            tracing::debug!(%error, "cannot remove images without a name");
        }

        images.retain(|image| !in_use.contains(&image.manifest) && now - self.0[&image.manifest] >= min_age);
        images.sort_by_key(|image| self.0[&image.manifest]);
        for image in images.into_iter().filter(|image| image.pulled) {
            // A new pod may have arrived during the last removal.
            let Some(in_use) = needed(node).await.filter(|_| is_full() || is_old(&image)) else {
                return;
            };
            match node.images.collect(Some(&image.name), &in_use).await {
                Ok(bytes) => tracing::info!(image = image.name, bytes, "collected an unused image"),
                Err(error) => tracing::debug!(image = image.name, %error, "cannot collect an image"),
            }
        }
    }
}

/// Returns the manifests that pods run from or will start from; `None` if the agent is ending.
async fn needed(node: &Node) -> Option<HashSet<Digest>> {
    let pods = node.pods().await?;
    let active = pods.iter().filter(|(_, actual)| !actual.has_ended());
    let containers = active.flat_map(|(desired, _)| &desired.containers);
    let named = containers.filter_map(|container| node.images.store.resolve(&container.image.parse().ok()?));
    Some(named.map(|image| image.manifest).chain(node.images.used()).collect())
}

/// Logs up to this size are kept: they free little, and often say why a container ended.
const SMALL_LOG: u64 = 64 << 10;

/// Removes large logs that are no longer written: rotated files, and those of runs that have ended.
pub(super) async fn logs(node: &Node) {
    let mut dirs = Vec::new();
    for (desired, actual) in node.pods().await.unwrap_or_default() {
        for (spec, container) in desired.containers.iter().zip(&actual.containers) {
            let first_open = container.attempt + u32::from(actual.has_ended());
            dirs.push((node.logs_dir(&desired.uid), spec.name.clone(), first_open));
        }
    }
    let work = move || {
        dirs.iter()
            .for_each(|(logs, container, first_open)| remove_closed_logs(logs, container, *first_open))
    };
    let _ = sampan_tasks::spawn_blocking(work).await;
}

fn remove_closed_logs(logs: &Path, container: &str, first_open: u32) {
    layout::remove_files(logs, container, |entry| {
        let name = entry.file_name();
        let attempt = name
            .to_str()
            .and_then(|name| name.strip_suffix(".log")?.parse::<u32>().ok());
        attempt.is_none_or(|attempt| attempt < first_open) && entry.metadata().is_ok_and(|file| file.len() > SMALL_LOG)
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn open_and_small_logs_stay() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("main");
        fs::create_dir(&main).unwrap();
        let logs = [
            ("0.log", 10),
            ("1.log", 1 << 20),
            ("2.log.20260301-120000", 1 << 20),
            ("2.log", 1 << 20),
        ];
        for (name, size) in logs {
            fs::File::create(main.join(name)).unwrap().set_len(size).unwrap();
        }
        remove_closed_logs(dir.path(), "main", 2);
        assert_eq!(
            logs.map(|(name, _)| main.join(name).exists()),
            [true, false, false, true]
        );
    }
}
