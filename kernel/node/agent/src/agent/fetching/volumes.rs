//! The agent's work on the volumes of pods: it pulls their images, lets their files follow ConfigMaps and Secrets, and
//! compares their size with the pod's limits.
use super::{
    pulls,
    tokens::{self, Tokens},
};
use crate::{
    node::Node,
    pod::{ConfigError, sources::volumes_of, storage, volumes},
    reconcile::{Desired, Report},
};
use sampan_api::image::default_pull_policy;
use sampan_images::Prepared;
use sampan_tasks::spawn_blocking;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

/// The layers of volumes of the type `image`, by the path of the volume.
pub type ImageLayers = BTreeMap<PathBuf, Vec<PathBuf>>;

/// Pulls and mounts the volumes of the type `image`.
///
/// # Errors
/// With the volume whose image is unavailable.
pub async fn mount_images(node: &Node, desired: &Desired) -> Result<ImageLayers, ConfigError> {
    let mut images = ImageLayers::new();
    for volume in volumes_of(&desired.pod) {
        let Some(source) = &volume.image else { continue };
        let failed = |message: String| ConfigError::mount(&volume.name, message);
        if node.config.rootless {
            return Err(failed(
                "image volumes need root, which this node does not have".to_owned(),
            ));
        }

        let image = source.reference.as_deref().unwrap_or_default();
        let policy = source
            .pull_policy
            .as_deref()
            .unwrap_or_else(|| default_pull_policy(image));
        let present = pulls::ensure(node, desired, image, policy, pulls::has_run(desired), || {}).await;
        present.map_err(|error| failed(format!("{}: {}", error.reason, error.message)))?;

        let prepared = node.images.prepare(image, &desired.uid).await;
        let Prepared::Container { lowers, .. } = prepared.map_err(|error| failed(error.to_string()))? else {
            return Err(failed(format!("{image} is a Wasm image, which has no root filesystem")));
        };

        let dir = node.volumes_dir(&desired.uid);
        let name = volume.name.clone();
        let mounted = spawn_blocking(move || volumes::image::mount(&dir, &name, &lowers)).await;
        let mounted = mounted.unwrap_or_else(|error| Err(error.into()));
        let (place, layers) = mounted.map_err(|error| failed(format!("cannot mount {image}: {error}")))?;
        images.insert(place, layers);
    }
    Ok(images)
}

/// Brings the files of ConfigMaps, Secrets, tokens and the downward API up to date, and reports the result.
pub async fn update(node: Arc<Node>, desired: Desired, ips: Vec<String>) {
    let uid = desired.uid.clone();
    let sources = async { node.volume_sources(&desired).await.map_err(|error| error.to_string()) };
    let tokens = async {
        tokens::fetch(&node, &desired, false)
            .await
            .map_err(|error| error.message)
    };
    let (sources, tokens) = futures::join!(sources, tokens);

    let updated = match sources.and_then(|sources| Ok((sources, tokens?))) {
        Ok((mut sources, mut tokens)) => {
            tokens.add_to(&mut sources, &node);
            let Tokens { pod, is_complete, .. } = tokens;
            let facts = node.facts(ips);
            let dir = node.volumes_dir(&uid);
            let node = node.clone();
            let uid = uid.clone();
            let work = move || {
                // Without the directory there is nothing to update: the start of the first container sets up the volumes.
                !dir.exists()
                    || volumes::update(&pod, &facts, &sources, &dir)
                        .map_err(|error| node.warn(&uid, None, error.reason, error.message))
                        .is_ok()
            };
            spawn_blocking(work).await.unwrap_or(false) && is_complete
        }
        Err(error) => {
            tracing::debug!(%error, "cannot fetch the objects of volumes");
            false
        }
    };

    let report = if updated {
        Report::VolumesUpdated
    } else {
        Report::VolumesFailed
    };
    node.report(&uid, report);
}

/// Compares the pod's local storage with its limits, and reports the result.
pub async fn measure(node: Arc<Node>, desired: Desired) {
    let uid = desired.uid.clone();
    let mut dirs = storage::PodDirs {
        volumes: node.volumes_dir(&uid),
        rootfs: node.rootfs_dir(&uid),
        logs: node.logs_dir(&uid),
        files: [node.etc_dir(&uid), node.termination_dir(&uid), node.wasm_dir(&uid)],
        held: Default::default(),
    };

    let measuring = node.clone();
    let measured = spawn_blocking(move || {
        dirs.held = measuring.held_files(&desired.uid);
        storage::excess(&desired.pod, &dirs)
    });
    let measured = measured.await;
    let excess = measured.ok().flatten();
    node.report(&uid, Report::StorageMeasured { excess });
}
