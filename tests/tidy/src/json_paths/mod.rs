//! Compares the paths into JSON values with the schemas, since `value["mispelt"]` compiles, and is null.
//!
//! The type of a value is not known here. So the first name of a path must be a field of some type, and each further name a
//! field of a type that the path before it can have. `formats.txt` lists the names of the formats without a schema.
mod source;
mod types;

use source::{JsonPath, Step};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
pub use types::Types;

/// The list of the names that no schema has.
pub const FORMATS: &str = "tests/tidy/src/json_paths/formats.txt";

/// An entry of [`FORMATS`].
struct Format<'a> {
    title: &'a str,
    /// A file may use the names if its path contains one of these.
    places: Vec<&'a str>,
    names: Vec<&'a str>,
}

fn parse_formats(list: &str) -> Vec<Format<'_>> {
    let mut formats = Vec::<Format<'_>>::new();
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some((names, format)) = line.strip_prefix("  ").zip(formats.last_mut()) {
            format.names.extend(names.split_whitespace());
        } else {
            let (title, places) = line.split_once(": ").unwrap_or((line, ""));
            let (places, names) = (places.split_whitespace().collect(), Vec::new());
            formats.push(Format { title, places, names });
        }
    }
    formats
}

/// Returns the names in the product's code that neither `types` nor the list of formats has, and the unused words of that list.
pub fn unknown_names(root: &Path, files: &[(PathBuf, String)], types: &Types, list: &str) -> Vec<String> {
    let formats = parse_formats(list);
    let (mut found, mut used) = (Vec::new(), BTreeSet::new());
    for (file, text) in files {
        let file = file.strip_prefix(root).unwrap_or(file).to_string_lossy();
        if !is_product(&file) {
            continue;
        }
        let mut listed = Vec::new();
        for format in &formats {
            for place in format.places.iter().filter(|place| file.contains(**place)) {
                listed.extend(format.names.iter().map(|name| (format.title, *place, *name)));
            }
        }
        let code = source::without_tests_and_comments(text);
        for path in source::paths(&code) {
            for (name, fields) in misses(&path, types) {
                let mut entries = listed.iter().filter(|entry| entry.2 == name).peekable();
                if entries.peek().is_some() {
                    used.extend(entries.flat_map(|&(title, place, name)| [(title, place), (title, name)]));
                    continue;
                }
                let known = fields.into_iter().chain(listed.iter().map(|entry| entry.2));
                let nearest = known.min_by_key(|known| strsim::osa_distance(known, name));
                let hint = nearest.map_or(String::new(), |nearest| format!("; the nearest is \"{nearest}\""));
                let line = code[..path.offset].matches('\n').count() + 1;
                found.push(format!("{file}:{line}: {path} has no field \"{name}\"{hint}"));
            }
        }
    }
    for Format { title, places, names } in &formats {
        let unused = places
            .iter()
            .chain(names)
            .filter(|word| !used.contains(&(*title, **word)));
        found.extend(unused.map(|word| format!("{title}: {word} is unused")));
    }
    found
}

fn is_product(file: &str) -> bool {
    let is_test = file.contains("tests") || file.starts_with("plugins/testing/");
    let mut folders = ["kernel/", "plugins/", "images/"].into_iter();
    file.ends_with(".rs") && !is_test && folders.any(|folder| file.starts_with(folder))
}

/// Returns the names of a path that are not fields, each with the fields that exist in its place.
fn misses<'a>(path: &JsonPath<'a>, types: &'a Types) -> Vec<(&'a str, Vec<&'a str>)> {
    let (mut missed, mut within) = (Vec::new(), None);
    for step in &path.steps {
        within = match *step {
            Step::Any => within.and_then(|within| types.items(&within)),
            Step::Name(name) => {
                let next = types.field(within.as_ref(), name);
                if next.is_none() {
                    missed.push((name, types.names(within.as_ref())));
                }
                next
            }
        };
    }
    missed
}
