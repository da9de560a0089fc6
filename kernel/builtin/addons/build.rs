//! Builds the components of the add-ons, lists the files of the SDK, and packs the sources that new projects may begin with.
use anyhow::{Context, Result};
use flate2::{Compression, write::DeflateEncoder};
use sampan_nested_build::{Build, Nested, copy_changed, write_changed};
use std::{
    fs,
    io::Write,
    path::{MAIN_SEPARATOR, Path, PathBuf},
};

/// The files from which plugins outside of this repository are built, with the templates of the worlds.
const SDK: [&str; 16] = [
    "plugins/Cargo.lock",
    "plugins/Cargo.toml",
    "plugins/model/cluster-model",
    "plugins/model/ingress-model",
    "plugins/model/label-selector",
    "plugins/model/object-views/Cargo.toml",
    "plugins/model/object-views/src",
    "plugins/model/pod-model",
    "plugins/model/resource-name",
    "plugins/model/scheduler-harness",
    "plugins/model/world-scheduler",
    "plugins/sdk/Cargo.toml",
    "plugins/sdk/src",
    "plugins/worlds",
    "rust-toolchain.toml",
    "wit",
];

/// The folders of the built-in plugins and their libraries.
const BUILT_IN: [&str; 8] = [
    "plugins/admission",
    "plugins/controllers",
    "plugins/libraries/gateway-model",
    "plugins/libraries/workload",
    "plugins/model",
    "plugins/network",
    "plugins/schedulers",
    "plugins/storage",
];

/// These tests read files of the kernel and of the manual.
const NOT_PACKED: &str = "plugins/schedulers/scheduler/tests/";

fn main() -> Result<()> {
    let nested = Nested::from_env()?;
    let out = &nested.out;
    nested.build_plugins(&["federation", "volume-backup"])?;
    let built = nested.run(&Build {
        workspace: "images",
        packages: &["sampan-image-shipper", "sampan-image-federation"],
        target: "wasm32-wasip2",
        rustflags: "",
    })?;
    copy_changed(&built.join("sampan-image-shipper.wasm"), &out.join("shipper.wasm"))?;
    copy_changed(&built.join("sampan-image-federation.wasm"), &out.join("worker.wasm"))?;
    let is_template = |path: &String| path.contains("/template/");
    let (templates, sdk): (Vec<_>, Vec<_>) = files(&nested.root, &SDK)?.into_iter().partition(is_template);
    fs::write(out.join("sdk.rs"), texts(&nested.root, &sdk))?;
    fs::write(out.join("templates.rs"), texts(&nested.root, &templates))?;
    write_changed(&out.join("archive"), &archive(&nested)?)
}

/// Returns the path and the text of each file, each followed by a zero byte, as one deflate stream.
fn archive(nested: &Nested) -> Result<Vec<u8>> {
    let mut archive = DeflateEncoder::new(Vec::new(), Compression::default());
    let wasi = nested.package_directory("images", "wasip2")?.join("wit/deps");
    for (prefix, root, folders) in [("", &nested.root, &BUILT_IN[..]), ("wasi/", &wasi, &[""])] {
        for path in files(root, folders)?
            .iter()
            .filter(|path| !path.starts_with(NOT_PACKED))
        {
            // A file that is no text is a leftover of some tool.
            if let Ok(text) = String::from_utf8(fs::read(root.join(path))?) {
                write!(archive, "{prefix}{path}\0{text}\0")?;
            }
        }
    }
    Ok(archive.finish()?)
}

/// Returns the paths in the repository of all files in some of its directories.
fn files(root: &Path, of: &[&str]) -> Result<Vec<String>> {
    let mut files = Vec::new();
    let mut left: Vec<PathBuf> = of.iter().map(|path| root.join(path)).collect();
    while let Some(path) = left.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))?;
            for entry in entries {
                left.push(entry?.path());
            }
        } else {
            files.push(path);
        }
    }
    files.sort();
    let name = |path: &PathBuf| -> Result<String> {
        Ok(path
            .strip_prefix(root)?
            .to_str()
            .context("a name that is no UTF-8")?
            .replace(MAIN_SEPARATOR, "/"))
    };
    files.iter().map(name).collect()
}

/// Returns a table of the paths and texts of files as Rust source.
fn texts(root: &Path, files: &[String]) -> String {
    let row = |name: &String| format!("({name:?}, include_str!({:?})),", root.join(name).display());
    format!("&[{}]", files.iter().map(row).collect::<String>())
}
