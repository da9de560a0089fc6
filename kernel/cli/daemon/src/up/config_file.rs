//! The configuration file of `up`: a YAML mapping with the names of flags as keys. The file is translated to flags, so both
//! have the same checks and defaults.
use super::{UpArgs, args::marked, flags::marks::TAKES_OFF, removed_flags};
use anyhow::{Context, Result, anyhow, bail};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, Parser, error::ErrorKind, parser::ValueSource};
use sampan_manifests::{manifest, yaml};
use sampan_output::terminal;
use sampan_session::Global;
use serde_json::{Map, Value};
use std::{
    any::TypeId,
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    path::{Path, PathBuf},
};

/// The global flags that affect `up`.
pub(super) const GLOBAL_KEYS: [&str; 2] = ["config", "verbose"];

/// The flags of `up` that are no keys, with the reasons.
const NO_KEYS: [(&str, &str); 5] = [
    ("unset", "remove the key that it names"),
    ("repair", "it accepts a loss of data; run `sampan up --repair` once"),
    (
        "server",
        "the data directory has the servers' addresses; `sampan install --server HOST:PORT` changes them",
    ),
    ("config-file", "a configuration file cannot name another"),
    (
        "force-new-cluster",
        "it must not be repeated at each start; run `sampan up --force-new-cluster` once",
    ),
];

/// The flags of a configuration file.
#[derive(Debug, Parser)]
pub struct Flags {
    #[command(flatten)]
    pub up: UpArgs,
    #[command(flatten)]
    pub global: Global,
}

/// A configuration file whose keys and values are valid.
pub struct ConfigFile {
    path: PathBuf,
    text: String,
    /// Each key, with the flags that it stands for.
    keys: Vec<(String, Vec<String>)>,
    /// The keys of removed flags, which have no effect.
    removed: Vec<String>,
}

impl ConfigFile {
    /// Reads a file.
    ///
    /// # Errors
    /// If it cannot be read, or with the line of its first mistake.
    pub fn read(path: &Path) -> Result<Self> {
        let name = path.display().to_string();
        let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
        Self::parse(path, manifest::read_text(file, &name)?)
    }

    /// Reads a file; a missing one has the text `new`.
    ///
    /// # Errors
    /// As [`ConfigFile::read`].
    pub fn read_or(path: &Path, new: &str) -> Result<Self> {
        match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::parse(path, new.to_owned()),
            _ => Self::read(path),
        }
    }

    /// Reads the text of a file.
    ///
    /// # Errors
    /// The first mistake, with its line.
    pub fn parse(path: &Path, text: String) -> Result<Self> {
        let name = path.display();
        let path = std::path::absolute(path).with_context(|| format!("{name} is not a valid path"))?;
        let documents = manifest::parse_file(&name.to_string(), &text)?;
        let mut keys = Vec::new();
        let mut removed = Vec::new();
        let mut command = Flags::command();
        for (index, document) in documents.iter().enumerate() {
            let Some(mapping) = document.value.as_object().filter(|_| index == 0) else {
                let (line, _) = document.positions.nearest("");
                bail!("{name}:{line}: expected one mapping of flags to values, as in `listen: 10.0.0.1:7443`");
            };
            for (key, value) in mapping {
                if removed_flags::replacement(key).is_some() {
                    removed.push(key.clone());
                    continue;
                }
                let (line, _) = document.positions.nearest(key);
                let flags = flags_of(&mut command, key, value, path.parent().unwrap_or(&path));
                keys.push((key.clone(), flags.with_context(|| format!("{name}:{line}"))?));
            }
        }
        Ok(ConfigFile {
            path,
            text,
            keys,
            removed,
        })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn has(&self, key: &str) -> bool {
        self.keys.iter().any(|(known, _)| known == key)
    }

    /// Returns each key with its flags.
    pub fn keys(&self) -> &[(String, Vec<String>)] {
        &self.keys
    }

    pub fn data_dir(&self) -> Option<PathBuf> {
        let mut flags = self.keys.iter().flat_map(|(_, flags)| flags);
        flags.find_map(|flag| flag.strip_prefix("--data-dir=").map(PathBuf::from))
    }

    pub fn warn_of_removed_keys(&self) {
        for key in &self.removed {
            let path = self.path.display();
            let replacement = removed_flags::replacement(key).unwrap_or_default();
            terminal::warn(&format!(
                "{path}: {key} has no effect, since {replacement}: remove the key"
            ));
        }
    }

    /// Returns the flags of all keys.
    ///
    /// # Errors
    /// If a key requires another one.
    pub fn flags(&self) -> Result<Flags> {
        let flags = self.keys.iter().flat_map(|(_, flags)| flags).map(String::as_str);
        Flags::try_parse_from(["up"].into_iter().chain(flags))
            .map_err(|error| anyhow!("{}: {}", self.path.display(), summary(&error)))
    }

    /// Returns the file with these keys set. Other lines, comments among them, stay as they are.
    ///
    /// # Errors
    /// If a value is invalid, or the file is not written with one key to a line.
    pub fn with(&self, keys: Map<String, Value>) -> Result<Self> {
        self.edited(keys, &BTreeSet::new())
    }

    /// As [`ConfigFile::with`], and without the `ended` keys and those of removed flags.
    ///
    /// # Errors
    /// As [`ConfigFile::with`].
    pub fn edited(&self, keys: Map<String, Value>, ended: &BTreeSet<String>) -> Result<Self> {
        let goes =
            |key: &str| keys.contains_key(key) || ended.contains(key) || removed_flags::replacement(key).is_some();
        if keys.is_empty() && ended.is_empty() && self.removed.is_empty() {
            return Self::parse(&self.path, self.text.clone());
        }
        let mut text = String::new();
        let mut is_replaced = false;
        for line in self.text.lines() {
            let is_comment = line.trim().is_empty() || line.trim_start().starts_with('#');
            if !is_comment && !line.starts_with([' ', '-']) {
                is_replaced = line.split_once(':').is_some_and(|(key, _)| goes(key.trim_end()));
            }
            if is_comment || !is_replaced {
                text += line;
                text.push('\n');
            } else if let Some((_, comment)) = line.split_once(" #") {
                text += &format!("#{comment}\n");
            }
        }
        if !keys.is_empty() {
            text += &yaml::to_text(&Value::Object(keys))?;
        }
        Self::parse(&self.path, text).with_context(|| format!("cannot add the flags: edit {}", self.path.display()))
    }
}

/// Returns the flags of a command line as keys, with absolute paths.
///
/// # Errors
/// If a value is not UTF-8.
pub fn keys_of(given: &ArgMatches) -> Result<Map<String, Value>> {
    let mut keys = Map::new();
    let command = Flags::command();
    for (key, flag) in flags_with_keys(&command).filter(|(_, flag)| is_given(given, flag.get_id().as_str())) {
        let mut values = Vec::new();
        for raw in given.get_raw(flag.get_id().as_str()).into_iter().flatten() {
            let raw = if takes_path(flag) {
                std::path::absolute(raw)?.into_os_string()
            } else {
                raw.to_owned()
            };
            let text = raw.to_str().with_context(|| format!("--{key} is not UTF-8"))?;
            let number = text.parse::<u64>().ok().filter(|number| number.to_string() == text);
            values.push(number.map_or_else(|| Value::from(text), Value::from));
        }
        let value = match flag.get_action() {
            ArgAction::SetTrue => Value::Bool(true),
            ArgAction::Append => Value::Array(values),
            _ if takes_bool(flag) => Value::Bool(values.pop().is_some_and(|value| value == "true")),
            _ => values.pop().unwrap_or_default(),
        };
        keys.insert(key.to_owned(), value);
    }
    Ok(keys)
}

/// Returns the flags that are given or have a constant default, for `/flagz`. The token of a join is no key, and other secrets are
/// in files, unless a URL has one.
pub fn shown_flags(given: &ArgMatches) -> BTreeMap<String, String> {
    let command = Flags::command();
    let shown = flags_with_keys(&command).filter_map(|(key, flag)| {
        let values = given.try_get_raw(flag.get_id().as_str()).ok()??;
        let text = Vec::from_iter(values.map(|value| value.to_string_lossy())).join(",");
        let may_have_secret = text.contains(['@', '?']);
        Some((
            key.to_owned(),
            if may_have_secret { "CLASSIFIED".to_owned() } else { text },
        ))
    });
    shown.collect()
}

/// Translates the keys of [`keys_of`] back to flags.
///
/// # Errors
/// If a key or a value is invalid.
pub fn flags_of_keys(keys: &Map<String, Value>) -> Result<Vec<String>> {
    let mut command = Flags::command();
    let mut flags = Vec::new();
    for (key, value) in keys {
        let of_key = flags_of(&mut command, key, value, Path::new("/"));
        flags.extend(
            of_key.with_context(|| format!("--{key} of the last start is invalid: remove it from flags.json"))?,
        );
    }
    Ok(flags)
}

pub fn is_key(name: &str) -> bool {
    flags_with_keys(&Flags::command()).any(|(key, _)| key == name)
}

/// Reports whether a command line has the flag with this id.
pub fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

fn takes_path(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<PathBuf>()
}

fn takes_bool(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<bool>()
}

fn flags_with_keys(command: &clap::Command) -> impl Iterator<Item = (&str, &Arg)> {
    let flags = command
        .get_arguments()
        .filter_map(|flag| Some((flag.get_long()?, flag)));
    flags.filter(|(key, flag)| match flag.get_action() {
        ArgAction::Help => false,
        _ if flag.is_global_set() => GLOBAL_KEYS.contains(key),
        _ => NO_KEYS.iter().all(|(name, _)| name != key),
    })
}

/// Translates a key to flags, and checks them. Relative paths start at `dir`.
fn flags_of(command: &mut clap::Command, key: &str, value: &Value, dir: &Path) -> Result<Vec<String>> {
    if let Some((_, reason)) = NO_KEYS.iter().find(|(name, _)| *name == key) {
        bail!("{key} cannot be a key: {reason}");
    }
    let Some((_, flag)) = flags_with_keys(command).find(|(name, _)| *name == key) else {
        let known = flags_with_keys(command).map(|(name, _)| name);
        match sampan_api::kinds::nearest(key.trim_start_matches('-'), known) {
            Some(nearest) => bail!("unknown key \"{key}\": did you mean \"{nearest}\"?"),
            None => bail!("unknown key \"{key}\": the keys are the flags that `sampan up --help` lists"),
        }
    };

    let with_value = |value: &Value| match value {
        Value::String(path) if takes_path(flag) && !path.is_empty() => {
            Ok(format!("--{key}={}", dir.join(path).display()))
        }
        Value::String(text) => Ok(format!("--{key}={text}")),
        Value::Number(number) if !number.is_f64() && !takes_path(flag) => Ok(format!("--{key}={number}")),
        Value::Bool(is_set) if takes_bool(flag) => Ok(format!("--{key}={is_set}")),
        // YAML reads the word `off` as false.
        Value::Bool(false) if marked(TAKES_OFF).any(|own| own == key) => Ok(format!("--{key}=off")),
        Value::Number(_) | Value::Bool(_) => bail!("{key}: YAML reads this value as {value}: put it in quotes"),
        Value::Null => bail!("{key} has no value: give one, or remove the key"),
        Value::Array(_) | Value::Object(_) => bail!("{key}: expected a single value"),
    };

    let flags = match (flag.get_action(), value) {
        (ArgAction::SetTrue, Value::Bool(is_set)) => vec![format!("--{key}"); usize::from(*is_set)],
        (ArgAction::SetTrue, _) => bail!("{key}: expected true or false"),
        (ArgAction::Count, _) => match value.as_u64().and_then(|count| u8::try_from(count).ok()) {
            Some(count) => vec![format!("--{key}"); usize::from(count)],
            None => bail!("{key}: expected a number from 0 to 3"),
        },
        (ArgAction::Append, Value::Array(values)) => values.iter().map(with_value).collect::<Result<_>>()?,
        _ => vec![with_value(value)?],
    };

    match command.try_get_matches_from_mut(["up"].into_iter().chain(flags.iter().map(String::as_str))) {
        // Another key or the command line may have the flag that this one requires.
        Err(error) if error.kind() != ErrorKind::MissingRequiredArgument => bail!(summary(&error)),
        _ => Ok(flags),
    }
}

/// Returns clap's message in one line, without the usage.
fn summary(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines = text.trim_start_matches("error: ").lines().map(str::trim);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
