//! Reads a project's `.gitignore`, which names what its build writes.
use crate::pattern::Pattern;
use sampan_manifests::manifest::decode;
use std::{fs, path::Path};

/// The patterns in their order, each with whether it ignores its paths, or takes them back with `!`.
pub struct Gitignore(Vec<(Pattern, bool)>);

impl Gitignore {
    /// Reads the file of a folder. Without one, nothing is ignored.
    pub fn of(root: &Path) -> Self {
        let bytes = fs::read(root.join(".gitignore")).unwrap_or_default();
        Gitignore(decode(&bytes).unwrap_or_default().lines().filter_map(rule).collect())
    }

    /// Returns whether a file, or a folder above it, is ignored. The path is relative to the project.
    pub fn ignores(&self, file: &Path) -> bool {
        let mut paths = file.ancestors().filter(|path| !path.as_os_str().is_empty());
        paths.any(|path| {
            let last = self.0.iter().rfind(|(pattern, _)| pattern.matches(path));
            last.is_some_and(|(_, is_ignored)| *is_ignored)
        })
    }
}

/// As git does, this skips an invalid pattern.
fn rule(line: &str) -> Option<(Pattern, bool)> {
    let line = Some(line.trim_end()).filter(|line| !line.is_empty() && !line.starts_with('#'))?;
    let taken_back = line.strip_prefix('!');
    let text = taken_back.unwrap_or(line).trim_end_matches('/').replace("[!", "[^");

    // A pattern without a slash holds at any depth.
    let depth = if text.contains('/') { "" } else { "**/" };
    let pattern = Pattern::parse(&format!("{depth}{text}"), true).ok()?;
    Some((pattern, taken_back.is_none()))
}
