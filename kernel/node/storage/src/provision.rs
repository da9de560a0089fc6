//! Creates, expands, copies and deletes volumes as their drivers decide. All functions block.
use super::{
    Storage, StorageError,
    drivers::Driver,
    store::{Entry, Record},
};
use sampan_node_plugins::storage::{Backing, Layout, Removal};

impl Storage {
    /// Creates a volume, empty or from other data of this node, or expands it if it exists. Returns its size.
    pub(super) fn provision(&self, driver: &Driver, source: Option<&str>) -> Result<u64, StorageError> {
        let entry = self.store.lock(&driver.volume.name)?;
        if let Some(current) = self.store.layout(&driver.volume.name)? {
            return self.expand(&entry, driver, &current);
        }
        let (source, from) = source.map(|name| self.existing(name)).transpose()?.unzip();
        let layout = driver.create(from)?;
        // A volume that no pod could mount is not created.
        let staging = driver.stage(&layout, 0)?;
        let most = driver.capacity()?.volumes;
        if !entry.admit(&driver.slot, most)? {
            return Err(StorageError::Refused(limit_reached(driver, most)));
        }
        if layout.backing == Backing::Remote {
            entry.create_remote(&layout, &staging)?;
        } else {
            entry.create(&layout, source)?;
        }
        Ok(layout.bytes)
    }

    /// Finds the data of a volume that a user wrote, or that restores a deleted one, on its driver's file server. Returns its size.
    pub(super) fn find_remote(&self, driver: &Driver, takes_archive: bool) -> Result<u64, StorageError> {
        let name = &driver.volume.name;
        let layout = driver.create(None).ok();
        let layout = layout.filter(|layout| layout.backing == Backing::Remote);
        let layout = layout.ok_or_else(|| StorageError::Missing(name.clone()))?;
        let staging = driver.stage(&layout, 0)?;
        let entry = self.store.lock(name)?;
        if takes_archive {
            entry.take_back_remote_archive(&staging)?;
        }
        entry.find_remote(&layout, &staging)?;
        Ok(layout.bytes)
    }

    /// Returns the size of the volume.
    pub(super) fn expand(&self, entry: &Entry<'_>, driver: &Driver, current: &Layout) -> Result<u64, StorageError> {
        if current.bytes >= driver.volume.bytes {
            return Ok(current.bytes);
        }
        let bytes = driver.expand(current)?;
        let flags = driver.stage(current, 0)?.plan.mount_flags;
        entry.expand(
            &Layout {
                bytes,
                ..current.clone()
            },
            &flags,
        )?;
        Ok(bytes)
    }

    /// Copies the driver's volume to the snapshot `name`. Returns its size.
    pub(super) fn snapshot(&self, name: &str, driver: &Driver) -> Result<u64, StorageError> {
        let entry = self.store.lock(name)?;
        let (source, layout) = self.existing(&driver.volume.name)?;
        driver.snapshot(&layout, name)?;
        entry.create_snapshot(&layout, source)?;
        Ok(layout.bytes)
    }

    /// Archives the driver's volume, or keeps it with this record, or erases it. Only a remote one needs its driver to exist.
    pub(super) fn delete(&self, driver: &Driver, record: Option<Record>) -> Result<(), StorageError> {
        let entry = self.store.lock(&driver.volume.name)?;
        let mut parameters = driver.volume.parameters.iter();
        let is_archived = parameters.any(|(name, value)| name == "onDelete" && value == "archive");
        let layout = self.store.layout(&driver.volume.name);

        let removal = match &layout {
            Ok(None) => return Ok(entry.delete()?),
            Ok(Some(layout)) if layout.backing == Backing::Remote || driver.plugin().is_some() => {
                driver.delete(layout)?
            }
            // No driver can be asked: the slot is empty, or the layout is damaged. The data is still archived if its
            // class says so.
            _ if is_archived => Removal::Archive,
            _ => Removal::Erase,
        };
        let record = record.filter(|_| removal == Removal::Erase);

        match (layout.ok().flatten(), record) {
            (Some(layout), record) if layout.backing == Backing::Remote => {
                let staging = driver.stage(&layout, 0)?;
                match record {
                    Some(record) => entry.keep_remote(record, &staging)?,
                    None => entry.delete_remote(removal, &staging)?,
                }
            }
            (Some(layout), Some(_)) if layout.backing == Backing::Memory => entry.delete()?,
            (_, Some(record)) => entry.keep(record.on_node())?,
            (_, None) if removal == Removal::Archive => entry.archive()?,
            (_, None) => entry.delete()?,
        }
        Ok(())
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
}

pub(super) fn limit_reached(driver: &Driver, most: Option<u32>) -> String {
    format!(
        "the node has reached the limit of {} volume(s) of the driver {}: delete one, or use another node",
        most.unwrap_or_default(),
        driver.slot
    )
}
