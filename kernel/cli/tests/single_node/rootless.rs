//! Tests without root: as the user `nobody`, who owns nothing but a home directory.
use harness::{registry::run, tools::find};
use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::fs::{PermissionsExt, chown},
    path::Path,
    process::{Command, Stdio},
};

const NOBODY: u32 = 65534;

/// Creates a home directory for `nobody`, with the binary beside it because build directories may not be readable.
fn home() -> Option<tempfile::TempDir> {
    if !rustix::process::geteuid().is_root() {
        test_support::skip!("needs root, to become nobody");
        return None;
    }
    find("setpriv")?;
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let (from, to) = (env!("CARGO_BIN_EXE_sampan"), dir.path().join("sampan"));
    if fs::hard_link(from, &to).is_err() {
        fs::copy(from, &to).unwrap();
    }
    fs::create_dir(dir.path().join("home")).unwrap();
    chown(dir.path().join("home"), Some(NOBODY), Some(NOBODY)).unwrap();
    Some(dir)
}

fn sampan(dir: &Path, args: &[&str]) -> Command {
    let home = dir.join("home");
    let mut command = test_support::programs::command("setpriv");
    command
        .args(["--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs"])
        .arg(dir.join("sampan"))
        .args(args)
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("NO_COLOR", "1")
        .env("TMPDIR", &home)
        .env("HOME", &home)
        .current_dir(&home);
    command
}

#[test]
fn the_demo_runs_without_root() {
    let Some(dir) = home() else { return };
    let done = sampan(dir.path(), &["demo"]).output().unwrap();
    let (out, err) = (
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr),
    );
    assert_eq!(done.status.code(), Some(0), "{out}\n{err}");
    for words in [
        "a Wasm batch job runs to completion",
        "skipped",
        "a Deployment of a native container answers",
        "containers need root",
        "it had no process; first answer after",
        "nothing is left on the host",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }
    let left: Vec<_> = fs::read_dir(dir.path().join("home")).unwrap().flatten().collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn the_demo_removes_its_cluster_after_an_interrupt_and_without_a_reader() {
    let Some(dir) = home() else { return };
    let mut demo = sampan(dir.path(), &["demo"]);
    let mut demo = demo.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("two pods")));
    drop(lines);
    rustix::process::kill_process(rustix::process::Pid::from_child(&demo), rustix::process::Signal::INT).unwrap();
    let done = demo.wait_with_output().unwrap();
    assert!(
        String::from_utf8_lossy(&done.stderr).contains("it was interrupted"),
        "{done:?}"
    );
    let home = dir.path().join("home");
    assert_eq!(fs::read_dir(&home).unwrap().count(), 0);
    assert_eq!(harness::leftovers::processes(&home), [0; 0]);
}

#[test]
fn a_cluster_runs_without_root() {
    let Some(dir) = home() else { return };
    let ingress = test_support::ports::reserve().unwrap();
    let mut up = sampan(dir.path(), &["up", "--listen", "127.0.0.1:0", "--stop-pods"])
        .args(["--ingress-https=0", &format!("--ingress-http={}", ingress.port())])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(up.stdout.take().unwrap()).lines();
    let first = lines.next().expect("it prints that it is ready").unwrap();
    std::thread::spawn(move || lines.for_each(drop));
    let ended = std::panic::catch_unwind(|| live(dir.path(), &first, &ingress.to_string()));
    run("kill", &["-TERM", &up.id().to_string()]);
    let code = up.wait().unwrap().code();
    ended.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
    assert_eq!(code, Some(0));
    assert_eq!(harness::leftovers::processes(dir.path()), Vec::<i32>::new());

    // For a directory without access the error names `--data-dir`.
    let done = sampan(dir.path(), &["up", "--data-dir", "/proc/1/sampan"])
        .output()
        .unwrap();
    let err = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.code() == Some(1) && err.contains("--data-dir"), "{err}");
}

/// Checks that Wasm workloads run without root, also behind an Ingress, and that a container's pod says why it does not.
fn live(dir: &Path, first: &str, ingress: &str) {
    assert!(
        first.contains("is ready on https://127.0.0.1:") && first.contains("no root: Wasm workloads only"),
        "{first}"
    );
    let ok = |args: &[&str]| {
        let done = sampan(dir, args).output().unwrap();
        let err = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{args:?}: {err}");
        String::from_utf8(done.stdout).unwrap()
    };
    let path = |name: &str| dir.join("home").join(name).display().to_string();
    let context = dir.join("home/.sampan/config");
    assert_eq!(fs::metadata(context).unwrap().permissions().mode() & 0o777, 0o600);
    fs::write(path("primes.wasm"), sampan_builtin::PRIMES).unwrap();
    ok(&["image", "build", &path("primes.wasm"), "-t", "primes:1"]);
    let job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: primes}\nspec:\n  template:\n    spec:\n      \
               restartPolicy: Never\n      containers: [{name: main, image: 'primes:1', args: ['1000']}]\n";
    fs::write(path("job.yaml"), job).unwrap();
    ok(&["apply", "-f", &path("job.yaml")]);
    ok(&["wait", "--for=condition=complete", "job/primes", "--timeout=60s"]);
    assert!(ok(&["logs", "job/primes"]).contains("168 primes below 1000"));

    fs::write(path("hello.wasm"), sampan_builtin::HELLO).unwrap();
    ok(&["image", "build", &path("hello.wasm"), "-t", "hello:1"]);
    ok(&["create", "deployment", "hello", "--image=hello:1", "--port=8080"]);
    ok(&["expose", "deployment", "hello", "--port=8080"]);
    ok(&["create", "ingress", "hello", "--rule=/*=hello:8080"]);
    test_support::until!(let answer = harness::cluster::get(ingress); answer.contains("hello from"),
        within harness::test_server::TIMEOUT, every 200 ms, "{answer}");

    fs::create_dir_all(path("root")).unwrap();
    fs::write(path("root/program"), "").unwrap();
    ok(&[
        "image",
        "build",
        &path("root"),
        "-t",
        "native:1",
        "--entrypoint",
        "/program",
    ]);
    let pod =
        "apiVersion: v1\nkind: Pod\nmetadata: {name: native}\nspec: {containers: [{name: c, image: 'native:1'}]}\n";
    fs::write(path("pod.yaml"), pod).unwrap();
    ok(&["apply", "-f", &path("pod.yaml")]);
    test_support::until!(ok(&["describe", "pod", "native"]).contains("root"),
        within harness::test_server::TIMEOUT, every 200 ms, "{}", ok(&["describe", "pod", "native"]));
}
