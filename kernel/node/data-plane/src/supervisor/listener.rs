//! The supervisor's socket in the node's directory, which is its working directory.
use std::{
    fs, io,
    os::unix::{fs::MetadataExt, net::UnixListener},
};

pub const SOCKET: &str = "data-plane.sock";

/// The socket's name before it replaces another.
const NEW_SOCKET: &str = "data-plane.new";

pub struct Listener {
    pub socket: UnixListener,
    inode: u64,
}

impl Listener {
    /// Listens at the socket's path, in place of any other process.
    pub fn replace() -> io::Result<Self> {
        let _ = fs::remove_file(NEW_SOCKET);
        let socket = UnixListener::bind(NEW_SOCKET)?;
        socket.set_nonblocking(true)?;
        let inode = fs::metadata(NEW_SOCKET)?.ino();
        fs::rename(NEW_SOCKET, SOCKET)?;
        Ok(Listener { socket, inode })
    }

    /// Returns false if the path is gone, or leads to another process. A failing disk is no reason to stop serving.
    pub fn is_reachable(&self) -> bool {
        match fs::metadata(SOCKET) {
            Ok(found) => found.ino() == self.inode,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    pub fn remove(&self) {
        if self.is_reachable() {
            let _ = fs::remove_file(SOCKET);
        }
    }
}
