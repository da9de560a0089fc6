//! The supervisor's socket in the node's directory.
use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd,
        unix::{fs::MetadataExt, net::UnixListener},
    },
    path::{Path, PathBuf},
};

pub const SOCKET: &str = "data-plane.sock";

/// The socket's name before it replaces another.
const NEW_SOCKET: &str = "data-plane.new";

/// Returns a path in an open directory that fits the address of a socket, however long the directory's own is.
pub fn short_path(directory: &File, name: &str) -> String {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd())
}

pub struct Listener {
    pub socket: UnixListener,
    path: PathBuf,
    inode: u64,
}

impl Listener {
    /// Listens at the socket's path, in place of any other process.
    pub fn replace(data: &Path) -> io::Result<Self> {
        let directory = File::open(data)?;
        let path = data.join(SOCKET);
        let new = short_path(&directory, NEW_SOCKET);
        let _ = fs::remove_file(&new);
        let socket = UnixListener::bind(&new)?;
        socket.set_nonblocking(true)?;
        let inode = fs::metadata(&new)?.ino();
        fs::rename(&new, short_path(&directory, SOCKET))?;
        Ok(Listener { socket, path, inode })
    }

    /// Returns false if the path is gone, or leads to another process. A failing disk is no reason to stop serving.
    pub fn is_reachable(&self) -> bool {
        match fs::metadata(&self.path) {
            Ok(found) => found.ino() == self.inode,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    pub fn remove(&self) {
        if self.is_reachable() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_unreachable_once_it_is_replaced_or_its_directory_is_moved() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("long".repeat(40));
        fs::create_dir(&data).unwrap();
        let (first, second) = (Listener::replace(&data).unwrap(), Listener::replace(&data).unwrap());
        first.remove();
        assert!(!first.is_reachable() && second.is_reachable());
        fs::rename(&data, dir.path().join("old")).unwrap();
        assert!(!second.is_reachable());
    }
}
