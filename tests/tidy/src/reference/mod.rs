//! Generates the pages of the reference whose facts are spread over the source: metrics, annotations and problems.
//!
//! These generators read the text of the source, so they need no build of the product.
mod annotations;
mod metrics;
mod problems;
mod tokens;

pub use annotations::annotations;
pub use metrics::metrics;
pub use problems::problems;
use std::path::{Path, PathBuf};

/// A generated page.
pub struct Page {
    pub text: String,
    /// The names in the source that the page cannot describe, each with the remedy.
    pub faults: Vec<String>,
}

/// Returns the Rust files below a folder without their tests, each with its path from the root.
fn code<'a>(root: &Path, dir: &str, files: &'a [(PathBuf, String)]) -> Vec<(&'a str, &'a str)> {
    let of_file = |(path, text): &'a (PathBuf, String)| {
        let path = path.strip_prefix(root).ok()?.to_str()?;
        let is_test = path.contains("tests") || path.contains("/testing");
        let code = text.split("#[cfg(test)]\nmod tests {").next()?;
        (path.starts_with(dir) && path.ends_with(".rs") && !is_test).then_some((path, code))
    };
    files.iter().filter_map(of_file).collect()
}

/// Returns the lines of a list, without empty ones and comments.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns whether a name equals a pattern, or begins with the part before its final `*`.
fn fits(pattern: &str, name: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == name, |prefix| name.starts_with(prefix))
}
