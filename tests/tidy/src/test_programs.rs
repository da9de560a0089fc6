//! Checks that tests share code through libraries, and that cargo links no more test programs than the tests need.
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Returns the files in folders of tests that include another file with the attribute `path`.
pub fn path_attributes(root: &Path, files: &[(PathBuf, String)]) -> Vec<String> {
    let is_test = |path: &Path| {
        let inner = path.strip_prefix(root);
        inner.is_ok_and(|inner| inner.iter().any(|part| part == "tests"))
    };
    let including = files
        .iter()
        .filter(|(path, text)| is_test(path) && has_line(text, "#[path"));
    including.map(|(path, _)| path.display().to_string()).collect()
}

/// Returns the packages with several programs of integration tests, the programs of unit tests that are empty, and the
/// unit tests that `test = false` keeps from running, from the JSON of `cargo metadata`.
pub fn wrong_test_programs(metadata: &Value, files: &[(PathBuf, String)]) -> Vec<String> {
    let tested = files
        .iter()
        .filter(|(_, text)| has_line(text, "#[test]") || has_line(text, "#[tokio::test"));
    let tested: Vec<PathBuf> = tested.filter_map(|(path, _)| path.canonicalize().ok()).collect();
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let targets = |kind| {
            let all = package["targets"].as_array().into_iter().flatten();
            all.filter(move |target| target["kind"][0] == kind)
        };
        if targets("test").count() > 1 {
            found.push(format!("{}: merge its integration tests", package["name"]));
        }
        for (number, target) in targets("lib").chain(targets("bin")).enumerate() {
            let top = Path::new(target["src_path"].as_str().unwrap_or_default());
            // The modules in the folder belong to the library, if there is one.
            let sources = top.parent().filter(|_| number == 0).unwrap_or(top);
            let has_tests = tested.iter().any(|path| path.starts_with(sources));
            if target["test"] != has_tests {
                found.push(format!("{}: set `test = {has_tests}`", top.display()));
            }
        }
    }
    found
}

fn has_line(text: &str, start: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with(start))
}
