//! The storage driver `image`: a file system in a file for each volume, so its size is enforced and it can be copied.
//!
//! Parameters of a class: `fsType` (`ext4` or `xfs`) and `preallocate` (`"false"` or `"true"`).
use sampan_sdk::storage::{
    Backing, Description, Driver, Image, Layout, MIB, Node, Volume, check_request, description, parameter,
};

/// The name of `fsType` in classes that were written for CSI drivers.
const CSI_FS_TYPE: &str = "csi.storage.k8s.io/fstype";

#[derive(Default)]
pub struct Images;

impl Driver for Images {
    fn describe() -> Description {
        description(
            "volume-image",
            env!("CARGO_PKG_VERSION"),
            "A file system in a file for each volume.",
        )
    }

    fn create(&self, volume: &Volume, node: &Node) -> Result<Layout, String> {
        check_request(volume, &["fsType", CSI_FS_TYPE, "preallocate"])?;
        let file_system = parameter(volume, "fsType")
            .or(parameter(volume, CSI_FS_TYPE))
            .unwrap_or("ext4");
        // A smaller ext4 is mostly journal, and mkfs.xfs refuses less.
        let (smallest, package) = match file_system {
            "ext4" => (16 * MIB, "e2fsprogs"),
            "xfs" => (300 * MIB, "xfsprogs"),
            other => return Err(format!("the fsType \"{other}\" is not one of ext4, xfs")),
        };
        let preallocated = parameter(volume, "preallocate").unwrap_or("false").parse();
        let preallocated = preallocated.map_err(|_| "the parameter preallocate is not \"true\" or \"false\"")?;
        if !node.can_mount {
            return Err("an image needs root: run the node as root, or use the class local".to_owned());
        }
        if !node.file_systems.iter().any(|known| known == file_system) {
            return Err(format!("the node has no mkfs.{file_system}: install {package} there"));
        }
        Ok(Layout {
            backing: Backing::Image(Image {
                file_system: file_system.to_owned(),
                preallocated,
            }),
            bytes: size(volume.bytes.max(smallest), 0, node)?,
        })
    }

    fn expand(&self, volume: &Volume, current: &Layout, node: &Node) -> Result<u64, String> {
        size(volume.bytes, current.bytes, node)
    }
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
    use sampan_sdk::testing::storage::{conformance, node, volume};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Images>(&[]);
        conformance::<Images>(&[("fsType", "xfs"), ("preallocate", "true")]);
    }

    #[test]
    fn only_the_growth_needs_free_space() {
        let layout = Images.create(&volume(60 << 30, &[]), &node()).unwrap();
        let larger = volume(120 << 30, &[]);
        assert!(Images.create(&larger, &node()).unwrap_err().contains("free storage"));
        assert_eq!(Images.expand(&larger, &layout, &node()), Ok(120 << 30));
    }
}
