//! `cp`: copies files to and from a container, as an archive for the container's `tar`.
mod unpack;

use crate::{
    remote::{self, End, Streams, pods},
    targets,
};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::Reason;
use sampan_manifests::doc::{Doc, text};
use sampan_session::{Session, failure};
use std::{
    io::{self, BufWriter, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::ExitCode,
};
use tokio::task::spawn_blocking;

const EXAMPLES: &str = "The container needs the program `tar`.

Examples:
  sampan cp ./site web-0:/usr/share/nginx/html
  sampan cp team/db-0:/var/backups/dump.sql dump.sql -c postgres";

/// Size of the buffer for an archive, in bytes.
const BUFFER_SIZE: usize = 128 << 10;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CpArgs {
    /// A local path, or [NAMESPACE/]POD:PATH
    #[arg(value_parser = FileSpec::parse)]
    source: FileSpec,
    /// A local path, or [NAMESPACE/]POD:PATH; exactly one of SOURCE and DESTINATION must be local
    #[arg(value_parser = FileSpec::parse)]
    destination: FileSpec,
    /// Container name; without it, the one in the annotation kubectl.kubernetes.io/default-container, or the first
    #[arg(short = 'c', long)]
    container: Option<String>,
    /// Do not keep the owners and permissions of files in the container
    #[arg(long)]
    no_preserve: bool,
}

#[derive(Clone, Debug)]
struct FileSpec {
    /// `POD` or `NAMESPACE/POD`. None: the path is local.
    pod: Option<String>,
    path: PathBuf,
}

impl FileSpec {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (pod, path) = match text.split_once(':') {
            Some((pod, path)) if !pod.starts_with(['/', '.']) => (Some(pod), path),
            _ => (None, text),
        };
        if path.is_empty() || pod.is_some_and(|pod| pod.split('/').any(str::is_empty)) {
            return Err("expected [[NAMESPACE/]POD:]PATH");
        }
        Ok(FileSpec {
            pod: pod.map(str::to_owned),
            path: path.into(),
        })
    }
}

pub async fn run(args: CpArgs, session: &Session) -> Result<ExitCode> {
    let (from, to) = (args.source, args.destination);
    let pod = match (&from.pod, &to.pod) {
        (Some(pod), None) | (None, Some(pod)) => pod,
        (Some(_), Some(_)) => bail!("one of src or dest must be a local file specification"),
        (None, None) => bail!("one of src or dest must be a remote file specification"),
    };
    let (namespace, name) = pod.split_once('/').unwrap_or((&session.namespace, pod));
    let pod = &session
        .get(&targets::key(targets::kind("pods")?, namespace, name))
        .await?;
    pods::check_active(pod, "copy files of a container in")?;
    let name = text(pods::container(pod, args.container.as_deref(), false)?, "/name");
    let container = Container { pod, name, session };
    let end = match from.pod {
        Some(_) => container.download(&from.path, to.path).await?,
        None => container.upload(from.path, &to.path, args.no_preserve).await?,
    };
    Ok(super::exec::report(end))
}

/// Splits a path into a directory and a name in it. The name is `.` if the path ends in none, or in `/.`.
fn split(path: &Path) -> (String, String) {
    let (directory, name) = match (path.parent(), path.file_name()) {
        (Some(directory), Some(name)) if !path.to_string_lossy().ends_with("/.") => (directory, name),
        _ => (path, ".".as_ref()),
    };
    (
        Path::new(".").join(directory).display().to_string(),
        name.display().to_string(),
    )
}

struct Container<'a> {
    pod: &'a Doc,
    name: &'a str,
    session: &'a Session,
}

impl Container<'_> {
    async fn exec(&self, args: &[&str], streams: Streams) -> Result<End> {
        let command = args.iter().map(|arg| (*arg).to_owned()).collect();
        let end = remote::exec(self.pod, self.name, command, streams, self.session).await;
        end.with_context(|| format!("cannot copy with the container's `{}`", args[0]))
    }

    async fn upload(&self, from: PathBuf, to: &Path, no_preserve: bool) -> Result<End> {
        let unreadable = format!("cannot read {}", from.display());
        let source = from.canonicalize().context(unreadable.clone())?;
        let target = to.display().to_string();
        let is_directory = (target.ends_with('/') && !source.is_dir()) || {
            let tested = self
                .exec(&["test", "-d", &target], Streams::new(None, io::sink()))
                .await;
            match tested {
                Ok(end @ (End::Interrupted(_) | End::Exited(129..))) => return Ok(end),
                Ok(end) => end == End::Exited(0),
                // If the container has no program `test`, the destination counts as the new name, not as a directory.
                Err(error) if failure::reason(&error) == Some(Reason::BadRequest) => false,
                Err(error) => return Err(error),
            }
        };
        let (directory, name) = if is_directory {
            (target, split(&from).1)
        } else {
            split(to)
        };
        let mut command = vec!["tar", "-xmf", "-", "-C", &directory];
        if no_preserve {
            command.extend(["--no-same-permissions", "--no-same-owner"]);
        }
        let (writer, reader) = UnixStream::pair()?;
        let packed = spawn_blocking(move || pack(&source, &name, writer));
        let end = self
            .exec(&command, Streams::new(Some(reader.into()), io::stderr()))
            .await?;
        match packed.await? {
            // The container's `tar` has ended first, and has said why.
            Err(error)
                if end != End::Exited(0)
                    && matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
            {
                Ok(end)
            }
            packed => packed.map(|()| end).context(unreadable),
        }
    }

    async fn download(&self, from: &Path, to: PathBuf) -> Result<End> {
        let (directory, name) = split(from);
        // A name that begins with a dash must not become a flag.
        let member = if name.starts_with('-') {
            format!("./{name}")
        } else {
            name.clone()
        };
        let (writer, reader) = UnixStream::pair()?;
        let unpacked = spawn_blocking(move || unpack::unpack(reader, Path::new(&name), &to));
        let end = self
            .exec(
                &["tar", "-cf", "-", "-C", &directory, &member],
                Streams::new(None, writer),
            )
            .await;
        match (unpacked.await??, end?) {
            (0, End::Exited(0)) => bail!(
                "nothing was copied: {} is neither a file nor a directory",
                from.display()
            ),
            (_, end) => Ok(end),
        }
    }
}

/// Writes an archive that has a file or a directory under another name.
fn pack(source: &Path, name: &str, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::with_capacity(BUFFER_SIZE, out));
    archive.follow_symlinks(false);
    // BusyBox cannot read sparse entries.
    archive.sparse(false);
    if source.is_dir() {
        archive.append_dir_all(name, source)?;
    } else {
        archive.append_path_with_name(source, name)?;
    }
    archive.into_inner()?.flush()
}
