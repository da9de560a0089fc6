//! The steps of the client's commands that need the code of servers and nodes.
mod restore;

use anyhow::{Context, Result, anyhow};
use sampan_commands::{Binary, Precompiled, Step, snapshot_args::RestoreArgs};
use sampan_daemon::{compile, renewal, up};
use sampan_session::contexts::Access;
use sampan_tls::Request;
use std::{
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

pub struct Linux;

impl Binary for Linux {
    fn command(&self) -> clap::Command {
        crate::cli::command()
    }

    fn snapshot_dir(&self) -> Result<PathBuf> {
        Ok(up::data_dir(None)?.join("snapshots"))
    }

    fn snapshot_key_files(&self) -> Vec<PathBuf> {
        up::data_dir(None)
            .map(|data| up::snapshot_key_files(&data))
            .unwrap_or_default()
    }

    fn restore_snapshot(&self, args: RestoreArgs) -> Step<'_, ()> {
        Box::pin(restore::run(args))
    }

    fn sign(&self, data: &Path, access: &Access, request: &Request) -> Result<String> {
        renewal::sign(data, access, request)
    }

    fn check_wasm(&self, bytes: &[u8]) -> Result<Option<String>> {
        let checked = sampan_wasm::check(bytes).map_err(|error| anyhow!("{error}"))?;
        Ok(checked.warning)
    }

    fn precompiled(&self) -> Precompiled {
        compile::precompiled()
    }

    fn run_again_on_throwaway_cluster(&self, flag: &str) -> Result<ExitCode> {
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let mut command = Command::new(&program);
        command.args(["cluster", "run", "--rootless", "--"]).arg(&program);
        // This process becomes `cluster run`, so that a signal to it reaches the cluster.
        Err(command.args(std::env::args_os().skip(1)).arg(flag).exec()).context("cannot start a throwaway cluster")
    }
}
