//! The storage driver `image`: a file system in a file for each volume, so its size is enforced and it can be copied.
//!
//! Parameters of a class: `fsType` (`ext4`, `xfs` or `btrfs`), `preallocate`, `discardWrites`, `onDelete`. Configuration:
//! `maxVolumes`.
use sampan_sdk::{
    Value,
    storage::{
        Backing, Description, Driver, Image, Layout, MIB, Node, Probe, PublishPlan, Request, Room, check_changes,
        check_request, description, max_volumes, parameter, switch, usual_problem,
    },
};

/// The name of `fsType` in classes that were written for CSI drivers.
const CSI_FS_TYPE: &str = "csi.storage.k8s.io/fstype";

/// With less free space on the node's disk, a sparse image is about to get I/O errors.
const LOW_SPACE: u64 = 16 * MIB;

#[derive(Default)]
pub struct Images {
    max_volumes: Option<u32>,
}

impl Driver for Images {
    fn describe() -> Description {
        description(
            "volume-image",
            env!("CARGO_PKG_VERSION"),
            "A file system in a file for each volume.",
        )
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        max_volumes(config).map(|most| self.max_volumes = most)
    }

    fn create(&self, request: &Request) -> Result<Layout, String> {
        let (image, smallest) = image(request)?;
        Ok(Layout {
            backing: Backing::Image(image),
            bytes: size(request.volume.bytes.max(smallest), 0, &request.node)?,
        })
    }

    fn expand(&self, request: &Request, current: &Layout) -> Result<u64, String> {
        size(request.volume.bytes, current.bytes, &request.node)
    }

    fn modify(&self, request: &Request, current: &Layout, before: &[(String, String)]) -> Result<Layout, String> {
        check_changes(&request.volume, before, &["preallocate", "onDelete"])?;
        let mut layout = current.clone();
        if let Backing::Image(image) = &mut layout.backing {
            image.preallocated = switch(&request.volume, "preallocate")?;
        }
        Ok(layout)
    }

    fn publish(&self, request: &Request, _: &Layout) -> Result<PublishPlan, String> {
        let discards = switch(&request.volume, "discardWrites")?;
        Ok(if discards {
            PublishPlan::Overlay
        } else {
            PublishPlan::Bind
        })
    }

    fn capacity(&self, request: &Request) -> Result<Room, String> {
        let ((_, smallest), free) = (image(request)?, request.node.free_bytes);
        Ok(Room {
            bytes: Some(if free < smallest { 0 } else { free / MIB * MIB }),
            volumes: self.max_volumes,
        })
    }

    fn health(&self, request: &Request, current: &Layout, probe: &Probe) -> Option<String> {
        let is_sparse = matches!(&current.backing, Backing::Image(image) if !image.preallocated);
        if is_sparse && request.node.free_bytes < LOW_SPACE {
            let message = "the node's disk is full, so writes to the sparse image fail: free space there";
            return Some(message.to_owned());
        }
        usual_problem(probe)
    }
}

/// Returns the image that a class describes, and its smallest size.
fn image(Request { volume, node, .. }: &Request) -> Result<(Image, u64), String> {
    check_request(
        volume,
        &["fsType", CSI_FS_TYPE, "preallocate", "discardWrites", "onDelete"],
    )?;
    let file_system = parameter(volume, "fsType")
        .or(parameter(volume, CSI_FS_TYPE))
        .unwrap_or("ext4");
    // A smaller ext4 is mostly journal, and the mkfs of xfs and btrfs refuse much smaller sizes.
    let (smallest, package) = match file_system {
        "ext4" => (16 * MIB, "e2fsprogs"),
        "xfs" => (300 * MIB, "xfsprogs"),
        "btrfs" => (256 * MIB, "btrfs-progs"),
        other => return Err(format!("the fsType \"{other}\" is not one of ext4, xfs, btrfs")),
    };
    let preallocated = switch(volume, "preallocate")?;
    switch(volume, "discardWrites")?;
    if !node.can_mount {
        return Err("an image needs root: run the node as root, or use the class local".to_owned());
    }
    if !node.file_systems.iter().any(|known| known == file_system) {
        return Err(format!("the node has no mkfs.{file_system}: install {package} there"));
    }
    let image = Image {
        file_system: file_system.to_owned(),
        preallocated,
    };
    Ok((image, smallest))
}

/// Rounds a size up, and checks that the disk has room for the growth: a full disk reaches an image as I/O errors.
fn size(requested: u64, current: u64, node: &Node) -> Result<u64, String> {
    let bytes = requested.next_multiple_of(MIB);
    let more = bytes.saturating_sub(current);
    if more > node.free_bytes {
        return Err(format!(
            "the node does not have {}Mi of free storage: request less, or free space there",
            more / MIB
        ));
    }
    Ok(bytes)
}

sampan_sdk::export_storage!(Images);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::storage::{conformance, request};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Images>(&[]);
        conformance::<Images>(&[("fsType", "xfs"), ("preallocate", "true")]);
        conformance::<Images>(&[("discardWrites", "true"), ("fsType", "btrfs")]);
    }

    #[test]
    fn only_the_growth_needs_free_space() {
        let (driver, larger) = (Images::default(), request(120 << 30, &[]));
        let layout = driver.create(&request(60 << 30, &[])).unwrap();
        assert!(driver.create(&larger).unwrap_err().contains("free storage"));
        assert_eq!(driver.expand(&larger, &layout), Ok(120 << 30));
    }
}
