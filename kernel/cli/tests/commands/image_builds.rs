//! Tests of `image build --output`, which needs no server.
use harness::test_server::{TIMEOUT, sampan};
use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

/// Returns a command that packs the folder `root` with a file of this size.
fn build(dir: &Path, size: u64, output: &Path) -> Command {
    fs::create_dir(dir.join("root")).unwrap();
    File::create(dir.join("root/file")).unwrap().set_len(size).unwrap();
    let mut command = sampan(dir);
    command.args(["image", "build", "-t", "x:1", "--entrypoint", "/file"]);
    command.arg(dir.join("root")).arg("--output").arg(output);
    command
}

/// Reports whether there is a file in a directory, or in one below it.
fn has_file(dir: &Path) -> bool {
    let mut paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.any(|path| path.is_file() || has_file(&path))
}

#[test]
fn an_interrupted_build_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("archives");
    fs::create_dir(&place).unwrap();
    // It would take minutes.
    let mut build = build(dir.path(), 64 << 30, &place.join("x.tar")).spawn().unwrap();
    let begun = Instant::now();
    while !has_file(&place) && begun.elapsed() < TIMEOUT {
        std::thread::sleep(Duration::from_millis(5));
    }
    let pid = rustix::process::Pid::from_child(&build);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    assert_eq!(build.wait().unwrap().code(), Some(130));
    assert_eq!(fs::read_dir(&place).unwrap().count(), 0);
}

/// Root could replace `/dev/null`.
#[test]
fn an_archive_replaces_files_only() {
    let dir = tempfile::tempdir().unwrap();
    let output = dir.path().join("null");
    symlink("/dev/null", &output).unwrap();
    let refused = build(dir.path(), 1, &output).output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(error.contains("null exists and is not a regular file"), "{error}");
    assert!(output.is_symlink());
}
