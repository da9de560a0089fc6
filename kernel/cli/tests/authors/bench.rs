//! Tools of a plugin author: the `sampan` binary, cargo, and compilers of other languages.
use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
};

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// Returns the directory in which guests are built. It has the guests that are part of the binary already.
pub fn guests() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("guests")
}

/// Returns the target directory of projects, and a guard that lets one test at a time use it: cargo does not
/// distinguish two projects that bundle the SDK, and would overwrite one's artifacts with the other's.
pub fn projects() -> (PathBuf, MutexGuard<'static, ()>) {
    static ONE: Mutex<()> = Mutex::new(());
    let guard = ONE.lock().unwrap_or_else(PoisonError::into_inner);
    // The built-in plugins have the same dependencies, which are built already.
    (guests(), guard)
}

/// Returns a command without the environment variables that cargo set for the host and for these tests.
pub fn clean(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        let keep = text == "CARGO_HOME"
            || text == "CARGO_INCREMENTAL"
            || text == "CARGO_PROFILE_DEV_DEBUG"
            || text.starts_with("CARGO_NET")
            || text.starts_with("CARGO_HTTP")
            || text.starts_with("CARGO_REGISTR");
        if (text.starts_with("CARGO") && !keep) || text.starts_with("RUSTFLAGS") || text.starts_with("RUSTC_W") {
            command.env_remove(&name);
        }
    }
    command
}

/// Returns the path of a program on the PATH.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path)
        .map(|dir| dir.join(program))
        .find(|path| path.is_file())
}

/// Runs a command to its end.
pub fn run(command: &mut Command) -> Output {
    command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

/// Runs a command that must succeed, and returns its output.
pub fn ok(command: &mut Command) -> String {
    let output = run(command);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(
        output.status.success(),
        "{command:?}\n{}{}",
        text(&output.stdout),
        text(&output.stderr)
    );
    text(&output.stdout)
}

/// Checks whether the crates of projects are available or can be downloaded, and prints why a test is skipped if not.
/// All worlds have the same lock file.
pub fn has_crates() -> bool {
    static FETCHED: LazyLock<Result<(), String>> = LazyLock::new(|| {
        let dir = tempfile::tempdir().unwrap();
        ok(sampan("plugin new probe").current_dir(dir.path()));
        let rustc = ok(clean("rustc").current_dir(dir.path().join("probe")).arg("-vV"));
        let host = rustc.lines().find_map(|line| line.strip_prefix("host: "));
        let mut cargo = clean("cargo");
        cargo.current_dir(dir.path().join("probe")).args(["fetch", "--target"]);
        cargo.args([host.unwrap(), "--target", "wasm32-unknown-unknown"]);
        let output = run(&mut cargo);
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    });
    let Err(said) = &*FETCHED else { return true };
    // If cargo fails for another reason, the test fails.
    assert!(NO_WAY_THERE.iter().any(|words| said.contains(words)), "{said}");
    eprintln!("SKIPPED: needs the crates of the SDK, from the network or in CARGO_HOME:\n{said}");
    false
}

/// Parts of cargo's messages when it does not reach the registry.
const NO_WAY_THERE: [&str; 4] = [
    "failed to download",
    "failed to query replaced source",
    "Unable to update",
    "offline",
];

/// Returns a `sampan` command with these arguments.
pub fn sampan(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sampan"));
    command.args(words.split_whitespace());
    command
}

/// Builds a plugin of `plugins/` and returns the path of its core module.
pub fn built(name: &str) -> PathBuf {
    let mut cargo = clean(env!("CARGO"));
    cargo
        .current_dir(root().join("plugins"))
        .args(["build", "--release", "--locked", "--quiet", "-p", name]);
    cargo
        .args(["--target", "wasm32-unknown-unknown", "--target-dir"])
        .arg(guests());
    ok(&mut cargo);
    guests().join(format!(
        "wasm32-unknown-unknown/release/{}.wasm",
        name.replace('-', "_")
    ))
}
