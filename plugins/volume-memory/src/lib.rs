//! The storage driver `memory`: a tmpfs for each volume. Its files outlive pods, but not a restart of the machine.
use sampan_sdk::storage::{Backing, Description, Driver, Layout, MIB, Node, Volume, check_request, description};

#[derive(Default)]
pub struct Memory;

impl Driver for Memory {
    fn describe() -> Description {
        description("volume-memory", env!("CARGO_PKG_VERSION"), "A tmpfs for each volume.")
    }

    fn create(&self, volume: &Volume, node: &Node) -> Result<Layout, String> {
        check_request(volume, &[])?;
        if !node.can_mount {
            return Err("a tmpfs needs root: run the node as root, or use the class local".to_owned());
        }
        Ok(Layout {
            backing: Backing::Memory,
            bytes: size(volume, node)?,
        })
    }

    fn expand(&self, volume: &Volume, _: &Layout, node: &Node) -> Result<u64, String> {
        size(volume, node)
    }
}

/// Half of the memory is Linux's default limit of a tmpfs: killing processes does not free its pages.
fn size(volume: &Volume, node: &Node) -> Result<u64, String> {
    let most = node.memory_bytes / 2;
    if volume.bytes > most {
        return Err(format!(
            "a volume may have half of the node's memory: request at most {}Mi",
            most / MIB
        ));
    }
    Ok(volume.bytes)
}

sampan_sdk::export_storage!(Memory);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::storage::{conformance, node, volume};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Memory>(&[]);
    }

    #[test]
    fn a_volume_leaves_half_of_the_memory() {
        assert!(Memory.create(&volume(8 << 30, &[]), &node()).is_ok());
        assert!(
            Memory
                .create(&volume(9 << 30, &[]), &node())
                .unwrap_err()
                .ends_with("8192Mi")
        );
    }
}
