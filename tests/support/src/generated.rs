//! Keeps the generated pages of the manual current.
use std::{env, fs, path::Path};

/// Compares the page `docs/reference/NAME` with `text` below a notice. With `UPDATE_GOLDEN` set, it writes the page instead.
/// `tests` are the arguments with which `cargo test` runs the calling test.
///
/// # Panics
/// If the page is stale, or cannot be written.
#[track_caller]
pub fn page(name: &str, tests: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../docs/reference")
        .join(name);
    let command = format!("UPDATE_GOLDEN=1 cargo test {tests}");
    let expected = format!("{NOTICE} Do not edit it, but run: {command} -->\n{}\n", text.trim_end());

    if env::var_os("UPDATE_GOLDEN").is_some() {
        return assert!(fs::write(&path, expected).is_ok(), "cannot write {}", path.display());
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|page| page == expected);
    assert!(is_current, "docs/reference/{name} is stale: run `{command}`");
}

/// The beginning of a generated page.
pub const NOTICE: &str = "<!-- This page is generated from the source.";

/// Returns a table in Markdown, and an empty line.
pub fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(N));
    for row in rows {
        text += &format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    text + "\n"
}
