//! `images` and `replicas` of a kustomization.
use super::{
    fields::{each, ensure, pod_spec},
    kustomization::{Image, Replica},
    resource::Resources,
};
use crate::{
    build_error::{Result, refuse},
    manifest::Manifest,
};
use serde_json::Value;
use std::collections::HashMap;

/// Fields with images in a pod's spec.
const IMAGES: [&[&str]; 3] = [
    &["containers", "image"],
    &["initContainers", "image"],
    &["volumes", "image", "reference"],
];

/// Replaces names, tags and digests of images.
pub fn run(images: &[Image], resources: &mut Resources) {
    if images.is_empty() {
        return;
    }
    let mut positions = HashMap::<&str, Vec<usize>>::new();
    for (position, image) in images.iter().enumerate() {
        positions.entry(image.name.as_str()).or_default().push(position);
    }
    // An entry also applies to the new name that an earlier one has given.
    let next_entry = |reference: &str, first: usize| {
        let of_name = positions.get(split(reference).0)?;
        of_name.iter().copied().find(|position| *position >= first)
    };

    for resource in &mut resources.all {
        let Some(spec) = pod_spec(resource.kind()) else {
            continue;
        };
        for field in IMAGES {
            let path = [spec, field].concat();
            each(&mut resource.manifest.value, &path, &mut |value: &mut Value| {
                let Value::String(reference) = value else { return };
                let mut first = 0;
                while let Some(position) = next_entry(reference, first) {
                    if let Some(changed) = images[position].replace(reference) {
                        *reference = changed;
                    }
                    first = position + 1;
                }
            });
        }
    }
}

impl Image {
    /// Returns the changed reference, if it has this image's name.
    fn replace(&self, reference: &str) -> Option<String> {
        let (name, mut tag, mut digest) = split(reference);
        if name != self.name {
            return None;
        }
        let suffixed = format!("{tag}{}", self.tag_suffix);
        // A new tag or digest replaces both old ones.
        if !self.new_tag.is_empty() || !self.digest.is_empty() {
            (tag, digest) = (self.new_tag.as_str(), self.digest.as_str());
        } else if !self.tag_suffix.is_empty() {
            (tag, digest) = (suffixed.as_str(), "");
        }
        let name = if self.new_name.is_empty() {
            name
        } else {
            self.new_name.as_str()
        };
        let tag = if tag.is_empty() {
            String::new()
        } else {
            format!(":{tag}")
        };
        let digest = if digest.is_empty() {
            String::new()
        } else {
            format!("@{digest}")
        };
        Some(format!("{name}{tag}{digest}"))
    }
}

/// Splits `registry:5000/name:tag@digest` into name, tag and digest.
fn split(reference: &str) -> (&str, &str, &str) {
    let (rest, digest) = reference.split_once('@').unwrap_or((reference, ""));
    match rest.rsplit_once(':') {
        // The colon of a port is before a slash.
        Some((name, tag)) if !tag.contains('/') => (name, tag, digest),
        _ => (rest, "", digest),
    }
}

/// Sets the number of replicas of the named workloads.
///
/// # Errors
/// If there is no object of that name.
pub fn set_replicas(replicas: &[Replica], source: &Manifest, resources: &mut Resources) -> Result<()> {
    for (index, replica) in replicas.iter().enumerate() {
        let mut found = false;
        for position in resources.named(&replica.name) {
            let resource = &mut resources.all[position];
            if !matches!(
                resource.kind(),
                "Deployment" | "ReplicaSet" | "StatefulSet" | "ReplicationController"
            ) {
                continue;
            }
            found = true;
            if let Some(spec) = ensure(&mut resource.manifest.value, &["spec"]) {
                spec.insert("replicas".to_owned(), replica.count.into());
            }
        }
        if !found {
            let place = source.place(&format!("replicas[{index}]"));
            refuse!(
                Invalid,
                "{place}: no workload with replicas has the name \"{}\"",
                replica.name
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_have_three_parts() {
        assert_eq!(split("nginx"), ("nginx", "", ""));
        assert_eq!(split("host:5000/a/b"), ("host:5000/a/b", "", ""));
        assert_eq!(split("host:5000/a:1@sha256:00"), ("host:5000/a", "1", "sha256:00"));
    }

    #[test]
    fn images_are_replaced_by_name() {
        let image = |new_name: &str, new_tag: &str, digest: &str, tag_suffix: &str| Image {
            name: "nginx".to_owned(),
            new_name: new_name.to_owned(),
            new_tag: new_tag.to_owned(),
            tag_suffix: tag_suffix.to_owned(),
            digest: digest.to_owned(),
        };
        let cases = [
            (image("", "2", "", ""), "nginx:1@sha256:00", Some("nginx:2")),
            (image("x/web", "", "", ""), "nginx:1", Some("x/web:1")),
            (image("", "", "sha256:01", ""), "nginx:1", Some("nginx@sha256:01")),
            (image("", "", "", "-slim"), "nginx:1", Some("nginx:1-slim")),
            (image("", "2", "", ""), "nginx-other:1", None),
        ];
        for (image, before, after) in cases {
            assert_eq!(image.replace(before).as_deref(), after, "{before}");
        }
    }
}
