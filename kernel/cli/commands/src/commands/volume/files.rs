//! `volume browse`, `export` and `import`: the files of a claim, without a pod.
use super::{POLL_INTERVAL, claim_key};
use crate::any_object::metadata_of;
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use sampan_api::{rpc, storage, views::PersistentVolumeClaim};
use sampan_manifests::doc::Doc;
use sampan_output::{
    Table,
    progress::{self, size},
    terminal,
};
use sampan_session::{Session, atomic_file::AtomicFile};
use serde_json::json;
use std::{
    fs::File,
    io::{self, IsTerminal, Read, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

const CHUNK_BYTES: u64 = 256 << 10;

/// Longest wait for the volume of a new claim.
const BIND_TIMEOUT: Duration = Duration::from_secs(30);

/// The first bytes of gzip and of zstd.
const COMPRESSED: [&[u8]; 2] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd"];

#[derive(Debug, Args)]
struct ClaimArgs {
    /// The name of a PersistentVolumeClaim
    claim: String,
    /// Node through which to access a shared volume, or on which to create the volume of an unbound claim
    #[arg(long)]
    node: Option<String>,
}

impl ClaimArgs {
    fn message(&self, session: &Session) -> rpc::VolumeClaim {
        rpc::VolumeClaim {
            namespace: session.namespace.clone(),
            name: claim_key(&self.claim, session).name.to_string(),
            node: self.node.clone().unwrap_or_default(),
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan volume browse data
  sampan volume browse data /conf/app.ini")]
pub struct BrowseArgs {
    #[command(flatten)]
    claim: ClaimArgs,
    /// A directory or file in the volume
    #[arg(default_value = "/")]
    path: String,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Files are read one after the other. For a consistent copy, stop the pods that use the volume, or export \
a clone of the claim.

Examples:
  sampan volume export data data.tar
  sampan volume export data - | zstd > data.tar.zst"
)]
pub struct ExportArgs {
    #[command(flatten)]
    claim: ClaimArgs,
    /// The archive, or - for standard output
    file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
#[command(
    after_help = "No pod may use the volume. It changes only after the whole archive has arrived.

Examples:
  sampan volume import data data.tar
  tar -C site -c . | sampan volume import site - --replace"
)]
pub struct ImportArgs {
    #[command(flatten)]
    claim: ClaimArgs,
    /// The archive, or - for standard input
    file: PathBuf,
    /// Delete the files that the volume has; without it, the volume must be empty
    #[arg(long)]
    replace: bool,
}

pub async fn browse(args: BrowseArgs, session: &Session) -> Result<()> {
    let request = rpc::BrowseVolumeRequest {
        claim: Some(args.claim.message(session)),
        path: args.path,
    };
    let mut parts = session
        .retry(|| async { session.volumes().browse(request.clone()).await })
        .await?;

    let mut files = Vec::new();
    while let Some(part) = parts.message().await.map_err(|status| session.error(status))? {
        io::stdout().write_all(&part.data)?;
        files.extend(part.files);
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));

    let mut table = Table::new(["MODE", "OWNER", "SIZE", "MODIFIED", "NAME"]);
    for file in &files {
        let time = jiff::Timestamp::from_second(file.modified).unwrap_or_default();
        let arrow = if file.target.is_empty() { "" } else { " -> " };
        let name = terminal::printable(&format!("{}{arrow}{}", file.name, file.target));
        table.row([
            mode(file.mode),
            format!("{}:{}", file.uid, file.gid),
            size(file.bytes),
            time.to_string(),
            name,
        ]);
    }

    if !files.is_empty() {
        print!("{}", table.to_text(true));
    }
    Ok(io::stdout().flush()?)
}

/// Formats type and permissions as `ls -l` does.
fn mode(mode: u32) -> String {
    // The types of inode(7).
    let kind = match mode >> 12 {
        0o04 => 'd',
        0o12 => 'l',
        0o01 => 'p',
        0o14 => 's',
        0o02 => 'c',
        0o06 => 'b',
        _ => '-',
    };
    let permissions = "rwxrwxrwx".chars().enumerate().map(|(index, letter)| {
        let special =
            (index % 3 == 2 && mode & (0o4000 >> (index / 3)) != 0).then_some(if index == 8 { 't' } else { 's' });
        match (mode & (0o400 >> index) != 0, special) {
            (true, special) => special.unwrap_or(letter),
            (false, special) => special.unwrap_or('-').to_ascii_uppercase(),
        }
    });
    std::iter::once(kind).chain(permissions).collect()
}

pub async fn export(args: ExportArgs, session: &Session) -> Result<()> {
    let claim = args.claim.message(session);
    if args.file == Path::new("-") {
        ensure!(
            !io::stdout().is_terminal(),
            "standard output is a terminal: redirect it, or name a file"
        );
        return download(&claim, &mut io::stdout(), session).await.map(drop);
    }
    let mut file = AtomicFile::begin(&args.file, ".sampan-export-", args.force)?;
    let bytes = download(&claim, file.file(), session).await?;
    file.keep()?;
    println!(
        "exported the claim {} to {} ({})",
        claim.name,
        args.file.display(),
        size(bytes)
    );
    Ok(())
}

async fn download(claim: &rpc::VolumeClaim, out: &mut impl Write, session: &Session) -> Result<u64> {
    let mut chunks = session
        .retry(|| async { session.volumes().export(claim.clone()).await })
        .await?;
    let bar = progress::stream("exporting");
    let mut bytes = 0;
    while let Some(chunk) = chunks.message().await.map_err(|status| session.error(status))? {
        out.write_all(&chunk.data).context("cannot write the archive")?;
        bytes += chunk.data.len() as u64;
        bar.set_position(bytes);
    }
    bar.finish_and_clear();
    out.flush().context("cannot write the archive")?;
    Ok(bytes)
}

pub async fn import(args: ImportArgs, session: &Session) -> Result<()> {
    let unreadable = || format!("cannot read {}", args.file.display());
    let mut input: Box<dyn Read + Send> = if args.file == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(&args.file).with_context(unreadable)?)
    };
    let data = read_chunk(&mut input).with_context(unreadable)?;
    ensure!(
        !COMPRESSED.iter().any(|start| data.starts_with(start)),
        "the archive is compressed: decompress it, as in `zcat FILE | sampan volume import CLAIM -`"
    );

    bind(&args.claim, session).await?;
    let claim = args.claim.message(session);
    let first = rpc::ImportVolumeRequest {
        claim: Some(claim.clone()),
        replace: args.replace,
        data: data.into(),
    };

    let (sender, receiver) = mpsc::channel(4);
    let (failed, mut failure) = oneshot::channel();
    let bar = progress::stream("importing");
    let sent = bar.clone();
    // A task of the runtime would keep the program from ending while it waits for input.
    std::thread::spawn(move || {
        let mut request = first;
        loop {
            sent.inc(request.data.len() as u64);
            if sender.blocking_send(request).is_err() {
                return;
            }
            request = match read_chunk(&mut input) {
                Ok(data) if data.is_empty() => return,
                Ok(data) => rpc::ImportVolumeRequest {
                    data: data.into(),
                    ..Default::default()
                },
                Err(error) => return drop(failed.send(error)),
            };
        }
    });

    let answer = session.volumes().import(ReceiverStream::new(receiver)).await;
    bar.finish_and_clear();
    let imported = match (answer, failure.try_recv()) {
        (Ok(imported), _) => imported.into_inner(),
        (Err(_), Ok(error)) => return Err(error).with_context(unreadable),
        (Err(status), _) => return Err(session.error(status)),
    };

    println!(
        "imported {} entries ({}) into the claim {}",
        imported.entries,
        size(imported.bytes),
        claim.name
    );
    Ok(())
}

fn read_chunk(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    input.take(CHUNK_BYTES).read_to_end(&mut data)?;
    Ok(data)
}

/// Waits until a claim is bound. One that waits for its first pod gets a node as if the scheduler had chosen it.
async fn bind(args: &ClaimArgs, session: &Session) -> Result<()> {
    let key = claim_key(&args.claim, session);
    let is_pending = |claim: &Doc| PersistentVolumeClaim::new(&claim.value).status().phase() == "Pending";

    let mut claim = session.get(&key).await?;
    if is_pending(&claim)
        && !metadata_of(&claim.value)
            .annotations()
            .contains_key(storage::SELECTED_NODE)
    {
        let nodes = session.list(&rpc::Selection::of("nodes")).await?.objects;
        let mut chosen = nodes
            .iter()
            .filter(|node| args.node.as_ref().is_none_or(|name| name == node.name()));
        let (Some(node), None) = (chosen.next(), chosen.next()) else {
            bail!(
                "the claim {} has no volume yet: name one of `sampan get nodes` for it with --node",
                key.name
            );
        };
        let patch = json!({"metadata": {"annotations": {storage::SELECTED_NODE: node.name()}}});
        session.merge(&key, &patch, 0).await?;
    }

    let binding = async {
        while is_pending(&claim) {
            tokio::time::sleep(POLL_INTERVAL).await;
            claim = session.get(&key).await?;
        }
        anyhow::Ok(())
    };
    let bound = sampan_health::wait(std::slice::from_ref(&key), BIND_TIMEOUT, session, binding).await;
    bound.map_err(|late| {
        late.error(format!(
            "the claim {0} gets no volume: see `sampan describe pvc {0}`",
            key.name
        ))
    })?
}
