//! The control events of the console, and the programs that users name.
use crate::Signal;
use std::{io, os::windows::process::CommandExt, path::Path, process::Command};
use tokio::signal::windows;

pub const EDITOR: &str = "notepad";

/// `WSAEAFNOSUPPORT`
pub const NO_ADDRESS_FAMILY: i32 = 10047;

pub fn shell(program: &str, files: &[&Path]) -> Command {
    // No path has a quote, and with /S cmd removes only the outermost pair.
    let files: String = files.iter().map(|file| format!(" \"{}\"", file.display())).collect();
    let mut shell = Command::new("cmd");
    shell.raw_arg(format!("/D /S /C \"{program}{files}\""));
    shell
}

pub enum Listener {
    Hangup(windows::CtrlClose),
    Interrupt(windows::CtrlC),
    Quit(windows::CtrlBreak),
    Terminate(windows::CtrlShutdown),
}

impl Listener {
    pub fn new(signal: Signal) -> io::Result<Self> {
        match signal {
            Signal::Hangup => windows::ctrl_close().map(Self::Hangup),
            Signal::Interrupt => windows::ctrl_c().map(Self::Interrupt),
            Signal::Quit => windows::ctrl_break().map(Self::Quit),
            Signal::Terminate => windows::ctrl_shutdown().map(Self::Terminate),
        }
    }

    pub async fn recv(&mut self) -> Option<()> {
        match self {
            Self::Hangup(events) => events.recv().await,
            Self::Interrupt(events) => events.recv().await,
            Self::Quit(events) => events.recv().await,
            Self::Terminate(events) => events.recv().await,
        }
    }
}

/// Windows has no such signal: a write to a closed pipe always returns an error.
pub fn restore_sigpipe() {}

pub fn ignore_sigpipe() {}

pub fn is_sighup_ignored() -> bool {
    false
}
