//! The storage driver `memory`: a tmpfs for each volume. Its files outlive pods, but not a restart of the machine.
//!
//! Configuration: `maxVolumes`.
use sampan_sdk::{
    Value,
    storage::{
        Backing, Description, Driver, Layout, MIB, Node, Request, Room, check_request, description, max_volumes,
    },
};

#[derive(Default)]
pub struct Memory {
    max_volumes: Option<u32>,
}

impl Driver for Memory {
    fn describe() -> Description {
        description("volume-memory", env!("CARGO_PKG_VERSION"), "A tmpfs for each volume.")
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        max_volumes(config).map(|most| self.max_volumes = most)
    }

    fn create(&self, request: &Request) -> Result<Layout, String> {
        check_request(&request.volume, &[])?;
        Ok(Layout {
            backing: Backing::Memory,
            bytes: size(request)?,
        })
    }

    fn expand(&self, request: &Request, _: &Layout) -> Result<u64, String> {
        size(request)
    }

    fn capacity(&self, request: &Request) -> Result<Room, String> {
        Ok(Room {
            bytes: Some(largest(&request.node)?),
            volumes: self.max_volumes,
        })
    }
}

/// Half of the memory is Linux's default limit of a tmpfs: killing processes does not free its pages.
fn largest(node: &Node) -> Result<u64, String> {
    if !node.can_mount {
        return Err("a tmpfs needs root: run the node as root, or use the class local".to_owned());
    }
    Ok(node.memory_bytes / 2)
}

fn size(Request { volume, node, .. }: &Request) -> Result<u64, String> {
    let most = largest(node)?;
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
    use sampan_sdk::testing::storage::{conformance, request};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Memory>(&[]);
    }

    #[test]
    fn a_volume_leaves_half_of_the_memory() {
        let create = |bytes| Memory::default().create(&request(bytes, &[]));
        assert!(create(8 << 30).is_ok());
        assert!(create(9 << 30).unwrap_err().ends_with("8192Mi"));
    }
}
