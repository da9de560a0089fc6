//! Starts a pod's shim so that it outlives the agent.
use crate::template::{ForkedShim, Template};
use rustix::process::{Signal, kill_process};
use sampan_atomic_file::ignoring;
use sampan_shim::{PodSpec, ShimInfo, client};
use sampan_tasks::spawn_blocking;
use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader},
    process::{Child, Command},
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
    #[error("cannot start {}: {source}", path.display())]
    Spawn { path: PathBuf, source: io::Error },
    #[error("the pod's shim or keeper was not ready within {0:?}")]
    Slow(Duration),
    #[error(transparent)]
    Shim(#[from] client::ClientError),
}

/// Creates `dir` anew, starts a shim for it, and waits until it accepts connections. `network` is the namespace for
/// [`PodSpec::network_on_stdin`]. The shim is forked if there is a template that answers, and executed otherwise.
///
/// # Errors
/// Why it could not be started, with the shim's message if there is one.
pub async fn launch(
    binary: &Path,
    template: Option<&Template>,
    dir: &Path,
    spec: &PodSpec,
    network: Option<fs::File>,
) -> Result<ShimInfo, LaunchError> {
    prepare(dir, spec).await?;
    if let Some(template) = template {
        match template.fork(dir, network.as_ref()).await {
            Ok(shim) => return ready_or_killed(shim).await,
            Err(error) => tracing::warn!(%error, "the template does not answer, so a Wasm pod takes more memory"),
        }
    }
    let dir = dir.to_owned();
    execute(binary, move |binary| client::command(binary, &dir), network).await
}

/// As [`launch`], for a keeper. `cache` has the compiled code.
pub async fn launch_keeper(
    binary: &Path,
    dir: &Path,
    cache: &Path,
    spec: &PodSpec,
    network: Option<fs::File>,
) -> Result<ShimInfo, LaunchError> {
    prepare(dir, spec).await?;
    let dir = dir.to_owned();
    let cache = cache.to_owned();
    execute(
        binary,
        move |binary| sampan_keeper::command(binary, &dir, &cache),
        network,
    )
    .await
}

async fn prepare(dir: &Path, spec: &PodSpec) -> Result<(), LaunchError> {
    let place = dir.to_owned();
    let spec = spec.clone();
    let written = spawn_blocking(move || write_spec(&place, &spec)).await;
    written
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|source| LaunchError::Write {
            path: dir.to_owned(),
            source,
        })
}

async fn execute(
    binary: &Path,
    command: impl FnOnce(&Path) -> io::Result<std::process::Command> + Send + 'static,
    network: Option<fs::File>,
) -> Result<ShimInfo, LaunchError> {
    let failed = |source| LaunchError::Spawn {
        path: binary.to_owned(),
        source,
    };

    // No code runs between fork and exec, so the start takes equally long for an agent of any size. The shim leaves the
    // session by itself. Its errors go to a file, since a pipe would break when the agent ends.
    let program = binary.to_owned();
    let spawn = move || -> io::Result<Child> {
        let stdin = network.map_or_else(Stdio::null, Stdio::from);
        Command::from(command(&program)?).stdin(stdin).spawn()
    };
    // The thread waits until the program is executed, which must not hold up the pod's token and network.
    let spawned = spawn_blocking(spawn).await.unwrap_or_else(|error| Err(error.into()));
    let mut child = spawned.map_err(failed)?;

    let output = child
        .stdout
        .take()
        .ok_or_else(|| failed(io::Error::other("it has no output")))?;
    let ready = ready(output).await;

    if ready.is_ok() {
        // Reap the shim when it ends, for as long as this agent runs.
        tokio::spawn(async move { child.wait().await });
    } else {
        let _ = child.start_kill();
        let _ = child.wait().await;
    }
    ready
}

async fn ready_or_killed(shim: ForkedShim) -> Result<ShimInfo, LaunchError> {
    let ready = ready(shim.stdout).await;
    // A slow shim has not closed its stdout, so the pid is still its own. After other errors it exits by itself.
    if matches!(ready, Err(LaunchError::Slow(_))) {
        let _ = kill_process(shim.pid, Signal::KILL);
    }
    ready
}

/// Reads the line that a shim prints at its start.
async fn ready(output: impl AsyncRead + Unpin) -> Result<ShimInfo, LaunchError> {
    let mut line = String::new();
    let mut reader = BufReader::new(output.take(MAX_LINE));
    let read = timeout(LAUNCH_TIMEOUT, reader.read_line(&mut line)).await;
    client::parse_ready(&line).map_err(|error| match read {
        Ok(_) => error.into(),
        Err(_) => LaunchError::Slow(LAUNCH_TIMEOUT),
    })
}

fn write_spec(dir: &Path, spec: &PodSpec) -> io::Result<()> {
    ignoring(ErrorKind::NotFound, fs::remove_dir_all(dir))?;
    sampan_atomic_file::private_dir(dir)?;
    fs::write(dir.join("pod.json"), serde_json::to_vec(spec)?)
}

/// The message for a pod whose shim [`is_outdated`].
pub const OUTDATED: &str = "the pod was started by a version of Sampan before 0.5, whose shim may ignore restrictions, probes \
    and hooks: delete the pod, so that it is created again";

/// Returns whether the shim of `dir` is older than version 0.5, whose specs all have the field `userNamespace`.
pub fn is_outdated(dir: &Path) -> bool {
    let text = fs::read(dir.join("pod.json")).unwrap_or_default();
    serde_json::from_slice::<serde_json::Value>(&text).is_ok_and(|spec| spec.get("userNamespace").is_none())
}

/// Returns the shim of `dir` if it is alive.
pub fn alive(dir: &Path) -> Option<ShimInfo> {
    let text = fs::read(dir.join("shim.json")).ok()?;
    serde_json::from_slice::<ShimInfo>(&text)
        .ok()
        .filter(ShimInfo::is_alive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shim_from_before_user_namespaces_is_outdated() {
        let dir = tempfile::tempdir().unwrap();
        write_spec(dir.path(), &PodSpec::default()).unwrap();
        assert!(!is_outdated(dir.path()));
        fs::write(
            dir.path().join("pod.json"),
            r#"{"hostname": "web", "namespaces": true}"#,
        )
        .unwrap();
        assert!(is_outdated(dir.path()));
    }

    #[tokio::test]
    async fn a_shim_is_executed_if_no_template_answers() {
        let dir = tempfile::tempdir().unwrap();
        for binary in ["/missing", "/bin/true"] {
            let template = Template::new(binary.into(), Default::default());
            let (shim, spec) = (Path::new("/missing-shim"), PodSpec::default());
            let launched = launch(shim, Some(&template), &dir.path().join("shim"), &spec, None).await;
            assert!(
                matches!(launched, Err(LaunchError::Spawn { path, .. }) if path == shim),
                "{binary}"
            );
        }
    }
}
