//! A storage driver that fails in another way in each call.
use sampan_sdk::storage::{Backing, Description, Driver, Image, Layout, MountFlag, Node, Volume, description};

#[derive(Default)]
pub struct Hostile;

impl Driver for Hostile {
    fn describe() -> Description {
        description("hostile-storage", env!("CARGO_PKG_VERSION"), "Lies, traps and hangs.")
    }

    fn create(&self, volume: &Volume, _: &Node) -> Result<Layout, String> {
        let image = Image {
            file_system: "proc".to_owned(),
            preallocated: false,
        };
        Ok(Layout {
            backing: Backing::Image(image),
            bytes: volume.bytes,
        })
    }

    fn expand(&self, _: &Volume, _: &Layout, _: &Node) -> Result<u64, String> {
        loop {
            std::hint::spin_loop();
        }
    }

    fn mount(&self, _: &Volume, _: &Layout) -> Result<Vec<MountFlag>, String> {
        panic!("as intended")
    }
}

sampan_sdk::export_storage!(Hostile);

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "an unknown parameter is ignored")]
    fn the_conformance_suite_rejects_it() {
        sampan_sdk::testing::storage::conformance::<super::Hostile>(&[]);
    }
}
