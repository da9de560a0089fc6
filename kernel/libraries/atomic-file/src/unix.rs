//! Private files and synced directories on Linux and macOS.
use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

/// Creates a directory and its parents, with mode 0700.
pub fn private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

pub fn create_private(path: &Path, is_new: bool) -> io::Result<File> {
    let mut options = File::options();
    options.create(true).truncate(true).create_new(is_new);
    options.read(true).write(true).mode(0o600).open(path)
}

pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
