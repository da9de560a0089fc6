//! The storage driver `local`: a directory for each volume. It is as fast as the node's disk and needs no root, but does
//! not enforce sizes.
use sampan_sdk::storage::{Backing, Description, Driver, Layout, Node, Volume, check_request, description};

#[derive(Default)]
pub struct Local;

impl Driver for Local {
    fn describe() -> Description {
        description(
            "volume-local",
            env!("CARGO_PKG_VERSION"),
            "A directory for each volume; its size is not enforced.",
        )
    }

    fn create(&self, volume: &Volume, _: &Node) -> Result<Layout, String> {
        check_request(volume, &[])?;
        Ok(Layout {
            backing: Backing::Directory,
            bytes: volume.bytes,
        })
    }

    fn expand(&self, volume: &Volume, _: &Layout, _: &Node) -> Result<u64, String> {
        Ok(volume.bytes)
    }
}

sampan_sdk::export_storage!(Local);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::storage::{conformance, node, volume};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Local>(&[]);
    }

    #[test]
    fn a_directory_needs_no_root() {
        let rootless = Node {
            can_mount: false,
            ..node()
        };
        assert!(Local.create(&volume(1, &[]), &rootless).is_ok());
    }
}
