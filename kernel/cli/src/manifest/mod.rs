//! Reads manifests from files, directories and stdin. Objects keep their source positions, so that errors have file,
//! line and column.
mod encoding;
mod spelling;
mod texts;
pub(crate) mod yaml;

pub use texts::needs_quotes;
pub use yaml::{Document, MAX_BYTES, Malformed, SourcePositions, parse};

use crate::doc::{Doc, text};
use anyhow::{Context, Result, anyhow, bail};
use sampan_api::{ApiError, Reason};
use serde_json::Value;
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// Files with manifests.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Files {
    /// File, directory, or - for stdin with the configuration to use; can be repeated
    #[arg(short = 'f', long = "filename", value_name = "FILE", value_delimiter = ',')]
    pub filename: Vec<String>,
    /// Process the directory used in -f recursively
    #[arg(short = 'R', long)]
    pub recursive: bool,
}

/// An object of a file.
#[derive(Clone, Debug)]
pub struct Manifest {
    pub value: Value,
    /// Path as given by the user, or `STDIN`.
    pub file: String,
    positions: SourcePositions,
}

impl Manifest {
    pub fn new(document: Document, file: &str) -> Self {
        crate::custom_kinds::register_definition(&document.value);
        Manifest {
            value: document.value,
            file: file.to_owned(),
            positions: document.positions,
        }
    }

    /// Returns an object that was made of a field, with the positions in that field.
    #[must_use]
    pub fn made_of(&self, field: &str, value: Value) -> Self {
        Manifest {
            value,
            file: self.file.clone(),
            positions: self.positions.within(field),
        }
    }

    /// Returns the position of a field, or of its nearest parent: `web.yaml:12:5`.
    pub fn place(&self, field: &str) -> String {
        let (line, column) = self.positions.nearest(field);
        format!("{}:{line}:{column}", self.file)
    }

    /// Returns the object with its kind.
    ///
    /// # Errors
    /// The position of the kind, if it is unknown.
    pub fn doc(&self) -> Result<Doc> {
        Doc::new(self.value.clone()).map_err(|error| anyhow!("{}: {}", self.place("kind"), error.message))
    }

    /// Checks that name, labels and annotations are strings.
    ///
    /// # Errors
    /// The first that is a number or a boolean because it has no quotes.
    pub fn check_texts(&self) -> Result<()> {
        match texts::unquoted(&self.value) {
            Some((field, message)) => bail!("{}: {message}", self.place(&field)),
            None => Ok(()),
        }
    }

    /// Adds positions to an error: of the fields that it names, or else of the object. A field that the message names
    /// already is not repeated.
    #[must_use]
    pub fn locate(&self, mut error: ApiError) -> ApiError {
        for cause in &mut error.causes {
            if texts::needs_quotes(&cause.message) {
                cause.message.push_str(": put it in quotes");
            }
            let place = self.place(&cause.field);
            if cause.message.contains(&format!("\"{}\"", cause.field)) {
                cause.field = place;
            } else {
                cause.field.insert_str(0, &format!("{place}: "));
            }
        }
        if error.causes.is_empty() && matches!(error.reason, Reason::BadRequest | Reason::TooLarge) {
            let field = if error.message.starts_with("no kind") {
                "kind"
            } else {
                ""
            };
            error.message = format!("{}: {}", self.place(field), error.message);
        }
        error
    }

    /// As [`Manifest::locate`], for an error that may be from the server.
    pub fn locate_any(&self, error: anyhow::Error) -> anyhow::Error {
        let api = match error.downcast::<ApiError>() {
            Ok(api) => api,
            Err(other) => return other,
        };
        if !api.causes.is_empty() {
            return self.locate(api).into();
        }
        if !matches!(api.reason, Reason::BadRequest | Reason::TooLarge) {
            let name = text(&self.value, "/metadata/name");
            // An error about another object, such as a missing namespace, needs the position of this one.
            if api.message.contains(&format!("\"{name}\"")) {
                return api.into();
            }
            return anyhow::Error::from(api).context(self.place(""));
        }
        // A server that cannot read the metadata does not name the field.
        match self.check_texts() {
            Err(unquoted) if api.reason == Reason::BadRequest => unquoted,
            _ => self.locate(api).into(),
        }
    }

    /// Prints a warning of the server, with the position of the field that it names.
    pub fn warn(&self, warning: &str) {
        let field = warning.split('"').nth(1).unwrap_or_default();
        crate::terminal::warn(&format!("{}: {warning}", self.place(field)));
    }
}

impl Files {
    /// Reads all manifests.
    ///
    /// # Errors
    /// The first error, as `file:line:column: message`.
    pub fn read(&self) -> Result<Vec<Manifest>> {
        let mut manifests = Vec::new();
        let mut stdin_read = false;
        for name in &self.filename {
            if name == "-" {
                if std::mem::replace(&mut stdin_read, true) {
                    bail!("stdin (-) can be read only once");
                }
                take("STDIN", &read_text(std::io::stdin().lock(), "STDIN")?, &mut manifests)?;
            } else if name.starts_with("http://") || name.starts_with("https://") {
                bail!("{name}: URLs are not supported: download the manifest, or pipe it to `-f -`");
            } else {
                for path in self.expand(Path::new(name))? {
                    let shown = path.display().to_string();
                    let file = File::open(&path).with_context(|| format!("cannot read {shown}"))?;
                    take(&shown, &read_text(file, &shown)?, &mut manifests)?;
                }
            }
        }
        if manifests.is_empty() && !self.filename.is_empty() {
            bail!("no objects passed: {} has no document in it", self.filename.join(", "));
        }
        Ok(manifests)
    }

    fn expand(&self, path: &Path) -> Result<Vec<PathBuf>> {
        let metadata = std::fs::metadata(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => anyhow!("the path \"{}\" does not exist", path.display()),
            _ => anyhow!("cannot read {}: {error}", path.display()),
        })?;
        if !metadata.is_dir() {
            return Ok(vec![path.to_owned()]);
        }
        let mut found = Vec::new();
        self.walk(path, 0, &mut found)?;
        if found.is_empty() {
            bail!(
                "error reading {}: recognized file extensions are .json, .yaml and .yml",
                path.display()
            );
        }
        Ok(found)
    }

    fn walk(&self, directory: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
        if depth > 64 {
            bail!("{}: directories are nested deeper than 64", directory.display());
        }
        let what = || format!("cannot read {}", directory.display());
        let entries = std::fs::read_dir(directory).with_context(what)?;
        let mut paths = entries
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<Vec<_>>>()
            .with_context(what)?;
        paths.sort();
        for path in paths {
            if path.is_dir() {
                if self.recursive && !path.is_symlink() {
                    self.walk(&path, depth + 1, found)?;
                }
            } else if path
                .extension()
                .is_some_and(|e| e == "yaml" || e == "yml" || e == "json")
            {
                found.push(path);
            }
        }
        Ok(())
    }
}

/// Reads a text within the limits of manifests; `name` is for errors.
///
/// # Errors
/// If it cannot be read or decoded, or is too large.
pub fn read_text(reader: impl Read, name: &str) -> Result<String> {
    let mut bytes = Vec::new();
    reader
        .take(MAX_BYTES as u64 + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {name}"))?;
    if bytes.len() > MAX_BYTES {
        bail!(
            "{name} is larger than {} MiB, the limit for manifests: split it",
            MAX_BYTES >> 20
        );
    }
    encoding::decode(bytes).map_err(|error| anyhow!("{name}:{error}"))
}

/// Adds the objects of a text; `name` is for errors.
///
/// # Errors
/// The first document that is malformed or no object.
pub fn take(name: &str, text: &str, manifests: &mut Vec<Manifest>) -> Result<()> {
    let documents = parse(text).map_err(|error| anyhow!("{name}:{error}"))?;
    documents
        .into_iter()
        .try_for_each(|document| unfold(name, document, manifests))
}

/// Adds an object, or all objects of a list.
fn unfold(file: &str, document: Document, manifests: &mut Vec<Manifest>) -> Result<()> {
    let manifest = Manifest::new(document, file);
    let Some(object) = manifest.value.as_object() else {
        let found = match manifest.value {
            Value::Array(_) => "a list",
            Value::String(_) => "a string",
            _ => "a single value",
        };
        bail!(
            "{}: expected an object with apiVersion, kind and metadata, found {found}",
            manifest.place("")
        );
    };
    for field in ["apiVersion", "kind"] {
        match object.get(field) {
            Some(Value::String(text)) if !text.is_empty() => {}
            Some(Value::Null | Value::String(_)) | None => bail!("{}: {field} is not set", manifest.place(field)),
            Some(other) => bail!("{}: {field} must be a string, found {other}", manifest.place(field)),
        }
    }
    if !text(&manifest.value, "/kind").ends_with("List") {
        let mut manifest = manifest;
        texts::fill_empty(&mut manifest.value);
        manifests.push(manifest);
        return Ok(());
    }
    match object.get("items") {
        Some(Value::Array(items)) => {
            for (index, item) in items.iter().enumerate() {
                let positions = manifest.positions.within(&format!("items[{index}]"));
                unfold(
                    file,
                    Document {
                        value: item.clone(),
                        positions,
                    },
                    manifests,
                )?;
            }
            Ok(())
        }
        None | Some(Value::Null) => Ok(()),
        Some(_) => bail!("{}: items must be a list", manifest.place("items")),
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
