//! `upgrade --plan`: lists what an upgrade to this build would change in a cluster of the last release, and the steps to take.
//!
//! `inventory` reads the cluster once. Each file of `checks` has a table of changes, with a function that finds the objects which
//! a change concerns. The tables match this version's section of CHANGELOG.md, and the next version replaces them.
mod checks;
mod inventory;
mod report;
#[cfg(test)]
mod tests;

use super::{plan, version::print};
use anyhow::{Result, ensure};
use clap::Args;
use inventory::Inventory;
use report::Report;
use sampan_output::{formats::Format, progress};
use sampan_session::Global;
use std::process::ExitCode;

const EXAMPLES: &str = "Examples:
  ./sampan upgrade --plan
  ./sampan upgrade --plan -o json

Run it with the new version, before you upgrade any machine.
The exit code is 0 without harm, 2 with harm, and 1 after an error.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UpgradeArgs {
    #[arg(long, help = plan::HELP)]
    plan: bool,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse, requires = "plan")]
    output: Option<Format>,
}

pub async fn run(args: UpgradeArgs, global: &Global) -> Result<ExitCode> {
    ensure!(
        args.plan,
        "this command only plans: run `sampan upgrade --plan`, and then install the new version on one machine after the other, \
         the servers first, as docs/operations/upgrade.md of the manual describes"
    );

    let session = global.session()?;
    let access = global.access()?;
    let spinner = progress::spinner("reading the cluster's objects, flags and plugins");
    let inventory = Inventory::read(&session, &access).await;
    spinner.finish_and_clear();

    let report = Report::of(&inventory?);
    print(args.output.as_ref(), &report.value(), || report.text())?;
    Ok(ExitCode::from(if report.is_harmful() { plan::HARMFUL } else { 0 }))
}
