//! The project in the current directory: its language, the programs that it needs, its build and its manifests.
use anyhow::{Context, Result, bail, ensure};
use sampan_manifests::manifest::{Files, Manifest};
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Instant,
};
use tokio::process::Command;

const MANIFESTS: [&str; 3] = ["manifests.yaml", "manifests.yml", "manifests"];

const INSTALL_RUST: &str = "install Rust with rustup, from https://rustup.rs";
const INSTALL_MAKE: &str = "install it with `apt install make`, or the like";
const INSTALL_CLANG: &str = "install it with `apt install clang lld wasi-libc libclang-rt-dev-wasm32`, or the like";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Language {
    Rust,
    Python,
    Javascript,
    C,
}

pub struct Project {
    language: Language,
    pub is_plugin: bool,
}

/// The result of a build.
pub struct Built {
    pub file: PathBuf,
    /// The file's stem, as the name of an object.
    pub name: String,
    /// The slot that the project names for its plugin.
    pub slot: Option<String>,
    /// True if the build has run the project's own tests.
    pub is_tested: bool,
    pub finished: Instant,
}

impl Project {
    pub fn find() -> Result<Self> {
        let has =
            |path: &str, part: &str| fs::read(path).is_ok_and(|text| String::from_utf8_lossy(&text).contains(part));
        let language = if has("Cargo.toml", "[package]") {
            Language::Rust
        } else if has("package.json", "") {
            Language::Javascript
        } else if has("Makefile", "componentize-py") {
            Language::Python
        } else if has("Makefile", "wit-bindgen") {
            Language::C
        } else {
            bail!(
                "this folder has no project: go to the folder with its Cargo.toml, package.json or Makefile, or create one with \
                 `sampan new NAME` or `sampan plugin new NAME`"
            );
        };
        let is_plugin = has("Cargo.toml", "sampan-sdk") || has("wit/world.wit", "include sampan:");
        ensure!(
            is_plugin || manifests_path().is_some(),
            "this folder has neither manifests.yaml nor manifests/: `sampan new NAME` writes an example"
        );
        Ok(Project { language, is_plugin })
    }

    fn rust_target(&self) -> &'static str {
        if self.is_plugin {
            "wasm32-unknown-unknown"
        } else {
            "wasm32-wasip2"
        }
    }

    /// Names the first missing part of the toolchain, with the command that installs it.
    pub async fn check_toolchain(&self) -> Result<()> {
        let programs: &[_] = match self.language {
            Language::Rust => &[("cargo", INSTALL_RUST), ("rustc", INSTALL_RUST)],
            Language::Python => &[
                (
                    "componentize-py",
                    "install it with `pipx install componentize-py==0.26.0`, or with pip in a venv",
                ),
                ("make", INSTALL_MAKE),
            ],
            Language::Javascript => &[("npm", "install it with `apt install npm`, or from https://nodejs.org")],
            Language::C => &[
                ("wit-bindgen", "install it with `cargo install wit-bindgen-cli`"),
                ("clang", INSTALL_CLANG),
                ("make", INSTALL_MAKE),
            ],
        };
        for (program, remedy) in programs {
            ensure!(path_of(program).is_some(), "{program} is not on the PATH: {remedy}");
        }

        if self.language == Language::Javascript {
            ensure!(
                Path::new("node_modules").exists(),
                "jco is not in this folder yet: install it with `npm install`"
            );
        }

        if self.language == Language::Rust {
            let target = self.rust_target();
            let libraries = output("rustc", &["--print", "target-libdir", "--target", target]).await?;
            let exists = Path::new(libraries.trim_end()).exists();
            ensure!(
                exists,
                "Rust's target {target} is missing: install it with `rustup target add {target}`"
            );
        }
        Ok(())
    }

    /// Builds the project. The output of its tools goes to the terminal.
    pub async fn build(&self) -> Result<Built> {
        let is_tested = self.is_plugin && self.language == Language::Rust;
        if is_tested {
            run("cargo", &["test", "--quiet", "--all-targets"]).await?;
        }
        let (file, slot) = match self.language {
            Language::Rust => self.build_with_cargo().await?,
            Language::Javascript => (
                run("npm", &["run", "--silent", "build"])
                    .await
                    .and_then(|()| newest_wasm())?,
                None,
            ),
            Language::Python | Language::C => (run("make", &["--silent"]).await.and_then(|()| newest_wasm())?, None),
        };
        Ok(Built {
            name: file
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .replace('_', "-")
                .to_lowercase(),
            file,
            slot,
            is_tested,
            finished: Instant::now(),
        })
    }

    /// Returns the built file, and the slot in `[package.metadata.sampan]`.
    async fn build_with_cargo(&self) -> Result<(PathBuf, Option<String>)> {
        let mut slot = None;
        if self.is_plugin {
            let metadata: Value = serde_json::from_str(&output("cargo", &["read-manifest"]).await?)?;
            slot = metadata["metadata"]["sampan"]["slot"].as_str().map(str::to_owned);
        }
        let words = [
            "build",
            "--release",
            "--target",
            self.rust_target(),
            "--message-format=json-render-diagnostics",
        ];
        let printed = output("cargo", &words).await?;
        // The project's own crate is the last that cargo reports.
        let mut messages = printed
            .lines()
            .rev()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let file = messages.find_map(|message| {
            let mut files = message["filenames"].as_array()?.iter().filter_map(Value::as_str);
            files.find(|file| file.ends_with(".wasm")).map(PathBuf::from)
        });
        Ok((
            file.context("cargo has built no .wasm file: the crate needs `crate-type = [\"cdylib\"]`")?,
            slot,
        ))
    }
}

pub fn manifests_path() -> Option<&'static str> {
    MANIFESTS.into_iter().find(|path| Path::new(path).exists())
}

pub fn manifests() -> Result<Vec<Manifest>> {
    let mut files = Files::default();
    files
        .filename
        .push(manifests_path().context("manifests.yaml is gone")?.to_owned());
    files.recursive = true;
    Ok(files.read()?)
}

fn path_of(program: &str) -> Option<PathBuf> {
    let extensions: &[&str] = if cfg!(windows) { &["exe", "cmd"] } else { &[""] };
    let folders = Vec::from_iter(std::env::split_paths(&std::env::var_os("PATH")?));
    let mut paths = folders
        .iter()
        .flat_map(|folder| extensions.iter().map(|end| folder.join(program).with_extension(end)));
    paths.find(|path| path.is_file())
}

async fn run(program: &str, words: &[&str]) -> Result<()> {
    finish(program, words, Stdio::inherit()).await.map(drop)
}

async fn output(program: &str, words: &[&str]) -> Result<String> {
    finish(program, words, Stdio::piped()).await
}

async fn finish(program: &str, words: &[&str], stdout: Stdio) -> Result<String> {
    let mut command = Command::new(path_of(program).unwrap_or_else(|| program.into()));
    command
        .args(words)
        .stdin(Stdio::null())
        .stdout(stdout)
        .kill_on_drop(true);
    let output = async { command.spawn()?.wait_with_output().await }.await;
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let verbs = words
        .iter()
        .filter(|word| !word.starts_with('-') && !word.starts_with("wasm"));
    let shown = Vec::from_iter([program].into_iter().chain(verbs.copied())).join(" ");
    ensure!(output.status.success(), "`{shown}` has failed: see above");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn newest_wasm() -> Result<PathBuf> {
    let entries = fs::read_dir(".").context("cannot read this folder")?.flatten();
    let components = entries.filter(|entry| entry.path().extension().is_some_and(|extension| extension == "wasm"));
    let newest = components.max_by_key(|entry| entry.metadata().and_then(|found| found.modified()).ok());
    Ok(newest
        .context("the build has written no .wasm file into this folder")?
        .path())
}
