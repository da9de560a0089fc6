//! Checks of the repository's rules, from the sources and from cargo's metadata; `tests/repository_rules.rs` runs them.
//!
//! Each check returns all violations, so that a test can print them at once.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The workspace's import table: each crate with the crates that it may depend on. Crates without a row may not be
/// imported.
pub const IMPORTS: &[(&str, &[&str])] = &[
    ("sampan-api", &[]),
    ("sampan-shim", &[]),
    ("sampan-builtin", &[]),
    ("sampan-tls", &[]),
    ("sampan-state", &["sampan-api"]),
    ("sampan-expressions", &["sampan-api"]),
    ("sampan-printers", &["sampan-api"]),
    ("sampan-sandbox", &["sampan-api"]),
    ("sampan-replica", &["sampan-api", "sampan-state", "sampan-tls"]),
    (
        "sampan-plugin-host",
        &["sampan-api", "sampan-state", "sampan-replica", "sampan-sandbox"],
    ),
    (
        "sampan-scheduling",
        &[
            "sampan-api",
            "sampan-state",
            "sampan-replica",
            "sampan-sandbox",
            "sampan-plugin-host",
        ],
    ),
    ("sampan-kinds", &["sampan-api", "sampan-state", "sampan-printers"]),
    (
        "sampan-gateway",
        &["sampan-api", "sampan-kinds", "sampan-printers", "sampan-tls"],
    ),
    ("sampan-container", &["sampan-shim"]),
    ("sampan-overlay", &["sampan-tls"]),
    ("sampan-client", &["sampan-api", "sampan-tls"]),
    (
        "sampan-server",
        &[
            "sampan-api",
            "sampan-state",
            "sampan-replica",
            "sampan-plugin-host",
            "sampan-scheduling",
            "sampan-expressions",
            "sampan-kinds",
            "sampan-sandbox",
            "sampan-tls",
        ],
    ),
    (
        "sampan-network",
        &[
            "sampan-api",
            "sampan-client",
            "sampan-sandbox",
            "sampan-overlay",
            "sampan-tls",
        ],
    ),
    (
        "sampan-agent",
        &[
            "sampan-api",
            "sampan-client",
            "sampan-network",
            "sampan-sandbox",
            "sampan-container",
            "sampan-shim",
            "sampan-tls",
        ],
    ),
    (
        "sampan",
        &[
            "sampan-api",
            "sampan-sandbox",
            "sampan-container",
            "sampan-tls",
            "sampan-client",
            "sampan-kinds",
            "sampan-printers",
            "sampan-replica",
            "sampan-scheduling",
            "sampan-server",
            "sampan-gateway",
            "sampan-network",
            "sampan-agent",
            "sampan-builtin",
        ],
    ),
    ("sim", &["sampan-api", "sampan-state"]),
];

/// Crates that depend on no other of ours, and that every crate may import.
pub const LIBRARIES: &[&str] = &["sampan-atomic-file", "sampan-backoff", "sampan-metrics"];

/// Names of modules and crates that say nothing about the content.
pub const BANNED: &[&str] = &[
    "manager", "helper", "helpers", "util", "utils", "common", "misc", "core",
];

/// Metaphors that were types, modules or constants where the field has a standard term. In lower case, without underscores.
pub const METAPHORS: &[&str] = &[
    "answer",
    "choosers",
    "desks",
    "door",
    "farewell",
    "fleet",
    "flights",
    "front",
    "ground",
    "interest",
    "kept",
    "lineup",
    "making",
    "muster",
    "narrator",
    "patience",
    "pause",
    "pieces",
    "presence",
    "recruiter",
    "seats",
    "standing",
    "suspects",
    "together",
    "whereabouts",
];

/// Words with which a module header says nothing about the module: who, and what, are to be named.
pub const VAGUE_OPENINGS: &[&str] = &[
    "Who",
    "Whoever",
    "Whom",
    "Whose",
    "What",
    "Whatever",
    "Whether",
    "Those who",
];

/// Names that `sampan-api` and `sampan-state` must not use: clocks, randomness, I/O and threads. These are inputs
/// there. Sizes in memory and the standard hashers differ between builds and processors, and replicas must not.
pub const NOT_SANS_IO: &[&str] = &[
    "SystemTime::now",
    "Instant::now",
    "Timestamp::now",
    "rand::",
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "tokio::",
    "size_of",
    ".capacity()",
    "DefaultHasher",
    "RandomState",
    "target_arch",
    "target_pointer_width",
];

/// The folder of the microkernel.
pub const CORE: &str = "kernel/core";

/// The maximum number of lines of a file.
pub const MAX_LINES: usize = 800;

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns all Rust files of the repository with their text.
pub fn sources(root: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for top in ["kernel", "plugins", "images", "examples", "tests"] {
        walk(&root.join(top), &mut files);
    }
    files.sort();
    files
}

fn walk(dir: &Path, files: &mut Vec<(PathBuf, String)>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir()
            && path
                .file_name()
                .is_some_and(|name| name != "target" && name != "node_modules")
        {
            walk(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && let Ok(text) = fs::read_to_string(&path)
        {
            files.push((path, text));
        }
    }
}

/// Returns dependencies between crates of the workspace that the table does not allow, from the JSON of `cargo
/// metadata`. Development and build dependencies are not checked, as they are not part of the binary.
pub fn forbidden_imports(metadata: &serde_json::Value) -> Vec<String> {
    let table: BTreeMap<&str, BTreeSet<&str>> = IMPORTS
        .iter()
        .map(|(name, allowed)| (*name, allowed.iter().chain(LIBRARIES).copied().collect()))
        .chain(LIBRARIES.iter().map(|name| (*name, BTreeSet::new())))
        .collect();
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let name = package["name"].as_str().unwrap_or_default();
        let path = package["manifest_path"].as_str().unwrap_or_default();
        if path.contains("/tests/") {
            continue;
        }
        let Some(allowed) = table.get(name) else {
            found.push(format!("{name} has no row in the import table of tests/tidy"));
            continue;
        };
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let of = dependency["name"].as_str().unwrap_or_default();
            let ours = dependency["path"].is_string() && dependency["kind"].is_null();
            if ours && table.contains_key(of) && !allowed.contains(of) {
                found.push(format!("{name} imports {of}: the table allows {allowed:?}"));
            }
        }
    }
    found
}

/// Returns files without a module header.
pub fn without_purpose(files: &[(PathBuf, String)]) -> Vec<String> {
    let opens = |text: &str| text.trim_start().starts_with("//!");
    files
        .iter()
        .filter(|(_, text)| !opens(text))
        .map(|(path, _)| path.display().to_string())
        .collect()
}

/// Returns files that are too long.
pub fn too_long(files: &[(PathBuf, String)]) -> Vec<String> {
    let length = |text: &str| text.lines().count();
    let over = files.iter().filter(|(_, text)| length(text) > MAX_LINES);
    over.map(|(path, text)| format!("{}: {} lines", path.display(), length(text)))
        .collect()
}

/// Returns the files that report a skip with a macro whose output libtest captures.
pub fn hidden_skips(files: &[(PathBuf, String)]) -> Vec<String> {
    let is_skip = |call: &str| call.trim_start().to_lowercase().starts_with("\"skip");
    let hiding = files
        .iter()
        .filter(|(_, text)| text.split("println!(").skip(1).any(is_skip));
    hiding.map(|(path, _)| path.display().to_string()).collect()
}

/// Returns modules with a banned name.
pub fn badly_named(files: &[(PathBuf, String)]) -> Vec<String> {
    let is_banned = |part: &str| BANNED.contains(&part.trim_end_matches(".rs"));
    let paths = files.iter().map(|(path, _)| path.display().to_string());
    // `core` names only the microkernel.
    let is_bad = |path: &String| path.replace(CORE, "").split('/').any(is_banned);
    paths.filter(is_bad).collect()
}

/// Returns definitions whose name is a metaphor.
pub fn metaphors(files: &[(PathBuf, String)]) -> Vec<String> {
    let keywords = ["struct", "enum", "trait", "type", "mod", "const", "static"];
    let mut found = Vec::new();
    for (path, text) in files {
        for (number, line) in text.lines().enumerate() {
            let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
            let name = match (words.next(), words.next()) {
                (Some(keyword), Some(name)) if keywords.contains(&keyword) => name,
                _ => continue,
            };
            let name: String = name.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            if METAPHORS.contains(&&*name.replace('_', "").to_lowercase()) {
                found.push(format!("{}:{}: {name}", path.display(), number + 1));
            }
        }
    }
    found
}

/// Returns files whose module header opens with a vague word.
pub fn vague_headers(files: &[(PathBuf, String)]) -> Vec<String> {
    let is_vague = |text: &str| {
        let header = text
            .lines()
            .next()
            .and_then(|line| line.strip_prefix("//! "))
            .unwrap_or_default();
        VAGUE_OPENINGS.iter().any(|opening| {
            let rest = header.strip_prefix(opening);
            rest.is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
        })
    };
    let vague = files.iter().filter(|(_, text)| is_vague(text));
    vague.map(|(path, _)| path.display().to_string()).collect()
}

/// Returns modules that the table of invariants in a page of `docs/` names, and whose header does not cite the invariant.
pub fn uncited_invariants(root: &Path) -> Vec<String> {
    let pages = fs::read_dir(root.join("docs")).into_iter().flatten().flatten();
    let text: String = pages.filter_map(|page| fs::read_to_string(page.path()).ok()).collect();
    let mut found = Vec::new();
    for (number, modules) in text.lines().filter_map(invariant) {
        for module in modules.split('`').skip(1).step_by(2) {
            let read = |end: &&str| fs::read_to_string(root.join(format!("{module}{end}"))).ok();
            let source = ["", ".rs", "/mod.rs"].iter().find_map(read).unwrap_or_default();
            let header = source.lines().take_while(|line| line.starts_with("//!"));
            if !header.flat_map(str::split_whitespace).any(|word| word == number) {
                found.push(format!("{module}: {number}"));
            }
        }
    }
    found
}

/// Reads a row such as `| **S1** | … | modules |`, and returns its number and its last cell.
fn invariant(row: &str) -> Option<(&str, &str)> {
    let (number, rest) = row.strip_prefix("| **")?.split_once("** |")?;
    number.get(1..)?.parse::<u8>().ok()?;
    Some((number, rest.rsplit('|').nth(1)?))
}

/// Returns lines of the sans-IO crates that use a clock, randomness, I/O or threads. Code below `#[cfg(test)]` may.
pub fn not_sans_io(root: &Path, files: &[(PathBuf, String)]) -> Vec<String> {
    let mut found = Vec::new();
    for crate_dir in ["kernel/api/src", "kernel/core/state/src"] {
        let dir = root.join(crate_dir);
        for (path, text) in files.iter().filter(|(path, _)| path.starts_with(&dir)) {
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            for (number, line) in code.lines().enumerate() {
                let comment = line.trim_start().starts_with("//");
                if let Some(word) = NOT_SANS_IO.iter().find(|word| !comment && line.contains(**word)) {
                    found.push(format!("{}:{}: {word}", path.display(), number + 1));
                }
            }
        }
    }
    found
}
