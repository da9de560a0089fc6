//! Selects the variant of an image for this node.

use std::fmt;

use crate::{
    error::{ImageError, Result},
    manifest::{DescribedPlatform, Descriptor, Index},
    reference::Reference,
};

/// An operating system and an architecture, with OCI's names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Platform {
    /// `linux`.
    pub os: String,
    /// `amd64`, `arm64`.
    pub architecture: String,
}

impl Platform {
    /// Returns this node's platform.
    pub fn here() -> Self {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        Self {
            os: "linux".to_owned(),
            architecture: architecture.to_owned(),
        }
    }

    /// Returns true for Wasm, which runs on all nodes.
    pub fn is_wasm(&self) -> bool {
        self.architecture == "wasm" || self.architecture == "wasm32" || self.os.starts_with("wasi")
    }

    /// Returns true if images of this platform run on this node.
    pub fn runs_here(&self) -> bool {
        self.is_wasm() || *self == Self::here() || self.is_32_bit_variant()
    }

    /// Returns true for `linux/386` on an amd64 node. Many arm64 processors run no 32-bit programs.
    fn is_32_bit_variant(&self) -> bool {
        cfg!(target_arch = "x86_64") && self.os == "linux" && self.architecture == "386"
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)
    }
}

impl From<&DescribedPlatform> for Platform {
    fn from(described: &DescribedPlatform) -> Self {
        Self {
            os: described.os.clone(),
            architecture: described.architecture.clone(),
        }
    }
}

/// Selects an image from an index. The node's own platform has precedence over Wasm, and Wasm over 32 bits.
pub fn select<'a>(index: &'a Index, image: &Reference) -> Result<&'a Descriptor> {
    // Attestations are entries for `unknown/unknown`.
    let described = |entry: &Descriptor| {
        entry
            .platform
            .as_ref()
            .map(Platform::from)
            .filter(|p| p.os != "unknown")
    };

    let here = Platform::here();
    let native = index
        .manifests
        .iter()
        .filter(|entry| described(entry).is_some_and(|platform| platform == here));
    let native = native.min_by_key(|entry| is_special(entry));

    let first = |fits: fn(&Platform) -> bool| {
        index
            .manifests
            .iter()
            .find(|entry| described(entry).is_some_and(|platform| fits(&platform)))
    };
    let other = || first(Platform::is_wasm).or_else(|| first(Platform::is_32_bit_variant));
    if let Some(found) = native.or_else(other) {
        return Ok(found);
    }

    // A single entry without a platform: its config names it.
    if let [only] = index.manifests.as_slice()
        && only.platform.is_none()
    {
        return Ok(only);
    }

    let mut available: Vec<String> = index
        .manifests
        .iter()
        .filter_map(described)
        .map(|platform| platform.to_string())
        .collect();
    available.dedup();
    available.truncate(16);
    if available.is_empty() {
        available.push("no platform".to_owned());
    }
    Err(wrong(image, available.join(", ")))
}

/// Returns the platform that an index names for a manifest, if it runs here. As in containerd it counts, whatever the
/// config says: cross-compiled images often have the architecture of the builder there.
pub fn declared(entry: &Descriptor) -> Option<Platform> {
    entry.platform.as_ref().map(Platform::from).filter(Platform::runs_here)
}

/// Returns true if the image needs a newer processor than the architecture's baseline.
fn is_special(entry: &Descriptor) -> bool {
    let variant = entry.platform.as_ref().and_then(|platform| platform.variant.as_deref());
    !matches!(variant, None | Some("" | "v1" | "v8"))
}

/// Returns the error for an image of other platforms.
pub fn wrong(image: &Reference, available: String) -> ImageError {
    ImageError::WrongPlatform {
        image: image.familiar(),
        available,
        node: Platform::here().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{digest::Digest, manifest::OCI_MANIFEST};

    fn entry(os: &str, architecture: &str) -> Descriptor {
        let name = format!("{os}/{architecture}");
        let mut descriptor = Descriptor::new(OCI_MANIFEST, Digest::of(name.as_bytes()), 1);
        descriptor.platform = Some(DescribedPlatform {
            architecture: architecture.into(),
            os: os.into(),
            variant: None,
        });
        descriptor
    }

    fn index(manifests: Vec<Descriptor>) -> Index {
        Index {
            schema_version: 2,
            media_type: String::new(),
            manifests,
        }
    }

    #[test]
    fn native_images_have_precedence_over_wasm() {
        let image: Reference = "nginx".parse().unwrap();
        let here = Platform::here();
        let native = entry(&here.os, &here.architecture);
        let wasm = entry("wasip2", "wasm");
        let other = entry("linux", "s390x");
        let mut newer = entry(&here.os, &here.architecture);
        newer.digest = Digest::of(b"newer");
        newer.platform.as_mut().unwrap().variant = Some("v3".into());
        let old = entry("linux", "386");
        assert_eq!(
            select(&index(vec![old.clone()]), &image).is_ok(),
            here.architecture == "amd64"
        );
        let all = index(vec![old, other.clone(), wasm.clone(), newer, native.clone()]);
        assert_eq!(select(&all, &image).unwrap().digest, native.digest);
        assert_eq!(
            select(&index(vec![other.clone(), wasm.clone()]), &image)
                .unwrap()
                .digest,
            wasm.digest
        );
        let error = select(&index(vec![other, entry("unknown", "unknown")]), &image)
            .unwrap_err()
            .to_string();
        assert_eq!(
            error,
            format!("image nginx:latest is for linux/s390x, this node is {here}")
        );
    }
}
