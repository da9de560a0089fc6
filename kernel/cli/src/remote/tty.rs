//! The local terminal during a session: its mode and its size.
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use sampan_api::rpc::TerminalSize;
use std::io::{self, stdin};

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

/// Returns the size of the terminal on stdin; zeros if it is unknown.
pub fn size() -> TerminalSize {
    let size = tcgetwinsize(stdin()).map(|size| TerminalSize {
        width: size.ws_col.into(),
        height: size.ws_row.into(),
    });
    size.unwrap_or_default()
}
