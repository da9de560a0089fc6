//! Starts a pod's shim so that it outlives the agent.
use sampan_shim::{PodSpec, ShimInfo, client};
use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    process::Command,
    time::timeout,
};

/// Timeout of a shim's start.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Size limit of the line that the shim prints, in bytes.
const MAX_LINE: u64 = 64 << 10;

/// Why a shim could not be started.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot start the shim {}: {source}", path.display())]
    Spawn { path: PathBuf, source: io::Error },
    #[error("the pod's shim was not ready within {0:?}")]
    Slow(Duration),
    #[error(transparent)]
    Shim(#[from] client::ClientError),
}

/// Creates `dir` anew, starts a shim for it, and waits until it accepts connections. `network` is the namespace for
/// [`PodSpec::network_on_stdin`].
///
/// # Errors
/// Why it could not be started, with the shim's message if there is one.
pub async fn launch(
    binary: &Path,
    dir: &Path,
    spec: &PodSpec,
    network: Option<fs::File>,
) -> Result<ShimInfo, LaunchError> {
    write_spec(dir, spec).map_err(|source| LaunchError::Write {
        path: dir.to_owned(),
        source,
    })?;
    let failed = |source| LaunchError::Spawn {
        path: binary.to_owned(),
        source,
    };
    // No code runs between fork and exec, so the start takes equally long for an agent of any size. The shim leaves the
    // session by itself. Its errors go to a file, since a pipe would break when the agent ends.
    let mut child = Command::from(client::command(binary, dir).map_err(failed)?)
        .stdin(network.map_or_else(Stdio::null, Stdio::from))
        .spawn()
        .map_err(failed)?;
    let output = child
        .stdout
        .take()
        .ok_or_else(|| failed(io::Error::other("it has no output")))?;
    let mut line = String::new();
    let mut reader = BufReader::new(output.take(MAX_LINE));
    let read = timeout(LAUNCH_TIMEOUT, reader.read_line(&mut line)).await;
    match client::parse_ready(&line) {
        Ok(info) => {
            // Reap the shim when it ends, for as long as this agent runs.
            tokio::spawn(async move { child.wait().await });
            Ok(info)
        }
        Err(error) => {
            let _ = child.start_kill();
            let _ = child.wait().await;
            Err(if read.is_err() {
                LaunchError::Slow(LAUNCH_TIMEOUT)
            } else {
                error.into()
            })
        }
    }
}

fn write_spec(dir: &Path, spec: &PodSpec) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    fs::write(dir.join("pod.json"), serde_json::to_vec(spec)?)
}

/// Returns the shim of `dir` if it is alive.
pub fn alive(dir: &Path) -> Option<ShimInfo> {
    let text = fs::read(dir.join("shim.json")).ok()?;
    serde_json::from_slice::<ShimInfo>(&text)
        .ok()
        .filter(ShimInfo::is_alive)
}
