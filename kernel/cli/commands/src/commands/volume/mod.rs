//! `volume`: lists the volumes of claims with their use, reads and writes their files, moves them between nodes, backs
//! them up, and erases deleted ones.
mod backup;
mod deleted;
mod files;
mod list;
mod moving;

use anyhow::Result;
use clap::{Args, Subcommand};
use sampan_api::{Key, storage};
use sampan_session::Session;
use std::time::Duration;

const EXAMPLES: &str = "Examples:
  sampan volume ls -A
  sampan volume browse data-db-0 /etc
  sampan volume export data-db-0 db.tar
  sampan volume move data-db-0 --to n2 --evict
  sampan volume erase data-db-1
  sampan volume backup ls data-db-0
  sampan volume restore data-db-0 --replace";

/// Interval in which commands read an object that they wait for.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct VolumeArgs {
    #[command(subcommand)]
    command: VolumeCommand,
}

#[derive(Debug, Subcommand)]
enum VolumeCommand {
    /// List claims with their nodes and the space that they use, and the deleted volumes that nodes keep
    #[command(visible_alias = "list")]
    Ls(list::ListArgs),
    /// List a directory of a claim's volume, or print a file
    Browse(files::BrowseArgs),
    /// Write the files of a claim's volume as a tar archive
    Export(files::ExportArgs),
    /// Unpack a tar archive into a claim's volume
    Import(files::ImportArgs),
    /// Move a claim's volume to another node
    Move(moving::MoveArgs),
    /// Erase the data of deleted volumes now, which nodes otherwise keep for a day
    Erase(deleted::EraseArgs),
    /// Back up claims with restic, and list their backups
    Backup(backup::BackupArgs),
    /// Restore a backup into a claim
    Restore(Box<backup::RestoreArgs>),
}

pub async fn run(args: VolumeArgs, session: &Session) -> Result<()> {
    match args.command {
        VolumeCommand::Ls(args) => list::run(&args, session).await,
        VolumeCommand::Browse(args) => files::browse(args, session).await,
        VolumeCommand::Export(args) => files::export(args, session).await,
        VolumeCommand::Import(args) => files::import(args, session).await,
        VolumeCommand::Erase(args) => deleted::erase(&args, session).await,
        VolumeCommand::Backup(args) => backup::run(args, session).await,
        VolumeCommand::Restore(args) => backup::restore(&args, session).await,
        VolumeCommand::Move(args) => moving::run(&args, session).await,
    }
}

fn claim_key(name: &str, session: &Session) -> Key {
    Key::new(
        storage::CLAIMS,
        &session.namespace,
        name.strip_prefix("pvc/").unwrap_or(name),
    )
}
