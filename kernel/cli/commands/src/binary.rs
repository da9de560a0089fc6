//! The differences between the client and the Linux binary, which also has the code of servers and nodes.
use crate::snapshot_args::RestoreArgs;
use anyhow::Result;
use sampan_authoring::plugin_test::Precompiled;
use sampan_session::contexts::Access;
use sampan_tls::Request;
use std::{
    path::{Path, PathBuf},
    pin::Pin,
    process::ExitCode,
};

/// The commands that only the Linux binary parses.
pub(crate) const NODE_COMMANDS: [&str; 7] = ["cluster", "demo", "doctor", "install", "join", "uninstall", "up"];

pub(crate) const NEEDS_LINUX: &str = "needs the full sampan for Linux, and this is only the client: install that, if need be in a virtual machine or WSL 2";

/// An asynchronous step of a command.
pub type Step<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// The steps of commands that depend on the binary.
pub trait Binary {
    /// Returns all commands, for completions and manual pages.
    fn command(&self) -> clap::Command;

    /// Returns the default directory of this machine's scheduled snapshots.
    fn snapshot_dir(&self) -> Result<PathBuf>;

    /// Returns the files that may have the key of the snapshots of this machine's server.
    fn snapshot_key_files(&self) -> Vec<PathBuf>;

    fn restore_snapshot(&self, args: RestoreArgs) -> Step<'_, ()>;

    /// Signs the context's next certificate with the CA in a server's data directory.
    fn sign(&self, data: &Path, access: &Access, request: &Request) -> Result<String>;

    /// Refuses Wasm that nodes cannot run, and may return a warning.
    fn check_wasm(&self, bytes: &[u8]) -> Result<Option<String>>;

    /// Returns the machine code of the built-in plugins.
    fn precompiled(&self) -> Precompiled;

    /// Runs this command line, with one more flag, in a process whose environment names a throwaway cluster without root.
    fn run_again_on_throwaway_cluster(&self, flag: &str) -> Result<ExitCode>;
}
