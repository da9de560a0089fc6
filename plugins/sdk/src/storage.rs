//! The storage world: decides how a node keeps and mounts the volumes of a StorageClass.
//!
//! A [`Driver`] receives a volume and facts about the node, and returns a [`Layout`]. The node creates, mounts, copies
//! and deletes. [`crate::testing::storage::conformance`] tests a driver against the contract.
pub use crate::scheduler::{Description, description};

/// The generated bindings, for drivers that implement the contract directly.
#[doc(hidden)]
pub use world_storage as bindings;

pub use bindings::sampan::storage::types::{AccessMode, Backing, Image, Layout, MountFlag, Node, Volume};

use crate::Value;

/// The size of an image is a multiple of this.
pub const MIB: u64 = 1 << 20;

const MOUNT_FLAGS: [(&str, MountFlag); 5] = [
    ("noatime", MountFlag::Noatime),
    ("nodiratime", MountFlag::Nodiratime),
    ("noexec", MountFlag::Noexec),
    ("sync", MountFlag::Sync),
    ("lazytime", MountFlag::Lazytime),
];

/// A storage driver. Each call gets a fresh instance. Errors are messages for users; the node calls again later.
pub trait Driver: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default any key is refused.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns the layout of a new, empty volume.
    ///
    /// # Errors
    /// If the driver cannot serve the request on this node; [`check_request`] finds the usual reasons.
    fn create(&self, volume: &Volume, node: &Node) -> Result<Layout, String>;

    /// Returns the new size of a volume that requests more than it has.
    ///
    /// # Errors
    /// If the volume cannot grow that much.
    fn expand(&self, volume: &Volume, current: &Layout, node: &Node) -> Result<u64, String>;

    /// Returns the layout of a new volume that begins as a copy. By default it is that of an empty one.
    ///
    /// # Errors
    /// If the source does not fit into that layout.
    fn create_from(&self, volume: &Volume, source: &Layout, node: &Node) -> Result<Layout, String> {
        let layout = self.create(volume, node)?;
        let (from, to) = (&image(source)?.file_system, &image(&layout)?.file_system);
        if from != to {
            return Err(format!(
                "the source has {from} and the class {to}: use the class of the source"
            ));
        }
        if layout.bytes < source.bytes {
            return Err(format!(
                "the source has {}Mi: request at least that",
                source.bytes / MIB
            ));
        }
        Ok(layout)
    }

    /// Returns the flags of a volume's mount. By default they are its mount options.
    ///
    /// # Errors
    /// If an option is not supported.
    fn mount(&self, volume: &Volume, current: &Layout) -> Result<Vec<MountFlag>, String> {
        if current.backing == Backing::Directory && !volume.mount_options.is_empty() {
            return Err("a directory has no mount options: remove them, or use the driver image".to_owned());
        }
        let flag = |option: &String| {
            let found = MOUNT_FLAGS.iter().find(|(name, _)| name == option);
            found.map(|(_, flag)| *flag).ok_or_else(|| {
                let known = MOUNT_FLAGS.map(|(name, _)| name).join(", ");
                format!("the mount option \"{option}\" is not one of {known}")
            })
        };
        let is_implied = |option: &str| ["nodev", "nosuid", "relatime", "rw"].contains(&option);
        volume
            .mount_options
            .iter()
            .filter(|option| !is_implied(option))
            .map(flag)
            .collect()
    }

    /// Agrees to a snapshot. By default every image can have one.
    ///
    /// # Errors
    /// If the volume cannot be copied.
    fn snapshot(&self, _volume: &Volume, current: &Layout, _node: &Node) -> Result<(), String> {
        image(current).map(drop)
    }
}

fn image(layout: &Layout) -> Result<&Image, String> {
    match &layout.backing {
        Backing::Image(image) => Ok(image),
        _ => Err("only images have snapshots and clones: use the class image".to_owned()),
    }
}

/// Returns a parameter of a volume's class.
pub fn parameter<'a>(volume: &'a Volume, name: &str) -> Option<&'a str> {
    let found = volume.parameters.iter().find(|(key, _)| key == name);
    found.map(|(_, value)| value.as_str())
}

/// Checks that a volume has no other parameters than these, and is for one node.
///
/// # Errors
/// Returns a message for users.
pub fn check_request(volume: &Volume, parameters: &[&str]) -> Result<(), String> {
    if let Some((key, _)) = volume
        .parameters
        .iter()
        .find(|(key, _)| !parameters.contains(&key.as_str()))
    {
        let known = if parameters.is_empty() {
            "none".to_owned()
        } else {
            parameters.join(", ")
        };
        return Err(format!(
            "unknown parameter \"{key}\" of the class: the driver has {known}"
        ));
    }
    let is_shared = |mode: &AccessMode| matches!(mode, AccessMode::ReadOnlyMany | AccessMode::ReadWriteMany);
    if volume.access_modes.iter().any(is_shared) {
        return Err("the volume is on one node: use ReadWriteOnce, which the pods of that node can share".to_owned());
    }
    Ok(())
}

/// Passes the JSON of a configuration to a driver.
#[doc(hidden)]
pub fn configure(driver: &mut impl Driver, config: &str) -> Result<(), String> {
    driver.configure(&serde_json::from_str(config).map_err(|error| format!("the config is not JSON: {error}"))?)
}

/// Exports a [`Driver`] as the plugin of this crate.
#[macro_export]
macro_rules! export_storage {
    ($driver:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::storage::{
                Driver, Layout, MountFlag, Node, Volume,
                bindings::exports::sampan::{lifecycle::lifecycle, storage::policy},
            };
            std::thread_local! {
                static DRIVER: std::cell::RefCell<$driver> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let said = <$driver as Driver>::describe();
                    lifecycle::Description {
                        name: said.name,
                        version: said.version,
                        summary: said.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    DRIVER.with_borrow_mut(|driver| $crate::storage::configure(driver, &config))
                }
            }
            impl policy::Guest for Export {
                fn create(volume: Volume, source: Option<Layout>, node: Node) -> Result<Layout, String> {
                    DRIVER.with_borrow(|driver| match &source {
                        Some(source) => driver.create_from(&volume, source, &node),
                        None => driver.create(&volume, &node),
                    })
                }
                fn expand(volume: Volume, current: Layout, node: Node) -> Result<u64, String> {
                    DRIVER.with_borrow(|driver| driver.expand(&volume, &current, &node))
                }
                fn mount(volume: Volume, current: Layout) -> Result<Vec<MountFlag>, String> {
                    DRIVER.with_borrow(|driver| driver.mount(&volume, &current))
                }
                fn snapshot(volume: Volume, current: Layout, node: Node) -> Result<(), String> {
                    DRIVER.with_borrow(|driver| driver.snapshot(&volume, &current, &node))
                }
            }
    $crate::storage::bindings::export_world!(Export with_types_in $crate::storage::bindings);
        };
    };
}
