//! `snapshot`: saves the cluster's state to a file, inspects such files, and restores them as a new cluster.
use super::version;
use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand};
use sampan_api::rpc;
use sampan_daemon::{
    backup::{self, ChecksumVerifier, Contents, Names},
    up,
};
use sampan_formats::Format;
use sampan_output::{
    progress::{self, size},
    tabwriter, terminal,
};
use sampan_session::{Global, Session, atomic_file::AtomicFile};
use serde_json::json;
use std::{
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout between two messages of the stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

const EXAMPLES: &str = "Examples:
  sampan snapshot save /backup/monday.snap
  sampan snapshot save - | ssh vault 'cat > monday.snap'
  sampan snapshot inspect /backup/monday.snap
  sampan snapshot restore /backup/monday.snap --data-dir /srv/sampan
  sampan up --data-dir /srv/sampan";

const SAVE: &str =
    "A snapshot contains all objects, including Secrets, and all plugins: protect it accordingly. The cluster \
    keeps running, and the snapshot contains all writes that completed before.

Examples:
  sampan snapshot save /backup/monday.snap
  sampan snapshot save --force /backup/latest.snap
  sampan snapshot save - | gzip > monday.snap.gz";

const RESTORE: &str = "The result is a new cluster with a single server, a new CA and no join tokens; `sampan up` \
    writes a new context for it. Other servers and nodes must join again with new tokens and --rejoin. A node's \
    object stays NotReady until you delete it, which must happen before the machine joins again under the same name. \
    First stop the old cluster's servers, nodes and pods; otherwise its pods run in both clusters.

Examples:
  sampan snapshot restore monday.snap --data-dir /srv/sampan
  sampan snapshot restore monday.snap --data-dir /tmp/drill --name drill --cluster-name drill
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
    Save {
        /// File to write; - means stdout
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Overwrite an existing file
        #[arg(long)]
        force: bool,
    },
    /// Verify a snapshot and show its contents
    #[command(
        after_help = "Examples:\n  sampan snapshot inspect monday.snap\n  sampan snapshot inspect monday.snap -o json"
    )]
    Inspect {
        /// The snapshot
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Restore a snapshot as a new cluster, which `sampan up` starts
    #[command(after_help = RESTORE)]
    Restore {
        /// The snapshot
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Data directory of the new cluster: empty or to be created [default: that of `sampan up`]
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
        /// Name of this machine in the new cluster [default: the host name]
        #[arg(long)]
        name: Option<String>,
        /// Name of the new cluster and of its context [default: that in the snapshot]
        #[arg(long)]
        cluster_name: Option<String>,
    },
}

pub async fn run(args: SnapshotArgs, global: &Global) -> Result<()> {
    match args.what {
        SnapshotCommand::Save { file, .. } if file == Path::new("-") => to_stdout(&global.session()?).await,
        SnapshotCommand::Save { file, force } => save(&file, force, &global.session()?).await,
        SnapshotCommand::Inspect { file, output } => inspect(&file, output.as_ref()),
        SnapshotCommand::Restore {
            file,
            data_dir,
            name,
            cluster_name,
        } => {
            let named = |name: Option<String>| name.map(|name| up::node_name(&name)).transpose();
            let names = Names {
                name: named(name)?,
                cluster_name: named(cluster_name)?,
            };
            restore(&file, &up::data_dir(data_dir.as_deref())?, names)
        }
    }
}

/// Metadata of a received snapshot.
#[derive(Default)]
struct Saved {
    cluster: String,
    revision: u64,
    bytes: u64,
}

/// Writes the snapshot that the server streams, and verifies its checksum.
async fn receive(session: &Session, out: &mut impl Write) -> Result<Saved> {
    let request = rpc::SnapshotRequest::default();
    let mut stream = session.once(session.cluster().snapshot(request)).await?;
    let bar = progress::stream("snapshot");
    let mut check = ChecksumVerifier::default();
    let mut saved = Saved::default();
    loop {
        let next = tokio::time::timeout(IDLE_TIMEOUT, stream.message()).await;
        let next = next.map_err(|_| anyhow!("timed out: no data from {} for {IDLE_TIMEOUT:?}", session.server))?;
        let Some(piece) = next.map_err(|status| session.error(status))? else {
            break;
        };
        if saved.cluster.is_empty() {
            (saved.cluster, saved.revision) = (piece.cluster, piece.revision);
        }
        check.push(&piece.data);
        out.write_all(&piece.data).context("cannot write the snapshot")?;
        bar.inc(piece.data.len() as u64);
    }
    bar.finish_and_clear();
    out.flush().context("cannot write the snapshot")?;
    saved.bytes = check
        .finish()
        .map_err(|error| anyhow!("the received snapshot is invalid: {error}"))?;
    Ok(saved)
}

async fn to_stdout(session: &Session) -> Result<()> {
    let mut out = std::io::stdout();
    if out.is_terminal() {
        bail!(
            "refusing to write a binary snapshot to a terminal: specify a file, or use a pipe as in `sampan snapshot \
             save - | …`"
        );
    }
    let saved = receive(session, &mut out).await?;
    terminal::note(&format!(
        "revision {} of {}, {}",
        saved.revision,
        saved.cluster,
        size(saved.bytes)
    ));
    Ok(())
}

async fn save(file: &Path, force: bool, session: &Session) -> Result<()> {
    let mut temporary = AtomicFile::begin(file, ".snapshot-", force)?;
    let saved = tokio::select! {
        saved = receive(session, temporary.file()) => saved?,
        _ = tokio::signal::ctrl_c() => bail!("interrupted: no file written"),
    };
    temporary.keep()?;
    println!(
        "{}: revision {} of {}, {}",
        file.display(),
        saved.revision,
        saved.cluster,
        size(saved.bytes)
    );
    Ok(())
}

fn inspect(file: &Path, output: Option<&Format>) -> Result<()> {
    let seen = backup::inspect(file)?;
    let members: Vec<_> = seen
        .members
        .iter()
        .map(|member| json!({"id": member.id, "name": member.name, "address": member.address}))
        .collect();
    let value = json!({"file": file.display().to_string(), "bytes": seen.bytes, "checksum": "ok",
        "cluster": seen.cluster_name, "clusterID": seen.cluster, "revision": seen.revision,
        "raft": {"term": seen.term, "index": seen.index, "voters": seen.voters}, "members": members,
        "objects": seen.objects, "blobs": {"count": seen.blobs, "bytes": seen.blob_bytes}});
    version::print(output, &value, || text(file, &seen))
}

fn text(file: &Path, seen: &Contents) -> String {
    let members: Vec<String> = seen
        .members
        .iter()
        .map(|member| format!("{} ({})", member.name, member.address))
        .collect();
    let mut text = format!(
        "File:\t{}, {}, checksum ok\nCluster:\t{}\nID:\t{}\nRevision:\t{}\nRaft:\tterm {}, index {}\nMembers:\t{}\n\
         Plugins' bytes:\t{} in {}\nObjects:\t{}\n",
        file.display(),
        size(seen.bytes),
        seen.cluster_name,
        seen.cluster,
        seen.revision,
        seen.term,
        seen.index,
        members.join(", "),
        size(seen.blob_bytes),
        seen.blobs,
        seen.objects.values().sum::<u64>(),
    );
    for (resource, count) in &seen.objects {
        text.push_str(&format!("  {resource}\t{count}\n"));
    }
    tabwriter::align(&text, 2)
}

fn restore(file: &Path, data: &Path, names: Names) -> Result<()> {
    let restored = backup::restore(file, data, names).context("cannot restore the snapshot")?;
    let objects: u64 = restored.contents.objects.values().sum();
    println!(
        "{}: cluster \"{}\" ({}) restored from revision {} of {}, {objects} objects",
        data.display(),
        restored.cluster_name,
        restored.cluster,
        restored.contents.revision,
        restored.contents.cluster,
    );
    println!("start it with `sampan up --data-dir {}`", data.display());
    let nodes = restored.contents.objects.get("nodes").copied().unwrap_or_default();
    if nodes > 0 {
        terminal::warn(&format!(
            "{nodes} nodes of the snapshot must join again: `sampan delete node NAME`, then `sampan join \
             HOST:PORT --token TOKEN --rejoin` on the machine, which keeps its volumes and images. Do not delete the node \
             of this machine"
        ));
    }
    Ok(())
}
