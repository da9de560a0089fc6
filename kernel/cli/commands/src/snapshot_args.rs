//! The flags that name a snapshot and restore it. The client parses them, and the Linux binary acts on them.
use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use sampan_output::progress;
use sampan_session::contexts;
use sampan_snapshot_file::{Identities, KEY_FILE, S3Args, SnapshotFile, s3};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub source: SourceArgs,
    /// Ignore the keys in the snapshot, and create a new CA, as for a drill
    #[arg(long)]
    pub without_keys: bool,
    /// Data directory of the new cluster: empty, or with the cluster's keys one without a server
    /// [default: that of `sampan up`]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Name of this machine in the new cluster [default: the host name]
    #[arg(long)]
    pub name: Option<String>,
    /// Name of the new cluster and of its context [default: that in the snapshot]
    #[arg(long)]
    pub cluster_name: Option<String>,
}

#[derive(Debug, Args)]
pub struct SourceArgs {
    /// The snapshot: a file, or s3://BUCKET/KEY
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File with a private key of age that the snapshot is encrypted to; may be repeated [default: your own
    /// snapshot.key, and that of this machine's server]
    #[arg(short = 'i', long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// File with the snapshot's passphrase
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Args,
}

impl SourceArgs {
    /// Opens the snapshot. Without a flag for its key, it tries the user's own, the `key_files` of this machine, and that of
    /// the data directory in which the snapshot lies.
    pub async fn read(&self, key_files: Vec<PathBuf>) -> Result<SnapshotFile> {
        let identities = if self.identity.is_empty() && self.passphrase_file.is_none() {
            let of_user = user_key_dir().map(|dir| dir.join(KEY_FILE));
            let of_data_dir = self.file.with_file_name("..").join(KEY_FILE);
            Identities::found_in(key_files.into_iter().chain(of_user).chain([of_data_dir]))
        } else {
            Identities::read(&self.identity, self.passphrase_file.as_deref())?
        };

        let bar;
        let read = if let Some((client, name)) = object(&self.file, &self.s3)? {
            bar = progress::stream("snapshot");
            let content = client.get(&name, |bytes| bar.inc(bytes)).await;
            content.and_then(|content| SnapshotFile::read(&self.file, content, &identities))
        } else {
            bar = progress::spinner("reading the snapshot");
            SnapshotFile::open(&self.file, &identities)
        };
        bar.finish_and_clear();
        Ok(read?)
    }
}

/// Returns the directory of the user's own key for snapshots: that of the contexts.
pub(crate) fn user_key_dir() -> Option<PathBuf> {
    Some(contexts::path(None).ok()?.parent()?.to_owned())
}

/// Returns `None` for a path of this machine.
pub(crate) fn location(path: &Path, args: &S3Args) -> Result<Option<s3::Location>> {
    let url = path.to_str().filter(|text| text.starts_with(s3::SCHEME));
    let has_flags = args.config() != s3::Config::default();
    ensure!(
        url.is_some() || !has_flags,
        "the flags --s3-… need a path that begins with s3://, not {}",
        path.display()
    );
    url.map(|url| url.parse().map_err(|why| anyhow!("{url}: {why}")))
        .transpose()
}

/// Returns a client and the object's name, if the path is in S3.
pub(crate) fn object(path: &Path, args: &S3Args) -> Result<Option<(s3::Client, String)>> {
    let Some(location) = location(path, args)? else {
        return Ok(None);
    };
    let parts = location.split().filter(|_| !path.to_string_lossy().ends_with('/'));
    let (prefix, name) = parts.with_context(|| format!("{} lacks the snapshot's name", path.display()))?;
    Ok(Some((s3::Client::new(prefix, &args.config())?, name.to_owned())))
}
