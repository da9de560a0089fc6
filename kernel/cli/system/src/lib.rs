//! The client's use of its operating system. `unix/` (Linux and macOS) and `windows/` have the same interface, which
//! `unix/` documents.
pub mod messages;
#[cfg_attr(unix, path = "unix/mod.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
mod native;

pub use native::{files, process, terminal};

/// Lets a stream hold a large chunk if it is a pipe of Linux, so that its reader and its writer wait less often.
#[cfg(target_os = "linux")]
pub fn enlarge_pipe(stream: &impl std::os::fd::AsFd) {
    // This fails for other streams, and beyond the user's limit of pipe memory.
    let _ = rustix::pipe::fcntl_setpipe_size(stream, 256 << 10);
}

#[cfg(not(target_os = "linux"))]
pub fn enlarge_pipe<T>(_: &T) {}

/// A request to end, with its number on Linux and macOS.
#[derive(Clone, Copy, Debug)]
pub enum Signal {
    /// The terminal was closed.
    Hangup = 1,
    /// Ctrl-C.
    Interrupt = 2,
    /// Ctrl-\, or Ctrl-Break on Windows.
    Quit = 3,
    /// On Windows, the system shuts down.
    Terminate = 15,
}

/// The number of the signal for a write to a closed pipe.
pub const SIGPIPE: i32 = 13;
