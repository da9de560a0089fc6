//! Generates the reference of Sampan's annotations and labels, from the doc comments of their constants.
use super::{Page, code, entries, fits};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};
use test_support::generated::{NOTICE, table};

const INTRODUCTION: &str = "# Annotations and labels

This page lists Sampan's own annotations and labels that you set or read. Those that begin with `wasm.` are annotations of a pod. Names that
the cluster writes only for itself are left out: do not change them.

When you write an object, you get a warning if you misspell one of Sampan's annotations, or put it on the wrong kind of object. You also get
a warning for each well-known annotation of Kubernetes or of another program that has no effect in Sampan.

";

const DOMAIN: &str = "sampan.dev/";

/// The names that the page leaves out.
const UNLISTED: &str = include_str!("unlisted.txt");

/// Returns the string literals of a line that are names in Sampan's domain. A selector's value is dropped.
fn names(line: &str) -> impl Iterator<Item = &str> {
    let is_of_name = |c: char| c.is_alphanumeric() || "./-".contains(c);
    let is_name = move |text: &&str| text.contains(DOMAIN) && !text.ends_with('/') && text.chars().all(is_of_name);
    let literals = line.split('"').skip(1).step_by(2);
    literals.filter_map(|text| text.split('=').next()).filter(is_name)
}

/// Returns the first sentence of the doc comment that ends these lines.
fn first_sentence(before: &[&str]) -> Option<String> {
    let start = before
        .iter()
        .rposition(|line| !line.starts_with("/// "))
        .map_or(0, |at| at + 1);
    let comment = Vec::from_iter(before[start..].iter().map(|line| &line[4..])).join(" ");
    let sentence = comment.split(". ").next()?.trim_end_matches('.');
    (!sentence.is_empty()).then(|| format!("{sentence}."))
}

/// Returns each name in the product, with the meaning that the first of its constants with a doc comment gives.
fn meanings<'a>(root: &Path, files: &'a [(PathBuf, String)]) -> BTreeMap<&'a str, Option<String>> {
    let mut all = BTreeMap::<&str, Option<String>>::new();
    for (_, source) in ["kernel", "plugins", "images"]
        .iter()
        .flat_map(|dir| code(root, dir, files))
    {
        let lines = Vec::from_iter(source.lines().map(str::trim_start));
        for (at, line) in lines.iter().enumerate().filter(|(_, line)| !line.starts_with("//")) {
            for name in names(line) {
                let meaning = all.entry(name).or_default();
                if meaning.is_none() && line.contains(": &str = ") {
                    *meaning = first_sentence(&lines[..at]);
                }
            }
        }
    }
    all
}

/// Returns links to the pages that name an annotation: those of the reference, or else the pages for tasks.
fn links(name: &str, root: &Path, files: &[(PathBuf, String)]) -> BTreeSet<String> {
    let (domain, short) = name.split_once('/').unwrap_or_default();
    let has_name = |text: &str| {
        let mut rests = text.split(name).skip(1);
        let has_whole = rests.any(|rest| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '-'));
        // A table may give the domain once.
        let has_row = text.contains(&format!("`{domain}/")) && text.contains(&format!("\n| `{short}` |"));
        !text.starts_with(NOTICE) && (has_whole || has_row)
    };
    let in_folder = |folder: &str| -> BTreeSet<String> {
        let dir = root.join("docs").join(folder);
        let pages = files
            .iter()
            .filter(|(path, text)| path.starts_with(&dir) && has_name(text));
        let stems = pages.filter_map(|(path, _)| path.file_stem()?.to_str());
        stems
            .map(|stem| format!("[{stem}](../{folder}/{stem}.md)").replace("../reference/", ""))
            .collect()
    };
    let mut all = ["reference", "operations", "guides"].into_iter().map(in_folder);
    all.find(|links| !links.is_empty()).unwrap_or_default()
}

/// Returns the page of all annotations and labels for users.
pub fn annotations(root: &Path, files: &[(PathBuf, String)]) -> Page {
    let mut all = meanings(root, files);
    let is_used = |pattern: &str| all.keys().any(|name| fits(pattern, name));
    let unused = entries(UNLISTED).filter(|pattern| !is_used(pattern));
    let mut faults = Vec::from_iter(unused.map(|pattern| format!("{pattern} is gone: remove it from unlisted.txt")));
    all.retain(|name, _| !entries(UNLISTED).any(|pattern| fits(pattern, name)));

    let mut rows = Vec::new();
    for (name, meaning) in all {
        let links = Vec::from_iter(links(name, root, files)).join(", ");
        let or_unlist = "or add it to tests/tidy/src/reference/unlisted.txt if it is not for users";
        if meaning.is_none() {
            faults.push(format!("{name}: give it a constant with a doc comment, {or_unlist}"));
        }
        if links.is_empty() {
            faults.push(format!("{name}: explain it in the manual, {or_unlist}"));
        }
        rows.push([format!("`{name}`"), meaning.unwrap_or_default(), links]);
    }

    let text = INTRODUCTION.to_owned() + &table(["name", "meaning", "explained in"], rows);
    Page { text, faults }
}
