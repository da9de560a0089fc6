//! `snapshot`: saves the cluster's state to a file, lists and inspects such files, and restores them as a new cluster.
mod files;
mod save;

pub use save::save_with_keys;

use super::version;
use crate::{
    Binary,
    snapshot_args::{RestoreArgs, SourceArgs},
};
use anyhow::Result;
use clap::{Args, Subcommand};
use sampan_output::{formats::Format, progress::size, tabwriter};
use sampan_session::Global;
use sampan_snapshot_file::{Contents, S3Args, SnapshotFile};
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "Examples:
  sampan snapshot save /backup/monday.snap
  sampan snapshot save - | ssh vault 'cat > monday.snap'
  sampan snapshot inspect /backup/monday.snap
  sampan snapshot restore /backup/monday.snap --data-dir /srv/sampan
  sampan up --data-dir /srv/sampan";

const SAVE: &str = "A snapshot contains all objects, including Secrets, all plugins, and all writes that completed before. \
    The cluster keeps running. The file is encrypted: unless you name a key, to your own ~/.sampan/snapshot.key, which is created \
    if needed, and to the keys of the server's scheduled snapshots. With a named key or --with-keys it also contains the \
    cluster's keys: after its restore nodes reconnect and pods run on, and its reader can act as the cluster's authority.

Examples:
  sampan snapshot save --force /backup/latest.snap
  sampan snapshot save monday.snap --recipient \"$(age-keygen -y backup.key)\"
  sampan snapshot save s3://backups/monday.snap --passphrase-file phrase.txt";

const RESTORE: &str = "The result is a cluster with a single server and no join tokens; the other servers join again. \
    First stop the old servers. If the snapshot has the cluster's keys, nodes and contexts go on working, and pods run on, \
    unless the authority was rotated since. Without the keys the cluster has a new CA: `sampan up` writes a new context, and \
    each node must join again with --rejoin.

Examples:
  sampan snapshot restore monday.snap --data-dir /srv/sampan
  sampan snapshot restore s3://backups/monday.snap --identity backup.key
  sampan snapshot restore monday.snap --without-keys --data-dir /tmp/drill --cluster-name drill
  sampan up --data-dir /srv/sampan";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    what: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Save the cluster's state to a file
    #[command(after_help = SAVE)]
    Save(save::SaveArgs),
    /// List the snapshots in a directory or in S3, oldest first
    #[command(
        visible_alias = "ls",
        after_help = "Examples:\n  sampan snapshot list\n  sampan snapshot list s3://backups/lab"
    )]
    List {
        /// A directory, or s3://BUCKET/PREFIX [default: `snapshots` in the data directory]
        #[arg(value_name = "PLACE")]
        place: Option<PathBuf>,
        #[command(flatten)]
        s3: S3Args,
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Verify a snapshot and show its contents
    #[command(
        after_help = "Examples:\n  sampan snapshot inspect monday.snap\n  sampan snapshot inspect monday.snap -o json"
    )]
    Inspect {
        #[command(flatten)]
        source: SourceArgs,
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Restore a snapshot as a new cluster, which `sampan up` starts
    #[command(after_help = RESTORE)]
    Restore(RestoreArgs),
}

pub async fn run(args: SnapshotArgs, global: &Global, binary: &dyn Binary) -> Result<()> {
    match args.what {
        SnapshotCommand::Save(args) => save::run(&args, &global.session()?).await,
        SnapshotCommand::List { place, s3, output } => {
            let place = place.map_or_else(|| binary.snapshot_dir(), Ok)?;
            files::list(place, &s3, output.as_ref()).await
        }
        SnapshotCommand::Inspect { source, output } => {
            inspect(&source.read(binary.snapshot_key_files()).await?, output.as_ref())
        }
        SnapshotCommand::Restore(args) => binary.restore_snapshot(args).await,
    }
}

fn inspect(file: &SnapshotFile, output: Option<&Format>) -> Result<()> {
    let seen = &file.contents;
    let members: Vec<_> = seen
        .members
        .iter()
        .map(|member| json!({"id": member.id, "name": member.name, "address": member.address}))
        .collect();
    let value = json!({"file": file.path.display().to_string(), "bytes": seen.bytes, "checksum": "ok",
        "encrypted": file.is_encrypted, "clusterKeys": file.keys.is_some(),
        "cluster": seen.cluster_name, "clusterID": seen.cluster, "revision": seen.revision,
        "raft": {"term": seen.term, "index": seen.index, "voters": seen.voters}, "members": members,
        "objects": seen.objects, "blobs": {"count": seen.blobs, "bytes": seen.blob_bytes}});
    version::print(output, &value, || text(file, seen))
}

fn text(file: &SnapshotFile, seen: &Contents) -> String {
    let members: Vec<String> = seen
        .members
        .iter()
        .map(|member| format!("{} ({})", member.name, member.address))
        .collect();
    let mut text = format!(
        "File:\t{}, {}, checksum ok\nCluster:\t{}\nID:\t{}\nRevision:\t{}\nRaft:\tterm {}, index {}\nMembers:\t{}\n\
         Encrypted:\t{}\nCluster's keys:\t{}\nPlugins' bytes:\t{} in {}\nObjects:\t{}\n",
        file.path.display(),
        size(seen.bytes),
        seen.cluster_name,
        seen.cluster,
        seen.revision,
        seen.term,
        seen.index,
        members.join(", "),
        if file.is_encrypted { "yes" } else { "no" },
        if file.keys.is_some() { "yes" } else { "no" },
        size(seen.blob_bytes),
        seen.blobs,
        seen.objects.values().sum::<u64>(),
    );
    for (resource, count) in &seen.objects {
        text.push_str(&format!("  {resource}\t{count}\n"));
    }
    tabwriter::align(&text, 2)
}
