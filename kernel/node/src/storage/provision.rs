//! Creates, expands and copies volumes as their drivers decide. All functions block, and return the size of the data.
use super::{Storage, StorageError, drivers::Driver, image, store::Entry};
use sampan_sandbox::storage::{Layout, Node};
use std::io;

impl Storage {
    /// Creates a volume, empty or from other data of this node, or expands it if it exists.
    pub(super) fn provision(&self, driver: &Driver, source: Option<&str>) -> Result<u64, StorageError> {
        let entry = self.store.lock(&driver.volume.name)?;
        if let Some(current) = self.store.layout(&driver.volume.name)? {
            return self.expand(&entry, driver, &current);
        }
        let (source, from) = source.map(|name| self.existing(name)).transpose()?.unzip();
        let node = self.facts()?;
        let layout = driver.call(|plugin, volume| plugin.create(volume, from.as_ref(), &node))?;
        // A volume that no pod could mount is not created.
        driver.call(|plugin, volume| plugin.mount(volume, &layout))?;
        entry.create(&layout, source)?;
        Ok(layout.bytes)
    }

    pub(super) fn expand(&self, entry: &Entry<'_>, driver: &Driver, current: &Layout) -> Result<u64, StorageError> {
        if current.bytes >= driver.volume.bytes {
            return Ok(current.bytes);
        }
        let node = self.facts()?;
        let bytes = driver.call(|plugin, volume| plugin.expand(volume, current, &node))?;
        let flags = driver.call(|plugin, volume| plugin.mount(volume, current))?;
        entry.expand(
            &Layout {
                bytes,
                ..current.clone()
            },
            &flags,
        )?;
        Ok(bytes)
    }

    /// Copies the driver's volume to the snapshot `name`.
    pub(super) fn snapshot(&self, name: &str, driver: &Driver) -> Result<u64, StorageError> {
        let entry = self.store.lock(name)?;
        let (source, layout) = self.existing(&driver.volume.name)?;
        let node = self.facts()?;
        driver.call(|plugin, volume| plugin.snapshot(volume, &layout, &node))?;
        entry.create_snapshot(&layout, source)?;
        Ok(layout.bytes)
    }

    /// Locks data that exists. Only the creation of other data holds two locks, so there is no cycle.
    pub(super) fn existing(&self, name: &str) -> Result<(Entry<'_>, Layout), StorageError> {
        let layout = || {
            self.store
                .layout(name)?
                .ok_or_else(|| StorageError::Missing(name.to_owned()))
        };
        layout()?;
        Ok((self.store.lock(name)?, layout()?))
    }

    fn facts(&self) -> io::Result<Node> {
        let machine = rustix::system::sysinfo();
        Ok(Node {
            name: self.node.clone(),
            can_mount: !self.rootless,
            file_systems: image::file_systems(),
            free_bytes: self.store.free_bytes()?,
            memory_bytes: machine.totalram * u64::from(machine.mem_unit),
        })
    }
}
