//! Tells the copies that a move may delete from the data that exists only here.
//!
//! The PersistentVolume cannot say that: a restored snapshot may name the node that had the data before a move.
use super::{Entry, Store, found, list};
use sampan_node_plugins::storage::Backing;
use std::{
    fs::{self, File},
    io,
};

pub const SPARE: &str = "spare";

impl Entry<'_> {
    pub fn mark_spare(&self) -> io::Result<()> {
        File::create(self.dir.join(SPARE)).map(drop)
    }

    /// Ends the mark, durably.
    pub fn own(&self) -> io::Result<()> {
        match found(fs::remove_file(self.dir.join(SPARE)))? {
            Some(()) => File::open(&self.dir)?.sync_all(),
            None => Ok(()),
        }
    }
}

impl Store {
    /// Returns whether this node's disk has data of a volume that no move has made or copied.
    pub fn has_original(&self, name: &str) -> io::Result<bool> {
        let is_on_disk = self
            .layout(name)?
            .is_some_and(|layout| !matches!(layout.backing, Backing::Remote | Backing::Memory));
        Ok(is_on_disk && !self.dir(name)?.join(SPARE).try_exists()?)
    }

    /// Returns the volumes with such data. The names of snapshots, archives and unfinished copies have an underscore.
    pub fn originals(&self) -> Vec<String> {
        let names = list(&self.root).filter_map(|entry| entry.file_name().into_string().ok());
        let volumes = names.filter(|name| !name.contains('_'));
        volumes
            .filter(|name| self.has_original(name).unwrap_or(false))
            .collect()
    }
}
