//! The differences between the client and the Linux binary, which also has the code of servers and nodes.
use crate::commands::{image::BuildArgs, plugin::RecordArgs, snapshot::RestoreArgs};
use anyhow::{Result, bail};
use sampan_authoring::args::{ReplayArgs, TestArgs};
use sampan_oci::{Digest, Reference};
use sampan_session::{Global, contexts::Access};
use sampan_tls::Request;
use std::{
    path::{Path, PathBuf},
    pin::Pin,
    process::ExitCode,
};

/// The commands that only the Linux binary parses.
pub(crate) const NODE_COMMANDS: [&str; 7] = ["cluster", "demo", "doctor", "install", "join", "uninstall", "up"];

pub(crate) const NEEDS_LINUX: &str =
    "needs the Linux build of sampan, and this is only the client: run it on Linux, as in a virtual machine or WSL 2";

/// An asynchronous step of a command.
pub type Step<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// The steps of commands that depend on the binary.
pub trait Binary {
    /// Returns all commands, for completions and manual pages.
    fn command(&self) -> clap::Command;

    /// Returns the default directory of this machine's scheduled snapshots.
    fn snapshot_dir(&self) -> Result<PathBuf>;

    fn restore_snapshot(&self, args: RestoreArgs) -> Step<'_, ()>;

    /// Signs the context's next certificate with the CA in a server's data directory.
    fn sign(&self, data: &Path, access: &Access, request: &Request) -> Result<String>;

    /// Refuses Wasm that nodes cannot run, and may return a warning.
    fn check_wasm(&self, bytes: &[u8]) -> Result<Option<String>>;

    /// Builds an image from a directory into an archive.
    fn build_container<'a>(&self, args: &'a BuildArgs, name: &'a Reference, archive: &'a Path) -> Step<'a, Digest>;

    /// Writes the archives of the demo's images into a directory.
    fn demo_images<'a>(&self, dir: &'a Path) -> Step<'a, Vec<PathBuf>>;

    fn test_plugin(&self, args: &TestArgs) -> Result<()>;

    fn record_plugin<'a>(&self, args: RecordArgs, global: &'a Global) -> Step<'a, ()>;

    fn replay_plugin(&self, args: &ReplayArgs) -> Result<ExitCode>;
}

/// The binary without the code of servers and nodes.
pub(crate) struct Client;

impl Binary for Client {
    fn command(&self) -> clap::Command {
        crate::cli::command()
    }

    fn snapshot_dir(&self) -> Result<PathBuf> {
        bail!("must specify a directory, or s3://BUCKET/PREFIX")
    }

    fn restore_snapshot(&self, _: RestoreArgs) -> Step<'_, ()> {
        Box::pin(async { bail!("`sampan snapshot restore` {NEEDS_LINUX}") })
    }

    fn sign(&self, _: &Path, _: &Access, _: &Request) -> Result<String> {
        bail!("--data-dir {NEEDS_LINUX}")
    }

    /// The client has no engine, so it leaves the check to the nodes.
    fn check_wasm(&self, _: &[u8]) -> Result<Option<String>> {
        Ok(None)
    }

    fn build_container<'a>(&self, _: &'a BuildArgs, _: &'a Reference, _: &'a Path) -> Step<'a, Digest> {
        Box::pin(async {
            bail!("a build from a directory {NEEDS_LINUX}, or use `docker save` and `sampan image load`")
        })
    }

    fn demo_images<'a>(&self, _: &'a Path) -> Step<'a, Vec<PathBuf>> {
        Box::pin(async { bail!("--demo {NEEDS_LINUX}") })
    }

    fn test_plugin(&self, _: &TestArgs) -> Result<()> {
        bail!("`sampan plugin test` {NEEDS_LINUX}")
    }

    fn record_plugin<'a>(&self, _: RecordArgs, _: &'a Global) -> Step<'a, ()> {
        Box::pin(async { bail!("`sampan plugin record` {NEEDS_LINUX}") })
    }

    fn replay_plugin(&self, _: &ReplayArgs) -> Result<ExitCode> {
        bail!("`sampan plugin replay` {NEEDS_LINUX}")
    }
}
