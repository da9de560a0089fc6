//! Builds kustomizations, as `kubectl apply -k` does: manifests with patches, further names and labels, and generated
//! ConfigMaps and Secrets. Only local files are read.
//!
//! Source: <https://kubectl.docs.kubernetes.io/references/kustomize/kustomization/>, and the code of
//! kubernetes-sigs/kustomize where that page leaves a rule open.
mod directory;
mod fields;
mod generators;
mod hashes;
mod images;
mod kustomization;
mod metadata;
mod patches;
mod references;
mod resource;

pub use hashes::short_hash;

use crate::{
    build_error::{At, Result, refuse},
    doc::AnyObject,
    manifest::{self, Manifest},
};
use directory::{Directory, Entry};
use kustomization::Kustomization;
use resource::{Resource, Resources};
use std::path::Path;

/// Maximum number of kustomizations in a build. Each may name several bases, which may name the same ones.
const MAX_KUSTOMIZATIONS: usize = 1_000;

/// Kinds in the order in which they are applied. All others follow.
const ORDER: [&str; 12] = [
    "Namespace",
    "ResourceQuota",
    "ServiceAccount",
    "ConfigMap",
    "Secret",
    "Service",
    "LimitRange",
    "PriorityClass",
    "Deployment",
    "StatefulSet",
    "CronJob",
    "PodDisruptionBudget",
];

/// Objects with this annotation configure kustomize, and are not applied.
const LOCAL_CONFIG: &str = "config.kubernetes.io/local-config";

/// Builds the kustomization of a directory.
///
/// # Errors
/// The first mistake, with its position, or a field or a base that is not supported.
pub fn build(directory: &Path) -> Result<Vec<Manifest>> {
    let mut resources = Build { kustomizations: 0 }.accumulate(&Directory::open(directory)?)?;
    // The outermost kustomization can still change the data, so the hashes come last.
    resources.all.iter_mut().for_each(hashes::add_to_name);
    references::update(&mut resources.all)?;
    let mut all = resources.all;
    all.retain(|resource| {
        let annotations = AnyObject::new(&resource.manifest.value).metadata().annotations();
        annotations.get(LOCAL_CONFIG).is_none_or(|value| value == "false")
    });
    let place = |kind: &str| ORDER.iter().position(|known| *known == kind).unwrap_or(ORDER.len());
    all.sort_by_key(|resource| place(resource.kind()));
    if all.is_empty() {
        refuse!(Invalid, "{}: the kustomization has no objects", directory.display());
    }
    Ok(all.into_iter().map(|resource| resource.manifest).collect())
}

struct Build {
    /// The number of kustomizations that were read.
    kustomizations: usize,
}

impl Build {
    /// Returns the objects of a kustomization and its bases, without hashes in their names.
    fn accumulate(&mut self, directory: &Directory) -> Result<Resources> {
        self.kustomizations += 1;
        if self.kustomizations > MAX_KUSTOMIZATIONS {
            refuse!(Invalid, "the kustomization has more than {MAX_KUSTOMIZATIONS} bases");
        }

        let (kustomization, source) = Kustomization::read(directory)?;
        let mut resources = Resources::default();
        for (field, name) in kustomization.bases() {
            let place = || source.place(&field);
            match directory.entry(name).at(place)? {
                Entry::Directory(base) => resources.extend(self.accumulate(&base)?).at(place)?,
                Entry::File(path) => {
                    let shown = path.display().to_string();
                    let text = manifest::read_text(directory.open_file(name).at(place)?, &shown)?;
                    let mut manifests = Vec::new();
                    manifest::take(&shown, &text, &mut manifests)?;
                    for manifest in manifests {
                        resources.add(Resource::new(manifest)).at(place)?;
                    }
                }
            }
        }

        generators::run(&kustomization, &source, directory, &mut resources)?;
        patches::run(&kustomization.early_patches(), &source, directory, &mut resources)?;
        metadata::run(&kustomization, &mut resources);
        patches::run(&kustomization.late_patches(), &source, directory, &mut resources)?;
        images::set_replicas(&kustomization.replicas, &source, &mut resources)?;
        images::run(&kustomization.images, &mut resources);

        resources.check_unique().at(|| source.place("namespace"))?;
        Ok(resources)
    }
}

#[cfg(test)]
mod tests;
