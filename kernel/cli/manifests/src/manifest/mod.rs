//! Reads manifests from files, directories and stdin. Objects keep their source positions, so that errors have file,
//! line and column.
mod document;
mod encoding;
mod error;
mod spelling;
mod texts;
mod yaml;

pub use document::{Document, Malformed, SourcePositions};
pub use encoding::{decode, decode_lines};
pub use error::ManifestError;
pub use texts::needs_quotes;
pub use yaml::parse;

use crate::doc::{AnyObject, Doc};
use sampan_api::{ApiError, Reason};
use serde_json::Value;
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::OnceLock,
};

type Result<T> = std::result::Result<T, ManifestError>;

/// Maximum size of a text. Bytes.
pub const MAX_BYTES: usize = 16 << 20;

/// Maximum number of values in a text, after the expansion of aliases.
const MAX_NODES: usize = 2_000_000;

/// The only field that each file of Docker Compose has.
const COMPOSE_SERVICES: &str = "services";

/// Files with manifests.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Files {
    /// File, directory, or - for stdin with the configuration to use; can be repeated
    #[arg(short = 'f', long = "filename", value_name = "FILE", value_delimiter = ',')]
    pub filename: Vec<String>,
    /// Process the directory used in -f recursively
    #[arg(short = 'R', long)]
    pub recursive: bool,
    /// The result of [`Files::read_ahead`].
    #[arg(skip)]
    manifests: OnceLock<Vec<Manifest>>,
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

    fn invalid(&self, field: &str, message: String) -> ManifestError {
        let place = self.place(field);
        ManifestError::Invalid { place, message }
    }

    /// Returns the object with its kind.
    ///
    /// # Errors
    /// The position of the kind, if it is unknown.
    pub fn doc(&self) -> Result<Doc> {
        Doc::new(self.value.clone()).map_err(|error| self.invalid("kind", error.message))
    }

    /// Checks that name, labels and annotations are strings.
    ///
    /// # Errors
    /// The first that is a number or a boolean because it has no quotes.
    pub fn check_texts(&self) -> Result<()> {
        match texts::unquoted(&self.value) {
            Some((field, message)) => Err(self.invalid(&field, message)),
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

    /// Prints a warning of the server, with the position of the field that it names.
    pub fn warn(&self, warning: &str) {
        let field = warning.split('"').nth(1).unwrap_or_default();
        sampan_system::messages::warn(&format!("{}: {warning}", self.place(field)));
    }
}

impl Files {
    /// Reads all manifests for later calls of [`Files::read`] by any thread: stdin and pipes can be read only once.
    ///
    /// # Errors
    /// As [`Files::read`].
    pub fn read_ahead(&self) -> Result<()> {
        let manifests = self.read()?;
        self.manifests.get_or_init(|| manifests);
        Ok(())
    }

    /// Reads all manifests.
    ///
    /// # Errors
    /// The first error, as `file:line:column: message`.
    pub fn read(&self) -> Result<Vec<Manifest>> {
        if let Some(manifests) = self.manifests.get() {
            for manifest in manifests {
                crate::custom_kinds::register_definition(&manifest.value);
            }
            return Ok(manifests.clone());
        }

        let mut manifests = Vec::new();
        let mut stdin_read = false;
        for name in &self.filename {
            if name == "-" {
                if std::mem::replace(&mut stdin_read, true) {
                    return Err(ManifestError::StdinTwice);
                }
                take("STDIN", &read_text(std::io::stdin().lock(), "STDIN")?, &mut manifests)?;
            } else if name.starts_with("http://") || name.starts_with("https://") {
                return Err(ManifestError::Url(name.clone()));
            } else {
                for path in self.expand(Path::new(name))? {
                    let shown = path.display().to_string();
                    let file = File::open(&path).map_err(|error| ManifestError::unreadable(&shown, error))?;
                    take(&shown, &read_text(file, &shown)?, &mut manifests)?;
                }
            }
        }

        if manifests.is_empty() && !self.filename.is_empty() {
            return Err(ManifestError::NoObjects(self.filename.join(", ")));
        }
        Ok(manifests)
    }

    fn expand(&self, path: &Path) -> Result<Vec<PathBuf>> {
        let metadata = std::fs::metadata(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => ManifestError::Missing(path.to_owned()),
            _ => ManifestError::unreadable(path.display(), error),
        })?;
        if !metadata.is_dir() {
            return Ok(vec![path.to_owned()]);
        }
        let mut found = Vec::new();
        self.walk(path, 0, &mut found)?;
        if found.is_empty() {
            return Err(ManifestError::NoFiles(path.to_owned()));
        }
        Ok(found)
    }

    fn walk(&self, directory: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
        if depth > 64 {
            return Err(ManifestError::TooDeep(directory.to_owned()));
        }
        let unreadable = |error| ManifestError::unreadable(directory.display(), error);
        let entries = std::fs::read_dir(directory).map_err(unreadable)?;
        let mut paths = entries
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<Vec<_>>>()
            .map_err(unreadable)?;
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
        .map_err(|error| ManifestError::unreadable(name, error))?;
    if bytes.len() > MAX_BYTES {
        return Err(ManifestError::TooLarge(name.to_owned()));
    }
    let text = encoding::decode(&bytes).map_err(|error| ManifestError::malformed(name, error))?;
    Ok(text.into_owned())
}

/// As [`parse`]; `name` is for errors.
///
/// # Errors
/// The first syntax error.
pub fn parse_file(name: &str, text: &str) -> Result<Vec<Document>> {
    parse(text).map_err(|error| ManifestError::malformed(name, error))
}

/// Adds the objects of a text; `name` is for errors.
///
/// # Errors
/// The first document that is malformed or no object.
pub fn take(name: &str, text: &str, manifests: &mut Vec<Manifest>) -> Result<()> {
    parse_file(name, text)?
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
        let message = format!("expected an object with apiVersion, kind and metadata, found {found}");
        return Err(manifest.invalid("", message));
    };

    if !object.contains_key(AnyObject::KIND) && object.get(COMPOSE_SERVICES).is_some_and(Value::is_object) {
        let message = "this is a Compose file, and not a manifest: convert it with `kompose convert -f FILE`, from \
                       https://kompose.io, and apply the files that it writes";
        return Err(manifest.invalid("", message.to_owned()));
    }

    for field in [AnyObject::API_VERSION, AnyObject::KIND] {
        match object.get(field) {
            Some(Value::String(text)) if !text.is_empty() => {}
            Some(Value::Null | Value::String(_)) | None => {
                return Err(manifest.invalid(field, format!("{field} is not set")));
            }
            Some(other) => return Err(manifest.invalid(field, format!("{field} must be a string, found {other}"))),
        }
    }

    if !AnyObject::new(&manifest.value).kind().ends_with("List") {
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
        Some(_) => Err(manifest.invalid("items", "items must be a list".to_owned())),
    }
}

#[cfg(test)]
mod tests;
