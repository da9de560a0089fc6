//! The standard streams, and the terminal's mode and size.
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::{
    fs::File,
    io::{self, Read, Write, stdin},
    os::fd::AsFd,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Makes the terminal show colours and move its cursor, which those of Unix always do.
pub fn enable_escape_codes() {}

/// Returns a stream without its buffer.
pub fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Returns stdin for a remote process.
pub fn input() -> io::Result<Box<dyn Read + Send>> {
    crate::enlarge_pipe(&stdin());
    Ok(Box::new(duplicate(stdin())?))
}

/// Returns stdout or stderr for a remote process: it takes any bytes, and shows them at once.
pub fn output(stream: impl AsFd) -> io::Result<Box<dyn Write + Send>> {
    crate::enlarge_pipe(&stream);
    Ok(Box::new(duplicate(stream)?))
}

/// Keeps the terminal on stdin in raw mode until it is dropped.
pub struct RawMode(Termios);

impl RawMode {
    pub fn enter() -> io::Result<Self> {
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(RawMode(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

/// Returns the terminal's width and height.
pub fn size() -> Option<(u16, u16)> {
    tcgetwinsize(stdin()).ok().map(|size| (size.ws_col, size.ws_row))
}

/// The changes of the terminal's size.
pub struct Resizes(Signal);

impl Resizes {
    pub fn watch() -> io::Result<Self> {
        signal(SignalKind::window_change()).map(Resizes)
    }

    pub async fn recv(&mut self) {
        self.0.recv().await;
    }
}
