//! The files that a project takes from this binary: the SDK for Rust, and the contracts for other languages.
use super::ProjectFile;
use anyhow::{Context, Result};
use sampan_api::plugin::World;
use std::{collections::BTreeMap, path::Path};

/// Embedded files for the top directory of a project. All others go to `vendor`.
const TOP: [&str; 2] = ["plugins/Cargo.lock", "rust-toolchain.toml"];

/// Returns the SDK with all contracts, and these files of further libraries.
pub fn sdk(libraries: &[ProjectFile]) -> Result<Vec<ProjectFile>> {
    let libraries = libraries.iter().map(|(path, text)| (&**path, &**text));
    let files: BTreeMap<&str, &str> = sampan_addons::SDK.iter().copied().chain(libraries).collect();
    let mut all = Vec::new();
    for (&path, &text) in &files {
        let text = match path {
            "plugins/Cargo.toml" => members(text, &files)?,
            "rust-toolchain.toml" => targets(text),
            _ => text.to_owned(),
        };
        let path = if TOP.contains(&path) {
            Path::new(path)
                .file_name()
                .map(|name| name.to_string_lossy().into_owned())
        } else {
            Some(format!("vendor/{path}"))
        };
        all.extend(path.map(|path| (path, text)));
    }
    Ok(all)
}

/// Returns the packages that the world of a project needs, in the layout that generators of bindings read.
pub fn contracts(world: World) -> Result<Vec<ProjectFile>> {
    // `logging` is an interface of the controller's package 0.2, which uses 0.1.
    let mut packages = vec![
        ("lifecycle", wit("lifecycle/lifecycle.wit")?),
        ("controller", wit("controller/world.wit")?),
        ("controller-0.2", wit("controller/0.2/world.wit")?),
    ];
    if world == World::Controller {
        packages.push(("controller-0.3", wit("controller/0.3/world.wit")?));
    }
    if world == World::Admission {
        packages.push(("admission-0.2", wit("admission/0.2/world.wit")?));
    }
    let own = match world {
        World::Scheduler | World::Ingress => wit(&format!("{world}/0.2/world.wit"))?,
        _ => wit(&format!("{world}/world.wit"))?,
    };
    for other in World::ALL.into_iter().filter(|other| *other != World::Controller) {
        if other == world {
            packages.push((world.as_str(), own));
        } else if own.contains(&format!("use sampan:{other}/")) {
            packages.push((other.as_str(), wit(&format!("{other}/world.wit"))?));
        }
    }
    let file = |(folder, text): (&str, &str)| (format!("wit/deps/{folder}/world.wit"), text.to_owned());
    Ok(packages.into_iter().map(file).collect())
}

/// Returns the text of a file below `wit/`.
fn wit(source: &str) -> Result<&'static str> {
    embedded(&format!("wit/{source}"))
}

/// Returns the text of one of the SDK's files, by its path in the repository.
pub fn embedded(wanted: &str) -> Result<&'static str> {
    let found = sampan_addons::SDK.iter().find(|(path, _)| *path == wanted);
    Ok(found.with_context(|| format!("the binary lacks {wanted}"))?.1)
}

/// Returns the SDK's workspace manifest, reduced to the vendored members.
fn members(manifest: &str, files: &BTreeMap<&str, &str>) -> Result<String> {
    let vendored = files.keys().filter_map(|path| {
        let member = path.strip_prefix("plugins/")?.strip_suffix("/Cargo.toml")?;
        Some(format!("    \"{member}\",\n"))
    });
    let (before, rest) = manifest
        .split_once("members = [\n")
        .context("the SDK's manifest has members")?;
    let (_, after) = rest.split_once(']').context("the SDK's manifest has members")?;
    // Cargo takes profiles only from the project's own manifest.
    let after = after.split("[profile").next().unwrap_or_default();
    Ok(format!("{before}members = [\n{}]{after}", vendored.collect::<String>()))
}

/// Returns a toolchain file with the SDK's Rust version and the Wasm target.
fn targets(toolchain: &str) -> String {
    let channel = toolchain.lines().find(|line| line.starts_with("channel"));
    format!(
        "[toolchain]\n{}\ntargets = [\"wasm32-unknown-unknown\"]\n",
        channel.unwrap_or("channel = \"stable\"")
    )
}
