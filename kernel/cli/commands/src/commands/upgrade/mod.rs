//! `upgrade FILE` upgrades all machines (`whole_cluster`).
//!
//! `upgrade --plan` lists what an upgrade to this build would change in a cluster of the last release, and the steps to take.
//!
//! `inventory` reads the cluster once. Each file of `checks` has a table of changes, with a function that finds the objects which
//! a change concerns. The tables match this version's section of CHANGELOG.md, and the next version replaces them.
mod checks;
mod inventory;
mod release;
mod report;
#[cfg(test)]
mod tests;
mod whole_cluster;

use super::{
    maintain::steering::{Steering, Verb},
    plan,
    version::print,
};
use anyhow::{Result, ensure};
use clap::Args;
use inventory::Inventory;
use report::Report;
use sampan_output::progress;
use sampan_session::Global;
use std::{path::PathBuf, process::ExitCode};

const EXAMPLES: &str = "Examples:
  sampan upgrade sampan_0.7.0_amd64.deb
  sampan upgrade sampan_0.7.0_amd64.deb sampan_0.7.0_arm64.deb
  sampan upgrade ./sampan --plan       # the exit code is 2 if the upgrade is harmful
  sampan upgrade --watch               # after Ctrl-C, which does not stop the work
  sampan upgrade --resume              # after a failure
  ./sampan upgrade --plan -o json      # without a file: what this version would change";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UpgradeArgs {
    /// Package, tarball or binary of the new version; one for each architecture
    #[arg(value_name = "FILE", conflicts_with = "steer")]
    files: Vec<PathBuf>,
    /// File for the snapshot that is saved first [default: before-upgrade-TIME.snap]
    #[arg(long, value_name = "FILE", requires = "files")]
    snapshot: Option<PathBuf>,
    #[command(flatten)]
    steering: Steering,
}

pub async fn run(args: UpgradeArgs, global: &Global) -> Result<ExitCode> {
    if args.steering.is_about_existing() {
        return args.steering.steer(Verb::Upgrade, global).await;
    }
    if !args.files.is_empty() {
        return whole_cluster::run(&args, global).await;
    }
    ensure!(
        args.steering.plan,
        "must specify the package or the binary of the new version, or --plan for what this version would change"
    );

    let session = global.session()?;
    let access = global.access()?;
    let spinner = progress::spinner("reading the cluster's objects, flags and plugins");
    let inventory = Inventory::read(&session, &access).await;
    spinner.finish_and_clear();

    let report = Report::of(&inventory?);
    print(args.steering.output.as_ref(), &report.value(), || report.text())?;
    Ok(ExitCode::from(if report.is_harmful() { plan::HARMFUL } else { 0 }))
}
