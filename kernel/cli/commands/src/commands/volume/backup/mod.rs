//! `volume backup` and `volume restore`: write the objects of the controller `volume-backup`, and follow them.
mod controller;
mod listing;
mod repository;
mod restore;
mod schedule;

pub use restore::{RestoreArgs, restore};

use anyhow::Result;
use clap::{Args, Subcommand};
use sampan_session::Session;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan volume backup schedule nightly --all -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env
  sampan volume backup now nightly
  sampan volume backup ls data-db-0
  sampan get backupschedules -A
  sampan delete backupschedule nightly    # the backups stay")]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Set the destination, the schedule and the retention for some claims, and take their first backup
    Schedule(Box<schedule::ScheduleArgs>),
    /// Back up the claims of a schedule at once
    Now(schedule::NowArgs),
    /// List the backups of a claim
    #[command(visible_alias = "list")]
    Ls(Box<listing::ListArgs>),
}

pub async fn run(args: BackupArgs, session: &Session) -> Result<()> {
    match args.command {
        BackupCommand::Schedule(args) => schedule::set(&args, session).await,
        BackupCommand::Now(args) => schedule::now(&args, session).await,
        BackupCommand::Ls(args) => listing::print(&args, session).await,
    }
}
