//! Builds the components of the add-ons, and lists the files of the SDK.
use anyhow::{Context, Result};
use sampan_nested_build::{Build, Nested, copy_changed};
use std::{
    fs,
    path::{MAIN_SEPARATOR, Path, PathBuf},
};

/// The files from which plugins outside of this repository are built, with the templates of the worlds.
const SDK: [&str; 11] = [
    "plugins/Cargo.lock",
    "plugins/Cargo.toml",
    "plugins/model/cluster-model",
    "plugins/model/label-selector",
    "plugins/model/pod-model",
    "plugins/model/resource-name",
    "plugins/sdk/Cargo.toml",
    "plugins/sdk/src",
    "plugins/worlds",
    "rust-toolchain.toml",
    "wit",
];

fn main() -> Result<()> {
    let nested = Nested::from_env()?;
    let out = &nested.out;
    nested.build_plugins(&["federation"])?;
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
    Ok(())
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
