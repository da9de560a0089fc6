//! The names and locks of files. They have no modes: a private file stays private, and others get their directory's rights.
use cap_primitives::fs::{self, DirOptions, OpenOptions};
use std::{
    fs::{File, Metadata},
    io,
    path::Path,
};

/// A colon would name a drive, or a hidden stream of another file.
pub const RESERVED: &[char] = &['/', '\\', ':', '*', '?', '"', '<', '>', '|'];

pub fn shared_mode(_: &Metadata) -> Option<u32> {
    None
}

pub fn keep_mode(_: &File, _: &Metadata) -> bool {
    false
}

pub fn keep_owner(_: &File, _: &Metadata, _: &Path) {}

/// A directory itself cannot be locked.
pub fn lock_of(dir: &Path) -> io::Result<File> {
    File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(dir.join(".sampan.lock"))
}

pub fn create_dir(dir: &File, name: &Path, _: u32) -> io::Result<()> {
    fs::create_dir(dir, name, &DirOptions::new())
}

pub fn create_replacement(dir: &File, temporary: &Path, _: &Path, _: u32) -> io::Result<File> {
    fs::open(dir, temporary, OpenOptions::new().write(true).create_new(true))
}
