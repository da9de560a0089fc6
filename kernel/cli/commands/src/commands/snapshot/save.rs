//! `snapshot save`: receives the state from a server, encrypts it here, and writes it to a file, to stdout or to S3.
use crate::snapshot_args;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use sampan_api::rpc;
use sampan_output::{
    progress::{self, size},
    terminal,
};
use sampan_session::{Session, atomic_file::AtomicFile};
use sampan_snapshot_file::{ChecksumVerifier, Encoder, Encryption, KEY_FILE, Recipient, S3Args};
use std::{
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use tonic::Streaming;

/// Timeout between two messages of the stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

const CANNOT_WRITE: &str = "cannot write the snapshot";

#[derive(Debug, Args)]
pub struct SaveArgs {
    /// File to write, or s3://BUCKET/KEY; - means stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    force: bool,
    /// Encrypt to this public key of age; may be repeated
    #[arg(short = 'r', long, value_name = "KEY")]
    recipient: Vec<Recipient>,
    /// Encrypt to the public keys in this file
    #[arg(short = 'R', long, value_name = "FILE")]
    recipients_file: Vec<PathBuf>,
    /// Encrypt with the passphrase in this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recipient", "recipients_file"])]
    passphrase_file: Option<PathBuf>,
    /// Add the cluster's keys, so that nodes and contexts outlast a restore [default: with a recipient or a passphrase]
    #[arg(long, conflicts_with = "without_keys")]
    with_keys: bool,
    /// Leave the cluster's keys out
    #[arg(long)]
    without_keys: bool,
    /// Write readable Secrets, for a program that encrypts the snapshot itself
    #[arg(long, conflicts_with_all = ["recipient", "recipients_file", "passphrase_file", "with_keys"])]
    unencrypted: bool,
    #[command(flatten)]
    s3: S3Args,
}

/// The keys that open a snapshot.
enum Protection {
    Named(Encryption),
    /// The user's own key, and those of the server's scheduled snapshots. So the loss of one machine loses no backup.
    OwnKeys {
        with_keys: bool,
    },
    Unencrypted,
}

impl Protection {
    fn with_keys(&self) -> bool {
        match self {
            Protection::Named(encryption) => encryption.with_keys,
            Protection::OwnKeys { with_keys } => *with_keys,
            Protection::Unencrypted => false,
        }
    }

    fn encryption(self, of_server: &[String]) -> Result<Option<Encryption>> {
        Ok(match self {
            Protection::Named(encryption) => Some(encryption),
            Protection::OwnKeys { with_keys } => Some(Encryption::new(own_recipients(of_server)?, with_keys)),
            Protection::Unencrypted => None,
        })
    }
}

/// Returns the user's and the server's public keys, and tells the user which key to keep.
fn own_recipients(of_server: &[String]) -> Result<Vec<Recipient>> {
    const OF_SERVER: &str = "the key of the server's scheduled snapshots (see `sampan status`)";
    let mut recipients = Vec::from_iter(of_server.iter().filter_map(|text| text.parse::<Recipient>().ok()));
    let own = || -> Result<(Recipient, PathBuf)> {
        let path = snapshot_args::user_key_dir()
            .context("no home directory is known")?
            .join(KEY_FILE);
        Ok((Recipient::of_own_key(&path)?, path))
    };

    match own() {
        Ok((own, path)) => {
            recipients.retain(|one| !one.is_post_quantum());
            let other = if recipients.is_empty() {
                String::new()
            } else {
                format!(", or {OF_SERVER}")
            };
            terminal::note(&format!(
                "a restore needs the key {}{other}: keep a copy on another machine",
                path.display()
            ));
            recipients.push(own);
        }
        Err(error) if recipients.is_empty() => {
            return Err(error.context("there is no key for the snapshot: give --recipient or --passphrase-file"));
        }
        Err(error) => terminal::warn(&format!("a restore needs {OF_SERVER}, since you have none: {error:#}")),
    }
    Ok(recipients)
}

impl SaveArgs {
    fn protection(&self) -> Result<Protection> {
        let mut recipients = self.recipient.clone();
        for path in &self.recipients_file {
            recipients.extend(Recipient::read_all(path)?);
        }
        if let Some(path) = &self.passphrase_file {
            recipients.push(Recipient::of_passphrase_file(path)?);
        }

        Ok(if self.unencrypted {
            Protection::Unencrypted
        } else if recipients.is_empty() {
            Protection::OwnKeys {
                with_keys: self.with_keys,
            }
        } else {
            Protection::Named(Encryption::new(recipients, !self.without_keys))
        })
    }
}

pub async fn run(args: &SaveArgs, session: &Session) -> Result<()> {
    let protection = args.protection()?;
    let shown = args.file.display();

    if args.file == Path::new("-") {
        let mut out = std::io::stdout();
        ensure!(
            !out.is_terminal(),
            "refusing to write a binary snapshot to a terminal: specify a file, or use a pipe as in `sampan snapshot \
             save - | …`"
        );
        terminal::note(&receive(session, protection, &mut out).await?);
    } else if let Some((client, name)) = snapshot_args::object(&args.file, &args.s3)? {
        let is_taken = !args.force && client.list(&name).await?.iter().any(|file| file.name == name);
        ensure!(
            !is_taken,
            "{shown} already exists: choose another name, or overwrite it with --force"
        );

        let mut content = Vec::new();
        let summary = receive(session, protection, &mut content).await?;
        let spinner = progress::spinner(&format!("uploading {}", size(content.len() as u64)));
        let stored = client.put(&name, content).await;
        spinner.finish_and_clear();
        stored?;
        println!("{shown}: {summary}");
    } else {
        let mut temporary = AtomicFile::begin(&args.file, ".snapshot-", args.force)?;
        let summary = tokio::select! {
            summary = receive(session, protection, temporary.file()) => summary?,
            _ = tokio::signal::ctrl_c() => bail!("interrupted: no file written"),
        };
        temporary.keep()?;
        println!("{shown}: {summary}");
    }
    Ok(())
}

/// As `snapshot save FILE --with-keys`. Returns a line about the snapshot.
pub async fn save_with_keys(path: &Path, session: &Session) -> Result<String> {
    let mut temporary = AtomicFile::begin(path, ".snapshot-", false)?;
    let summary = receive(session, Protection::OwnKeys { with_keys: true }, temporary.file()).await?;
    temporary.keep()?;
    Ok(summary)
}

/// Writes the snapshot that the server streams, verifies its checksum, and returns a line about it.
async fn receive(session: &Session, protection: Protection, out: &mut dyn Write) -> Result<String> {
    let with_keys = protection.with_keys();
    let request = rpc::SnapshotRequest { with_keys };
    let mut stream = session.once(session.cluster().snapshot(request)).await?;
    let first = next(&mut stream, session)
        .await?
        .context("the server sent no snapshot")?;
    if with_keys && first.keys.is_empty() {
        bail!("the server is too old to send the cluster's keys: upgrade it, or add --without-keys");
    }

    let encryption = protection.encryption(&first.recipients)?;
    let mut encoder = match &encryption {
        Some(encryption) => Encoder::encrypted(out, encryption, &first.keys).context(CANNOT_WRITE)?,
        None => Encoder::Plain(out),
    };
    let bar = progress::stream("snapshot");
    let mut check = ChecksumVerifier::default();
    let mut chunk = Some(first.data);
    while let Some(data) = chunk {
        check.push(&data);
        encoder.push(&data).context(CANNOT_WRITE)?;
        bar.inc(data.len() as u64);
        chunk = next(&mut stream, session).await?.map(|piece| piece.data);
    }
    bar.finish_and_clear();
    let bytes = check.finish().context("the received snapshot is invalid")?;
    encoder.finish().context(CANNOT_WRITE)?;
    let form = match encryption {
        Some(_) if with_keys => " before compression, encrypted, with the cluster's keys",
        Some(_) => " before compression, encrypted, without the cluster's keys",
        None => ", not encrypted",
    };
    Ok(format!(
        "revision {} of {}, {}{form}",
        first.revision,
        first.cluster,
        size(bytes)
    ))
}

async fn next(stream: &mut Streaming<rpc::SnapshotPiece>, session: &Session) -> Result<Option<rpc::SnapshotPiece>> {
    let next = tokio::time::timeout(IDLE_TIMEOUT, stream.message()).await;
    let next = next.map_err(|_| anyhow!("timed out: no data from {} for {IDLE_TIMEOUT:?}", session.server))?;
    next.map_err(|status| session.error(status))
}
