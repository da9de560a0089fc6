//! A storage driver: small volumes are images, whose size is enforced, and large ones are directories.
use sampan_sdk::storage::{
    Backing, Description, Driver, Image, Layout, MIB, Request, check_request, description,
};

const LARGEST_IMAGE: u64 = 1024 * MIB;

#[derive(Default)]
pub struct PolicyName;

impl Driver for PolicyName {
    fn describe() -> Description {
        description("policy-name", env!("CARGO_PKG_VERSION"), "Images for small volumes.")
    }

    fn create(&self, Request { volume, node, .. }: &Request) -> Result<Layout, String> {
        check_request(volume, &[])?;
        let bytes = volume.bytes.next_multiple_of(16 * MIB);
        let image = Image {
            file_system: "ext4".to_owned(),
            preallocated: true,
        };
        let has_images = node.can_mount && node.file_systems.contains(&image.file_system);
        let backing = if has_images && bytes <= LARGEST_IMAGE {
            Backing::Image(image)
        } else {
            Backing::Directory
        };
        Ok(Layout { backing, bytes })
    }

    fn expand(&self, request: &Request, _: &Layout) -> Result<u64, String> {
        Ok(request.volume.bytes.next_multiple_of(16 * MIB))
    }
}

sampan_sdk::export_storage!(PolicyName);

#[cfg(test)]
mod tests {
    #[test]
    fn it_keeps_the_contract() {
        sampan_sdk::testing::storage::conformance::<super::PolicyName>(&[]);
    }
}
