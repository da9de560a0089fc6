//! Checks of the repository's rules, from the sources and from cargo's metadata; `tests/repository_rules.rs` runs them.
//!
//! Each check returns all violations, so that a test can print them at once.
mod circles;
mod features;
pub mod json_paths;
mod layers;
pub mod manual;
mod pod_fields;
pub mod reference;
mod test_programs;

pub use circles::all_circles;
pub use features::{other_features, without_workspace_hack};
pub use layers::{CLIENT, CORE, forbidden_imports, imports_past_the_model, paths_into_plugins};
pub use pod_fields::{POD_DIR, test_names, untested_pod_fields};
use std::{
    fs,
    path::{Path, PathBuf},
};
pub use test_programs::{path_attributes, wrong_test_programs};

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

/// The maximum number of lines of a file.
pub const MAX_LINES: usize = 800;

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns all Rust files of the repository with their text.
pub fn sources(root: &Path) -> Vec<(PathBuf, String)> {
    let mut files = texts(root);
    files.retain(|(path, _)| has_extension(path, "rs"));
    files
}

/// Returns all files of the repository that are text, with that text.
pub fn texts(root: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    walk(root, &mut files);
    files.sort();
    files
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

fn walk(dir: &Path, files: &mut Vec<(PathBuf, String)>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(fs::read_to_string(&path).ok().map(|text| (path, text)));
        } else if ![".git", "target", "node_modules"].iter().any(|other| name == *other) {
            walk(&path, files);
        }
    }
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

/// Returns the files that are too long, apart from generated ones.
pub fn too_long(files: &[(PathBuf, String)]) -> Vec<String> {
    let length = |text: &str| text.lines().count();
    let is_generated = |text: &str| text.starts_with("//! Generated from");
    let over = files
        .iter()
        .filter(|(_, text)| length(text) > MAX_LINES && !is_generated(text));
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

/// Returns the programs that the kernel's test programs start by name, although a machine may lack them.
pub fn unchecked_programs(root: &Path, files: &[(PathBuf, String)]) -> Vec<String> {
    /// Debian's essential packages have these.
    const ESSENTIAL: [&str; 10] = [
        "bash", "env", "install", "ldd", "mount", "nsenter", "sh", "sleep", "timeout", "unshare",
    ];
    let is_test = |path: &PathBuf| {
        let inner = path.strip_prefix(root.join("kernel"));
        inner.is_ok_and(|inner| inner.to_string_lossy().contains("tests"))
            || path.starts_with(root.join("tests/support/harness"))
    };
    let mut found = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| is_test(path)) {
        let calls = text.split("Command::new(\"").skip(1);
        let programs = calls.filter_map(|call| call.split('"').next());
        let unchecked = programs.filter(|program| !ESSENTIAL.contains(&program.trim_start_matches("/bin/")));
        found.extend(unchecked.map(|program| format!("{}: {program}", path.display())));
    }
    found
}

/// Returns the kernel's files that set up hyper's connections themselves, and so may lack the limits of `sampan-http`.
pub fn bare_hyper(root: &Path, files: &[(PathBuf, String)]) -> Vec<String> {
    /// The Ingress proxy keeps its own pools of connections.
    const ALLOWED: [&str; 2] = ["libraries/http", "node/data-plane/src/ingress/http2.rs"];
    let is_checked = |inner: &Path| {
        !inner.to_string_lossy().contains("tests") && !ALLOWED.iter().any(|allowed| inner.starts_with(allowed))
    };
    let is_bare = |text: &str| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        code.contains("client::conn::") || code.contains("server::conn::")
    };
    let kernel = root.join("kernel");
    let bare = files
        .iter()
        .filter(|(path, text)| path.strip_prefix(&kernel).is_ok_and(is_checked) && is_bare(text));
    bare.map(|(path, _)| path.display().to_string()).collect()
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
