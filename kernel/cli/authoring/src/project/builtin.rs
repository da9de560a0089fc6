//! `plugin new --from`: the project that begins as a copy of a built-in plugin, with the libraries that it uses.
use super::{ProjectFile, archive, vendor};
use anyhow::{Context, Result, bail};
use sampan_api::{kinds::nearest, plugin::BuiltinPlugin};

/// # Errors
/// If there is no such plugin. The error names those that there are.
pub fn find(name: &str) -> Result<BuiltinPlugin> {
    if let Some(builtin) = sampan_builtin::declared(name) {
        return Ok(builtin);
    }
    let names = Vec::from_iter(sampan_builtin::DECLARED.iter().map(|builtin| builtin.name));
    match nearest(name, names.iter().copied()) {
        Some(near) => bail!("no built-in plugin has the name \"{name}\": did you mean \"{near}\"?"),
        None => bail!(
            "no built-in plugin has the name \"{name}\": choose one of {}",
            names.join(", ")
        ),
    }
}

/// Returns the project's manifest, its sources and tests, and its `vendor` directory. `template` is the manifest of a new project.
pub fn files(builtin: &BuiltinPlugin, name: &str, template: &str) -> Result<Vec<ProjectFile>> {
    let all = archive::sources("plugins/")?;
    let (folder, manifest) = package(&all, builtin.name).context("the binary lacks the plugin's sources")?;
    let mut files = Vec::new();
    for (path, text) in &all {
        match path.strip_prefix(folder) {
            None => {}
            Some("Cargo.toml") => files.push((
                "Cargo.toml".to_owned(),
                own_manifest(builtin, name, folder, text, template)?,
            )),
            Some(path) => files.push((path.to_owned(), renamed(path, text, builtin.name, name))),
        }
    }
    let mut libraries: Vec<(&str, &str)> = Vec::new();
    let mut open = vec![manifest];
    while let Some(manifest) = open.pop() {
        for library in dependencies(manifest).filter_map(|name| package(&all, name)) {
            if !libraries.contains(&library) && library.0 != folder {
                libraries.push(library);
                open.push(library.1);
            }
        }
    }
    let is_needed = |(path, _): &&ProjectFile| libraries.iter().any(|(folder, _)| path.starts_with(folder));
    files.extend(vendor::sdk(&Vec::from_iter(all.iter().filter(is_needed).cloned()))?);
    Ok(files)
}

/// Returns the folder of a package, with a slash at its end, and its manifest.
fn package<'a>(all: &'a [ProjectFile], name: &str) -> Option<(&'a str, &'a str)> {
    let line = format!("\nname = \"{name}\"\n");
    all.iter().find_map(|(path, text)| {
        Some((
            path.strip_suffix("Cargo.toml").filter(|_| text.contains(&line))?,
            &**text,
        ))
    })
}

/// Returns the names of all dependencies of a manifest in this repository's style, with one on each line.
fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let tables = manifest.split_once("dependencies]").map_or("", |(_, tables)| tables);
    tables.lines().filter_map(|line| line.split([' ', '.']).next())
}

/// Returns the template's manifest with the dependencies of the built-in plugin, and its slot for `sampan dev`.
fn own_manifest(builtin: &BuiltinPlugin, name: &str, folder: &str, manifest: &str, template: &str) -> Result<String> {
    let table = |text: &'_ str, header: &str| {
        let (_, rest) = text.split_once(&format!("\n{header}\n"))?;
        Some(rest.split("\n[").next().unwrap_or_default().trim_end().to_owned())
    };

    let shared = table(vendor::embedded("plugins/Cargo.toml")?, "[workspace.dependencies]").unwrap_or_default();
    let group = folder
        .trim_end_matches('/')
        .rsplit_once('/')
        .map_or("", |(group, _)| group);
    let line = |line: &str| match line.strip_suffix(".workspace = true") {
        Some(name) => {
            let own = shared.lines().find(|line| line.starts_with(&format!("{name} = ")));
            own.unwrap_or(line).replace("path = \"", "path = \"vendor/plugins/") + "\n"
        }
        None => {
            line.replace("\"../../", "\"vendor/plugins/")
                .replace("\"../", &format!("\"vendor/{group}/"))
                + "\n"
        }
    };

    let mut tables = format!("[package.metadata.sampan]\nslot = \"{}\"\n", builtin.slot);
    for header in ["[dependencies]", "[dev-dependencies]"] {
        tables.extend(
            table(manifest, header).map(|lines| format!("\n{header}\n{}", String::from_iter(lines.lines().map(line)))),
        );
    }

    let own = table(template, "[dependencies]").context("the template has dependencies")?;
    Ok(super::with_names(
        &template.replace(&format!("[dependencies]\n{own}\n"), &tables),
        name,
    ))
}

/// Gives the new name to the plugin's description, and to its crate in integration tests.
fn renamed(path: &str, text: &str, former: &str, name: &str) -> String {
    if path.starts_with("tests/") {
        let [former, name] = [former, name].map(|name| name.replace('-', "_"));
        let renamed = |text: String, before| text.replace(&format!("{before}{former}::"), &format!("{before}{name}::"));
        return ["use ", "<"].into_iter().fold(text.to_owned(), renamed);
    }
    match text.split_once("fn describe()") {
        Some((before, after)) => {
            let after = after.replacen(&format!("\"{former}\""), &format!("\"{name}\""), 1);
            format!("{before}fn describe(){after}")
        }
        None => text.to_owned(),
    }
}
