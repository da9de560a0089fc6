//! The steps of the client's commands that need the code of servers and nodes.
mod build;
mod record;
mod restore;

use anyhow::{Result, anyhow};
use sampan_authoring::args::{ReplayArgs, TestArgs};
use sampan_commands::{
    Binary, Step,
    commands::{image::BuildArgs, plugin::RecordArgs, snapshot::RestoreArgs},
};
use sampan_container::{Digest, Reference};
use sampan_daemon::{renewal, up};
use sampan_plugin_test::{replay, test_command};
use sampan_session::{Global, contexts::Access};
use sampan_tls::Request;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

pub struct Linux;

impl Binary for Linux {
    fn command(&self) -> clap::Command {
        crate::cli::command()
    }

    fn snapshot_dir(&self) -> Result<PathBuf> {
        Ok(up::data_dir(None)?.join("snapshots"))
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

    fn build_container<'a>(&self, args: &'a BuildArgs, name: &'a Reference, archive: &'a Path) -> Step<'a, Digest> {
        Box::pin(build::run(args, name, archive))
    }

    fn demo_images<'a>(&self, dir: &'a Path) -> Step<'a, Vec<PathBuf>> {
        Box::pin(async move {
            let mut archives = Vec::new();
            for image in &sampan_demo::images::ALL {
                archives.push(image.pack(dir).await?);
            }
            Ok(archives)
        })
    }

    fn test_plugin(&self, args: &TestArgs) -> Result<()> {
        test_command::run(args)
    }

    fn record_plugin<'a>(&self, args: RecordArgs, global: &'a Global) -> Step<'a, ()> {
        Box::pin(async move { record::run(args, &global.session()?).await })
    }

    fn replay_plugin(&self, args: &ReplayArgs) -> Result<ExitCode> {
        replay::run(args)
    }
}
