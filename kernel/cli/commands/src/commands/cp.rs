//! `cp`: copies files to and from a container, as an archive for the container's `tar`.
use super::exec::report;
use crate::{
    remote::{
        self, End, Streams, pods,
        unpack::{BUFFER_SIZE, unpack},
    },
    targets,
};
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use sampan_api::Reason;
use sampan_manifests::doc::{Doc, text};
use sampan_session::{Session, failure};
use std::{
    fmt, fs,
    io::{self, BufWriter, Write},
    path::{Component, MAIN_SEPARATOR, Path, PathBuf},
    process::ExitCode,
};
use tokio::task::spawn_blocking;

const EXAMPLES: &str = "The container needs the program `tar`.

Examples:
  sampan cp ./site web-0:/usr/share/nginx/html
  sampan cp team/db-0:/var/backups/dump.sql dump.sql -c postgres";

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
    path: String,
}

impl FileSpec {
    fn parse(text: &str) -> Result<Self, &'static str> {
        // On Windows `C:\site` is local, so a pod with the name `c` needs its namespace.
        let has_drive = matches!(Path::new(text).components().next(), Some(Component::Prefix(_)));
        let (pod, path) = match text.split_once(':') {
            Some((pod, path)) if !has_drive && !pod.starts_with(['/', '.']) => (Some(pod), path),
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
    let from = args.source;
    let to = args.destination;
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
    // The archive's reader may end first, and its error must be reported.
    sampan_system::process::ignore_sigpipe();
    match from.pod {
        Some(_) => container.download(&from.path, to.path.into()).await,
        None => container.upload(&from.path, &to.path, args.no_preserve).await,
    }
}

/// Returns the path of a local file or directory, without links.
fn resolve_source(from: &str) -> Result<PathBuf> {
    let unreadable = || format!("cannot read {from}");
    // An archive states the size of a file before its content, and a stream has none.
    let found = fs::metadata(from).with_context(unreadable)?;
    ensure!(
        found.is_file() || found.is_dir(),
        "{from} is neither a file nor a directory: to copy a stream, pipe it into `sampan exec -i POD -- sh -c 'cat >FILE'`"
    );
    fs::canonicalize(from).with_context(unreadable)
}

/// Splits a path with slashes into a directory and a name in it. The name is `.` if the path ends in none, or in `/.`.
fn split(path: &str) -> (String, String) {
    let trimmed = path.trim_end_matches('/');
    let (directory, name) = match trimmed.split_at(trimmed.rfind('/').map_or(0, |at| at + 1)) {
        (_, "" | "." | "..") => (path, "."),
        parts => parts,
    };
    let start = if path.starts_with('/') { "" } else { "./" };
    (format!("{start}{directory}"), name.to_owned())
}

struct Container<'a> {
    pod: &'a Doc,
    name: &'a str,
    session: &'a Session,
}

impl fmt::Display for Container<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "container {} of pod {}/{}",
            self.name,
            self.pod.namespace(),
            self.pod.name()
        )
    }
}

impl Container<'_> {
    async fn exec(&self, args: &[&str], streams: Streams) -> Result<End> {
        let command = args.iter().map(|arg| (*arg).to_owned()).collect();
        let end = remote::exec(self.pod, self.name, command, streams, self.session).await;
        end.with_context(|| format!("cannot copy with the container's `{}`", args[0]))
    }

    async fn upload(&self, from: &str, to: &str, no_preserve: bool) -> Result<ExitCode> {
        let source = resolve_source(from)?;

        let is_directory = (to.ends_with('/') && !source.is_dir()) || {
            let tested = self.exec(&["test", "-d", to], Streams::new(None, io::sink())).await;
            match tested {
                Ok(end @ (End::Interrupted(_) | End::Exited(129..))) => return Ok(report(end)),
                Ok(end) => end == End::Exited(0),
                // If the container has no program `test`, the destination counts as the new name, not as a directory.
                Err(error) if failure::reason(&error) == Some(Reason::BadRequest) => false,
                Err(error) => return Err(error),
            }
        };

        let (directory, name) = if is_directory {
            (to.to_owned(), split(&from.replace(MAIN_SEPARATOR, "/")).1)
        } else {
            split(to)
        };
        let mut command = vec!["tar", "-xmf", "-", "-C", &directory];
        if no_preserve {
            command.extend(["--no-same-permissions", "--no-same-owner"]);
        }

        let code = match self.send(source, name, &command).await {
            Ok(End::Exited(0)) => return Ok(ExitCode::SUCCESS),
            Ok(end) => report(end),
            Err(error) => {
                // A `tar` that was refused has written nothing.
                if matches!(failure::reason(&error), Some(Reason::BadRequest | Reason::Forbidden)) {
                    return Err(error);
                }
                failure::print_error(&error);
                ExitCode::FAILURE
            }
        };

        // `tar` writes in place. A temporary name would need `mv` and `rm`, which the container may lack.
        failure::print_error(&anyhow!(
            "the copy to {to} in {self} is incomplete: partial files may have replaced the old ones, so copy again before you use them"
        ));
        Ok(code)
    }

    /// Runs `command` with an archive as its input, which has `source` under `name`.
    async fn send(&self, source: PathBuf, name: String, command: &[&str]) -> Result<End> {
        let unreadable = format!("cannot read {}", source.display());
        let (reader, writer) = io::pipe()?;
        sampan_system::enlarge_pipe(&writer);
        let packed = spawn_blocking(move || pack(&source, &name, writer));
        let end = self
            .exec(command, Streams::new(Some(Box::new(reader)), io::stderr()))
            .await?;

        match packed.await? {
            // The container's `tar` has ended first, and has said why.
            Err(error) if end != End::Exited(0) && error.kind() == io::ErrorKind::BrokenPipe => Ok(end),
            packed => packed.map(|()| end).context(unreadable),
        }
    }

    async fn download(&self, from: &str, to: PathBuf) -> Result<ExitCode> {
        let (directory, name) = split(from);
        // A name that begins with a dash must not become a flag.
        let member = if name.starts_with('-') {
            format!("./{name}")
        } else {
            name.clone()
        };
        let (reader, writer) = io::pipe()?;
        sampan_system::enlarge_pipe(&writer);
        let unpacked = spawn_blocking(move || unpack(reader, Path::new(&name), &to));
        let end = self
            .exec(
                &["tar", "-cf", "-", "-C", &directory, &member],
                Streams::new(None, writer),
            )
            .await;
        match (unpacked.await??, end?) {
            (0, End::Exited(0)) => bail!("nothing was copied: {from} is neither a file nor a directory"),
            (_, End::Exited(0)) => Ok(ExitCode::SUCCESS),
            (copied, end) => {
                // The message of `tar` names neither the directory nor the pod.
                let code = report(end);
                let extent = if copied == 0 { "" } else { "all of " };
                failure::print_error(&anyhow!("cannot copy {extent}{from} from {self}"));
                Ok(code)
            }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_pipe_is_refused_with_the_command_that_copies_it() {
        use std::os::fd::AsRawFd;
        let (reader, _writer) = io::pipe().unwrap();
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        let error = resolve_source(&path).unwrap_err().to_string();
        assert!(error.contains("neither a file nor a directory"), "{error}");
        assert!(error.contains("exec -i POD -- sh -c 'cat >FILE'"), "{error}");
    }

    #[test]
    fn paths_in_containers_are_split_at_slashes_only() {
        for (path, directory, name) in [
            ("/etc/hosts", "/etc/", "hosts"),
            ("-a/b/", "./-a/", "b"),
            (r"a\b", "./", r"a\b"),
            ("/srv/.", "/srv/.", "."),
            ("..", "./..", "."),
            ("/", "/", "."),
        ] {
            assert_eq!(split(path), (directory.to_owned(), name.to_owned()));
        }
    }
}
