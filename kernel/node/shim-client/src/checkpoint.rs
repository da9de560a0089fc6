//! Saves the processes and files of a running container with the program `criu`. The archive has the names of containerd's.
use jiff::Timestamp;
use sampan_atomic_file::{Fsync, ignoring, private_dir};
use sampan_images::volume_archive::{self, Dialect};
use sampan_mount_table::MountTable;
use serde_json::json;
use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

/// The directory with the parts of the archive that is being written.
const UNFINISHED: &str = ".unfinished";

/// The mounts that CRIU describes itself. It takes all others as given, and saves none of their files.
const OWN_MOUNTS: [&str; 3] = ["/proc", "/sys", "/dev/pts"];

/// The network is not locked: only a restore needs that, and a CRIU that is killed would leave the pod cut off.
const FLAGS: &str = "dump --no-default-config --leave-running --images-dir=checkpoint --work-dir=. --log-file=dump.log \
    --manage-cgroups=ignore --network-lock=skip --tcp-established --skip-in-flight --ext-unix-sk --file-locks";

/// Why there is no checkpoint.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("the container does not run")]
    NotRunning,
    #[error("Wasm containers have no checkpoints")]
    Wasm,
    #[error("the node is writing another checkpoint: try again later")]
    Busy,
    #[error("cannot run criu: {0}; install it on the node")]
    NoCriu(io::Error),
    #[error("criu: {0}")]
    Criu(String),
    #[error("it takes too long: raise the parameter timeout")]
    Timeout,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A running container.
#[derive(Default)]
pub struct RunningContainer {
    pub namespace: String,
    pub pod: String,
    pub name: String,
    pub id: String,
    pub image: String,
    pub started: Timestamp,
    /// Its first process.
    pub pid: i32,
    /// Its writable layer.
    pub upper: PathBuf,
}

/// Writes an archive into `dir`, and returns its path. Blocks, also beyond the deadline: CRIU runs code within the container's
/// processes, which would not survive if it were killed.
///
/// # Errors
/// See [`CheckpointError`]. Nothing is left then.
pub fn write(
    running: &RunningContainer,
    criu: Command,
    dir: &Path,
    deadline: Instant,
) -> Result<PathBuf, CheckpointError> {
    private_dir(dir)?;
    let _lock = remove_unfinished(dir)?;
    let parts = dir.join(UNFINISHED);
    let now = Timestamp::now();
    let path = dir.join(format!(
        "checkpoint-{}_{}-{}-{now:.0}.tar",
        running.pod, running.namespace, running.name
    ));
    let written = dump(running, criu, &parts).and_then(|()| {
        describe(running, &parts, now)?;
        let archive = sampan_atomic_file::create(&parts.join("archive"))?;
        pack(&running.upper, &parts, archive.as_file())?;
        if Instant::now() >= deadline {
            return Err(CheckpointError::Timeout);
        }
        sampan_atomic_file::commit_new(archive, &path, Fsync::FileAndDirectory)?;
        Ok(path)
    });
    let _ = fs::remove_dir_all(parts);
    written
}

/// Removes the parts that a killed agent has left, and returns the directory's lock.
///
/// # Errors
/// If the directory is missing or in use.
pub fn remove_unfinished(dir: &Path) -> Result<File, CheckpointError> {
    let lock = File::open(dir)?;
    lock.try_lock().map_err(|_| CheckpointError::Busy)?;
    ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(dir.join(UNFINISHED)))?;
    Ok(lock)
}

fn dump(running: &RunningContainer, mut criu: Command, parts: &Path) -> Result<(), CheckpointError> {
    private_dir(&parts.join("checkpoint"))?;
    let pid = running.pid;
    criu.current_dir(parts).args(FLAGS.split(' '));
    criu.args([format!("--tree={pid}"), format!("--root=/proc/{pid}/root")]);
    criu.args(externals(pid)?.iter().map(|one| format!("--external={one}")));
    let output = criu.output().map_err(CheckpointError::NoCriu)?;
    if output.status.success() {
        return Ok(());
    }
    let log = fs::read(parts.join("dump.log")).unwrap_or(output.stderr);
    let log = String::from_utf8_lossy(&log);
    let status = output.status.to_string();
    let errors = log.lines().filter_map(|line| line.get(line.find("Error")?..)).take(5);
    Err(CheckpointError::Criu(
        Vec::from_iter(errors.chain([status.as_str()])).join("; "),
    ))
}

/// Returns the namespaces, the terminal and the mounts that belong to the pod or to the node, in CRIU's notation.
fn externals(pid: i32) -> io::Result<Vec<String>> {
    let of = |name: &str| format!("/proc/{pid}/{name}");
    let mut all = vec![format!("net[{}]:extRootNetNS", fs::metadata(of("ns/net"))?.ino())];
    let is_first = |line: &[u8]| line.starts_with(b"NSpid:") && line.ends_with(b"\t1");
    if !fs::read(of("status"))?.split(|byte| *byte == b'\n').any(is_first) {
        all.push(format!("pid[{}]:extRootPidNS", fs::metadata(of("ns/pid"))?.ino()));
    }
    if let Ok(output) = fs::metadata(of("fd/1"))
        && output.file_type().is_char_device()
    {
        all.push(format!("tty[{:x}:{:x}]", output.rdev(), output.dev()));
    }
    let mounts = MountTable::from(fs::read(of("mountinfo"))?);
    let points = mounts.below(Path::new("/")).map(|point| point.display().to_string());
    all.extend(
        points
            .filter(|point| !OWN_MOUNTS.contains(&point.as_str()))
            .map(|point| format!("mnt[{point}]:{point}")),
    );
    Ok(all)
}

fn describe(running: &RunningContainer, parts: &Path, now: Timestamp) -> io::Result<()> {
    let config = json!({
        "id": running.id, "name": running.name, "rootfsImageName": running.image, "runtime": "sampan",
        "createdTime": running.started.to_string(), "checkpointedTime": now.to_string(),
    });
    let spec = json!({"ociVersion": "1.2.0", "annotations": {
        "io.kubernetes.cri.container-name": running.name,
        "io.kubernetes.cri.sandbox-name": running.pod,
        "io.kubernetes.cri.sandbox-namespace": running.namespace,
    }});
    fs::write(parts.join("config.dump"), config.to_string())?;
    fs::write(parts.join("spec.dump"), spec.to_string())
}

fn pack(upper: &Path, parts: &Path, archive: &File) -> io::Result<()> {
    // The holes of a container's files become zeros, and are written twice.
    let disk = rustix::fs::statvfs(parts)?;
    let layer = Bounded(
        File::create(parts.join("rootfs-diff.tar"))?,
        disk.f_bavail * disk.f_frsize / 4,
    );
    volume_archive::pack(&File::open(upper)?, Dialect::Portable, BufWriter::new(layer))?;
    let mut tar = tar::Builder::new(BufWriter::new(archive));
    for name in ["config.dump", "spec.dump", "dump.log", "stats-dump", "rootfs-diff.tar"] {
        tar.append_path_with_name(parts.join(name), name)?;
    }
    tar.append_dir_all("checkpoint", parts.join("checkpoint"))?;
    tar.into_inner()?.flush()
}

/// A file with the bytes that it may still take.
struct Bounded(File, u64);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let left = self.1.checked_sub(bytes.len() as u64);
        self.1 = left.ok_or_else(|| io::Error::other("the container's files exceed a quarter of the free space"))?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// A script stands in for CRIU, which `tests/release/machines/run` runs.
    #[test]
    fn only_a_complete_archive_is_left() {
        let upper = tempfile::tempdir().unwrap();
        let running = RunningContainer {
            pid: std::process::id().cast_signed(),
            upper: upper.path().to_owned(),
            ..RunningContainer::default()
        };
        let with = |script: &str, seconds| {
            let (dir, mut criu) = (tempfile::tempdir().unwrap(), Command::new("sh"));
            criu.args(["-c", script]);
            let written = write(
                &running,
                criu,
                dir.path(),
                Instant::now() + Duration::from_secs(seconds),
            );
            assert_eq!(fs::read_dir(&dir).unwrap().count(), usize::from(written.is_ok()));
            written.map(|path| File::open(path).unwrap())
        };
        let failure = with("echo '(0.1) Error: no GPU' >dump.log; false", 600).unwrap_err();
        assert_eq!(failure.to_string(), "criu: Error: no GPU; exit status: 1");
        let works = "touch dump.log stats-dump checkpoint/inventory.img";
        assert!(matches!(with(works, 0), Err(CheckpointError::Timeout)));
        let file = with(works, 600).unwrap();
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        let mut archive = tar::Archive::new(file);
        let last = archive.entries().unwrap().last().unwrap().unwrap();
        assert_eq!(*last.path_bytes(), *b"checkpoint/inventory.img");
    }
}
