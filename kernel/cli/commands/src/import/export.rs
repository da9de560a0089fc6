//! Reads and writes exports. The export of a whole cluster is larger than a file of manifests may be, so it is parsed in pieces.
use super::item::Item;
use crate::any_object::{SPEC, api_version_of, kind_of, metadata_of};
use anyhow::{Context, Result, bail, ensure};
use sampan_manifests::manifest::{self, ManifestError};
use sampan_session::atomic_file::AtomicFile;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

/// The limit of a file, in bytes.
const MAX_BYTES: u64 = 1 << 30;

/// A file up to this size and with fewer documents is parsed whole, so that errors have their exact place.
const WHOLE_BYTES: usize = 4 << 20;
const WHOLE_DOCUMENTS: usize = 1000;

const MAX_DEPTH: usize = 32;

/// The file of `--save`. Only its owner may read it.
pub struct Saved(AtomicFile);

impl Saved {
    /// # Errors
    /// If the file exists, or cannot be created.
    pub fn begin(path: &Path) -> Result<Self> {
        ensure!(
            !path.exists(),
            "{} exists: remove it, or give --save another name",
            path.display()
        );
        Ok(Saved(AtomicFile::begin(path, ".sampan-import", false)?))
    }

    /// Writes a List with one object on each line.
    pub fn finish(mut self, objects: &[Value]) -> Result<()> {
        let write = |file: &mut File| -> io::Result<()> {
            let mut file = BufWriter::new(file);
            write!(file, r#"{{"apiVersion": "v1", "kind": "List", "items": ["#)?;
            for (at, object) in objects.iter().enumerate() {
                write!(file, "{}\n{object}", if at == 0 { "" } else { "," })?;
            }
            writeln!(file, "\n]}}")?;
            file.flush()
        };
        let cannot = self.0.cannot();
        write(self.0.file()).context(cannot)?;
        self.0.keep()
    }
}

/// Returns the objects of files, of directories with their subdirectories, and of stdin. It also returns the paths in the
/// directories that it has not read.
///
/// # Errors
/// The first file that is unreadable or malformed, or that contradicts another.
pub fn read_exports(paths: &[PathBuf]) -> Result<(Vec<Value>, Vec<String>)> {
    let mut objects = Objects::default();
    let mut skipped = Vec::new();
    for path in paths {
        read_path(path, 0, &mut objects, &mut skipped)?;
    }

    ensure!(!objects.0.is_empty(), "the export has no objects");
    Ok((objects.0.into_values().map(|(_, object)| object).collect(), skipped))
}

/// The objects by their group, kind, namespace and name, each with the name of its file.
#[derive(Default)]
struct Objects(BTreeMap<[String; 4], (String, Value)>);

impl Objects {
    /// Adds the objects of a file. Where exports overlap, the newer version of an object counts.
    fn read(&mut self, file: impl Read, name: &str) -> Result<()> {
        for item in read_file(file, name)?.into_iter().map(Item::new) {
            let key = [item.group(), item.any_kind(), item.namespace(), item.name()].map(str::to_owned);
            if let Some((other_file, other)) = self.0.get(&key) {
                let uid = item.metadata().uid();
                let version = |object| metadata_of(object).resource_version().parse::<u64>().ok();
                let versions = version(&item.object).zip(version(other));
                match versions.filter(|(own, other)| own != other) {
                    Some((own, known)) if !uid.is_empty() && uid == metadata_of(other).uid() => {
                        if own < known {
                            continue;
                        }
                    }
                    _ => ensure!(
                        item.manifest() == Item::new(other.clone()).manifest(),
                        "{} is in {other_file}, and with other content in {name}: remove one of them",
                        item.id
                    ),
                }
            }
            self.0.insert(key, (name.to_owned(), item.object));
        }
        Ok(())
    }
}

fn read_path(path: &Path, depth: usize, objects: &mut Objects, skipped: &mut Vec<String>) -> Result<()> {
    let cannot = || format!("cannot read {}", path.display());
    if path == Path::new("-") {
        return objects.read(io::stdin().lock(), "STDIN");
    }
    if !path.is_dir() {
        return objects.read(File::open(path).with_context(cannot)?, &path.display().to_string());
    }
    ensure!(depth < MAX_DEPTH, "{} is nested too deeply", path.display());
    let entries = fs::read_dir(path).with_context(cannot)?.map(|entry| Ok(entry?.path()));
    let mut entries = entries.collect::<io::Result<Vec<_>>>().with_context(cannot)?;
    entries.sort();
    let is_manifest = |path: &Path| {
        path.extension().is_some_and(|end| {
            ["yaml", "yml", "json"]
                .iter()
                .any(|known| end.eq_ignore_ascii_case(known))
        })
    };
    let is_read = |entry: &Path| is_manifest(entry) || (entry.is_dir() && !entry.is_symlink());
    skipped.extend(
        entries
            .extract_if(.., |entry| !is_read(entry))
            .map(|entry| entry.display().to_string()),
    );
    entries
        .iter()
        .try_for_each(|entry| read_path(entry, depth + 1, objects, skipped))
}

fn read_file(file: impl Read, name: &str) -> Result<Vec<Value>> {
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {name}"))?;
    ensure!(
        bytes.len() as u64 <= MAX_BYTES,
        "{name} is larger than 1 GiB: leave out the events, or split it"
    );
    let text = manifest::decode(&bytes).with_context(|| name.to_owned())?;
    let text = &*text;
    let mut objects = Vec::new();
    // kubectl prints the kind of a List last.
    let is_cut = text.lines().any(|line| line == "items:") && !text.lines().any(|line| line.starts_with("kind:"));
    ensure!(!is_cut, "{name} ends within its list: export it again");

    let separators = text.lines().filter(|line| line.starts_with("---")).count();
    if text.len() <= WHOLE_BYTES && separators < WHOLE_DOCUMENTS {
        take(name, text, &mut objects)?;
    } else if separators == 0 && text.trim_start().starts_with('{') {
        for value in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
            let mut value = value.with_context(|| format!("{name} is not valid JSON"))?;
            match value.get_mut("items").map(Value::take) {
                Some(Value::Array(items)) => objects.extend(items),
                _ => objects.push(value),
            }
        }
    } else {
        for (line, piece) in pieces(text) {
            take(&format!("{name}, from line {line}"), &piece, &mut objects)?;
        }
    }
    objects.iter().try_for_each(|object| check(object, name))?;
    Ok(objects)
}

fn take(name: &str, text: &str, objects: &mut Vec<Value>) -> Result<(), ManifestError> {
    let mut manifests = Vec::new();
    manifest::take(name, text, &mut manifests)?;
    objects.extend(manifests.into_iter().map(|manifest| manifest.value));
    Ok(())
}

/// Checks what all rules rely on.
fn check(object: &Value, file: &str) -> Result<()> {
    let api_version = api_version_of(object);
    let kind = kind_of(object);
    let metadata = metadata_of(object);
    let name = metadata.name();
    if kind.is_empty() || name.is_empty() || api_version.is_empty() {
        bail!(
            "{file} has an object without apiVersion, kind or metadata.name, of the kind {kind:?}: is it an export of a cluster?"
        );
    }

    let is_map = |value: &Value| value.is_null() || value.is_object();
    let is_custom = sampan_api::definition::is_custom_kind(api_version, kind);
    let is_valid = is_map(metadata.labels().json())
        && is_map(metadata.annotations().json())
        && (is_custom || is_map(&object[SPEC]));
    ensure!(
        is_valid,
        "{file}: the labels, the annotations and the spec of the {kind} {name} must be maps"
    );
    Ok(())
}

/// Splits YAML into its documents, and a List as kubectl prints it into its items. Each piece comes with its first line.
pub(super) fn pieces(text: &str) -> Vec<(usize, String)> {
    let mut all = Vec::<(usize, String)>::new();
    let mut document = (1, String::new());
    let mut is_in_items = false;
    for (line, number) in text.lines().zip(1..) {
        let is_inner = line.is_empty() || line.starts_with([' ', '#']);
        if is_in_items && let Some(first) = line.strip_prefix("- ") {
            all.push((number, format!("  {first}\n")));
        } else if is_in_items
            && is_inner
            && let Some((_, item)) = all.last_mut().filter(|item| item.0 > document.0)
        {
            item.extend([line, "\n"]);
        } else if line.trim_end() == "---" || line.starts_with("--- ") {
            all.push(std::mem::replace(&mut document, (number, format!("{line}\n"))));
            is_in_items = false;
        } else {
            is_in_items = line.trim_end() == "items:";
            document.1.extend([line, "\n"]);
        }
    }
    all.push(document);
    all
}
