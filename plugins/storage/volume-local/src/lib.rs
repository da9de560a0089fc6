//! The storage driver `local`: a directory for each volume. It is as fast as the node's disk and needs no root. Sizes are
//! enforced only if that disk has project quotas.
//!
//! Parameter of a class: `onDelete`. Configuration: `maxVolumes`.
use sampan_sdk::{
    Value,
    storage::{
        Backing, Description, Driver, Layout, Request, Room, check_changes, check_request, description, max_volumes,
    },
};

#[derive(Default)]
pub struct Local {
    max_volumes: Option<u32>,
}

impl Driver for Local {
    fn describe() -> Description {
        description(
            "volume-local",
            env!("CARGO_PKG_VERSION"),
            "A directory for each volume, with a project quota where the disk has them.",
        )
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        max_volumes(config).map(|most| self.max_volumes = most)
    }

    fn create(&self, Request { volume, node, .. }: &Request) -> Result<Layout, String> {
        check_request(volume, &["onDelete"])?;
        let is_limited = node.has_quotas && node.can_mount;
        Ok(Layout {
            backing: if is_limited { Backing::Quota } else { Backing::Directory },
            bytes: volume.bytes,
        })
    }

    fn expand(&self, request: &Request, _: &Layout) -> Result<u64, String> {
        Ok(request.volume.bytes)
    }

    fn modify(&self, request: &Request, current: &Layout, before: &[(String, String)]) -> Result<Layout, String> {
        check_changes(&request.volume, before, &["onDelete"]).map(|()| current.clone())
    }

    /// A directory reserves no space, so a request may exceed what is free.
    fn capacity(&self, _: &Request) -> Result<Room, String> {
        Ok(Room {
            bytes: None,
            volumes: self.max_volumes,
        })
    }
}

sampan_sdk::export_storage!(Local);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::storage::{conformance, request};

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Local>(&[]);
        conformance::<Local>(&[("onDelete", "archive")]);
    }

    #[test]
    fn a_directory_has_a_quota_where_root_can_set_one() {
        let mut request = request(1, &[]);
        request.node.has_quotas = true;
        assert_eq!(Local::default().create(&request).unwrap().backing, Backing::Quota);
        request.node.can_mount = false;
        assert_eq!(Local::default().create(&request).unwrap().backing, Backing::Directory);
    }
}
