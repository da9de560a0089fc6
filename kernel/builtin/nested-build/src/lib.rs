//! Builds plugins, images and the shim with a nested cargo, for the build scripts of `kernel/builtin` and `tests/fixtures/plugins`.
//!
//! The nested cargo must not use the target directory of the outer one, which is locked, nor its flags, which are for the host.
mod plugins;

pub use plugins::{Declaration, Plugin, SlotGrants, table};

use anyhow::{Context, Result, bail, ensure};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Arguments of a nested build.
pub struct Build<'a> {
    pub workspace: &'a str,
    pub packages: &'a [&'a str],
    pub target: &'a str,
    pub rustflags: &'a str,
}

/// The nested cargo of a build script.
pub struct Nested {
    /// The top of the repository.
    pub root: PathBuf,
    /// The script's output directory.
    pub out: PathBuf,
    target_dir: PathBuf,
}

impl Nested {
    /// Reads the environment of a build script. Cargo runs the script again when the plugins, the images or the toolchain change.
    pub fn from_env() -> Result<Self> {
        let package = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).canonicalize()?;
        let root = package.ancestors().find(|dir| dir.join("Cargo.lock").is_file());
        let root = root.context("the repository has no Cargo.lock")?.to_owned();
        let out = PathBuf::from(env::var("OUT_DIR")?);
        let target_dir = target_dir(&out)?.join("guests");
        let nested = Nested { root, out, target_dir };
        nested.watch(&["plugins", "wit", "images", "rust-toolchain.toml"]);
        Ok(nested)
    }

    /// Makes cargo run the script again when one of these paths of the repository changes.
    pub fn watch(&self, paths: &[&str]) {
        for path in paths {
            println!("cargo:rerun-if-changed={}", self.root.join(path).display());
        }
    }

    fn cargo(&self) -> Result<Command> {
        Ok(self.clean(Command::new(env::var_os("CARGO").context("cargo sets CARGO")?)))
    }

    /// Runs the build and returns the directory with its results.
    pub fn run(&self, build: &Build<'_>) -> Result<PathBuf> {
        self.need_target(build.target)?;

        let workspace = self.root.join(build.workspace);
        let mut cargo = self.cargo()?;
        cargo
            .current_dir(&workspace)
            .args(["build", "--release", "--locked", "--quiet", "--target", build.target]);
        cargo.arg("--target-dir").arg(&self.target_dir);

        let flags = build.rustflags.split_whitespace().map(str::to_owned);
        let flags: Vec<String> = flags.chain(self.remapped_paths()?).collect();
        cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        if !build.rustflags.is_empty() {
            let is_release = env::var("PROFILE")? == "release";
            // Small binaries: the root workspace's release profile is for the daemon.
            for (name, value) in [
                ("OPT_LEVEL", "s"),
                ("LTO", if is_release { "true" } else { "false" }),
                ("CODEGEN_UNITS", "1"),
                ("PANIC", "abort"),
                ("STRIP", "true"),
            ] {
                cargo.env(format!("CARGO_PROFILE_RELEASE_{name}"), value);
            }
        }

        build.packages.iter().for_each(|package| {
            cargo.args(["-p", package]);
        });

        let status = cargo
            .status()
            .with_context(|| format!("cannot run cargo in {}", workspace.display()))?;
        ensure!(
            status.success(),
            "building {} for {} failed: see above",
            build.packages.join(", "),
            build.target
        );
        Ok(self.target_dir.join(build.target).join("release"))
    }

    /// Returns the flags that replace this machine's paths in the messages of panics, so that the same source gives the
    /// same digests anywhere. The last prefix that matches counts.
    pub fn remapped_paths(&self) -> Result<Vec<String>> {
        let mut prefixes = vec![
            (self.root.clone(), String::new()),
            (self.target_dir.clone(), "target".to_owned()),
        ];
        let home = PathBuf::from(env::var_os("CARGO_HOME").context("cargo sets CARGO_HOME")?);
        // The folder is named after the registry, which may be a mirror. A build from vendored crates has none.
        for registry in fs::read_dir(home.join("registry/src")).into_iter().flatten() {
            prefixes.push((registry?.path(), "crates".to_owned()));
        }
        // With the component `rust-src`, rustc names its files in place of those that the standard library was built from.
        let version = self.ask_rustc(&["-vV"])?;
        if let Some(commit) = version.lines().find_map(|line| line.strip_prefix("commit-hash: ")) {
            let sources = Path::new(&self.ask_rustc(&["--print", "sysroot"])?).join("lib/rustlib/src/rust");
            prefixes.push((sources, format!("/rustc/{commit}")));
        }
        let flag = |(from, to): &(PathBuf, String)| format!("--remap-path-prefix={}={to}", from.display());
        Ok(prefixes.iter().map(flag).collect())
    }

    fn ask_rustc(&self, args: &[&str]) -> Result<String> {
        let mut rustc = self.clean(Command::new("rustc"));
        let output = rustc.current_dir(&self.root).args(args).output();
        let output = output.context("cannot run rustc")?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Removes the variables that cargo sets for this script and its host.
    fn clean(&self, mut command: Command) -> Command {
        let keep = [
            "CARGO_HOME",
            // The outer build's jobserver, so that both together start no more compilers than there are processors.
            "CARGO_MAKEFLAGS",
            "CARGO_NET_OFFLINE",
            "CARGO_HTTP_CAINFO",
            "CARGO_TERM_COLOR",
        ];
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            let is_linker = text.starts_with("CARGO_TARGET_") && text.ends_with("_LINKER");
            let is_kept = keep.contains(&&*text) || text.starts_with("CARGO_REGISTR") || is_linker;
            let of_cargo = text.starts_with("CARGO") && !is_kept;
            let of_rust = [
                "RUSTFLAGS",
                "RUSTC",
                "RUSTDOC",
                "RUSTC_WRAPPER",
                "RUSTC_WORKSPACE_WRAPPER",
                "TARGET",
                "HOST",
            ];
            if of_cargo || of_rust.contains(&&*text) {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Installs the target's standard library if it is missing. `rustup toolchain install` could replace the compiler
    /// while cargo uses it.
    fn need_target(&self, target: &str) -> Result<()> {
        let present = || -> Result<bool> {
            let dir = self.ask_rustc(&["--print", "target-libdir", "--target", target])?;
            Ok(fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()))
        };
        if present()? {
            return Ok(());
        }
        let fetched = self
            .clean(Command::new("rustup"))
            .current_dir(&self.root)
            .args(["target", "add", target])
            .status();
        if !fetched.is_ok_and(|status| status.success()) || !present()? {
            bail!(
                "Rust's std for {target} is missing: run `rustup toolchain install` in {}",
                self.root.display()
            );
        }
        Ok(())
    }
}

/// Returns the target directory, which is above the script's output directory. Cargo marks it if it has created it;
/// otherwise the profile's directory identifies it.
fn target_dir(out: &Path) -> Result<PathBuf> {
    let marked = out.ancestors().filter(|dir| dir.join("CACHEDIR.TAG").is_file()).last();
    let profile = out.ancestors().find(|dir| dir.join(".cargo-lock").is_file());
    marked
        .or_else(|| profile.and_then(Path::parent))
        .map(Path::to_owned)
        .with_context(|| format!("no target directory above {}", out.display()))
}

/// Copies a file as [`write_changed`] writes one.
pub fn copy_changed(from: &Path, to: &Path) -> Result<()> {
    write_changed(
        to,
        &fs::read(from).with_context(|| format!("cannot read {}", from.display()))?,
    )
}

/// Writes a file only if its content changes, so that the crates that include it are not rebuilt.
pub fn write_changed(path: &Path, bytes: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
