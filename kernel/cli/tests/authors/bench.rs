//! Tools of a plugin author: the `sampan` binary, cargo, and compilers of other languages.
use harness::{
    cargo::{clean, succeeds_or_skips},
    paths::guests,
    permit::Permit,
};
use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

/// The place where tests make projects, one test at a time: cargo does not distinguish two projects that bundle the SDK, and
/// would overwrite one's artifacts with the other's. It builds the SDK once for all projects that are at [`Projects::project`]
/// and were passed to [`Projects::adopt`].
pub struct Projects {
    pub dir: PathBuf,
    _permit: Permit,
    _guard: MutexGuard<'static, ()>,
}

impl Projects {
    pub fn take() -> Self {
        static ONE: Mutex<()> = Mutex::new(());
        static DIR: LazyLock<PathBuf> = LazyLock::new(|| tempfile::tempdir().unwrap().path().to_owned());
        let _guard = ONE.lock().unwrap_or_else(PoisonError::into_inner);
        fs::create_dir(&*DIR).unwrap();
        Projects {
            dir: DIR.clone(),
            _permit: Permit::acquire(),
            _guard,
        }
    }

    /// Returns the path that the tutorial's project has.
    pub fn project(&self) -> PathBuf {
        self.dir.join("thrifty")
    }

    /// Gives a new project the target directory of the built-in plugins, whose dependencies it has.
    pub fn adopt(project: &Path) {
        age(&project.join("vendor"));
        fs::create_dir_all(guests()).unwrap();
        symlink(guests(), project.join("target")).unwrap();
    }
}

impl Drop for Projects {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Makes the files of a folder older than any build.
fn age(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap().flatten() {
        if entry.file_type().unwrap().is_dir() {
            age(&entry.path());
        } else {
            let file = fs::File::options().append(true).open(entry.path()).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
    }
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
    let dir = tempfile::tempdir().unwrap();
    ok(sampan("plugin new probe").current_dir(dir.path()));
    let rustc = ok(clean("rustc").current_dir(dir.path().join("probe")).arg("-vV"));
    let host = rustc.lines().find_map(|line| line.strip_prefix("host: "));
    let mut cargo = clean("cargo");
    cargo.current_dir(dir.path().join("probe")).args(["fetch", "--target"]);
    succeeds_or_skips(cargo.args([host.unwrap(), "--target", "wasm32-unknown-unknown"]))
}

/// Returns a `sampan` command with these arguments.
pub fn sampan(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sampan"));
    command.args(words.split_whitespace());
    command
}
