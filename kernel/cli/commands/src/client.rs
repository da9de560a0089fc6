//! The client's side of [`Binary`]: it refuses or skips the steps that need Linux.
use crate::{
    binary::{Binary, NEEDS_LINUX, Step},
    snapshot_args::RestoreArgs,
};
use anyhow::{Result, bail};
use sampan_authoring::plugin_test::Precompiled;
use sampan_session::contexts::Access;
use sampan_tls::Request;
use std::path::{Path, PathBuf};

/// The binary without the code of servers and nodes.
pub(crate) struct Client;

impl Binary for Client {
    fn command(&self) -> clap::Command {
        crate::cli::command()
    }

    fn snapshot_dir(&self) -> Result<PathBuf> {
        bail!("must specify a directory, or s3://BUCKET/PREFIX")
    }

    fn snapshot_key_files(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    fn restore_snapshot(&self, _: RestoreArgs) -> Step<'_, ()> {
        Box::pin(async { bail!("`sampan snapshot restore` writes a server's data directory, so it {NEEDS_LINUX}") })
    }

    fn sign(&self, _: &Path, _: &Access, _: &Request) -> Result<String> {
        bail!("--data-dir reads a server's keys, so it {NEEDS_LINUX}")
    }

    /// The client has no WASI, so it leaves the check to the nodes.
    fn check_wasm(&self, _: &[u8]) -> Result<Option<String>> {
        Ok(None)
    }

    /// The client stays small without machine code.
    fn precompiled(&self) -> Precompiled {
        Precompiled::default()
    }

    fn run_again_on_throwaway_cluster(&self, _: &str) -> Result<std::process::ExitCode> {
        bail!("name a cluster with --context: a throwaway cluster {NEEDS_LINUX}")
    }
}
