//! Annotations of pods that configure their Wasm containers. Servers validate them, and nodes apply them.
use crate::{allowed_hosts::AllowedHost, is_name};
use std::ops::RangeInclusive;

/// The prefix of all these annotations. No other name may have it.
pub const PREFIX: &str = "wasm.sampan.dev/";

/// The requests that a server works on at a time.
pub const CONCURRENCY: &str = "wasm.sampan.dev/concurrency";

/// The seconds that a server has for a request; 0 is no limit.
pub const REQUEST_TIMEOUT: &str = "wasm.sampan.dev/request-timeout-seconds";

/// The requests that an instance of a server handles, one after the other.
pub const REQUESTS_PER_INSTANCE: &str = "wasm.sampan.dev/requests-per-instance";

/// Patterns of the hosts that components may connect to, separated by commas. An empty value allows none.
pub const ALLOWED_HOSTS: &str = "wasm.sampan.dev/allowed-hosts";

/// The volume of the pod that holds the embedded key-value store.
pub const KEY_VALUE_VOLUME: &str = "wasm.sampan.dev/key-value-volume";

/// The Secret with the URL of a Redis server: `NAME` or `NAME/KEY`.
pub const KEY_VALUE_SECRET: &str = "wasm.sampan.dev/key-value-secret";

/// The volume of the pod that holds the SQLite databases.
pub const SQLITE_VOLUME: &str = "wasm.sampan.dev/sqlite-volume";

/// The volume of the pod with files of SQL, each of which is applied once.
pub const SQLITE_MIGRATIONS: &str = "wasm.sampan.dev/sqlite-migrations";

/// The seconds without a request after which a dormant pod sleeps.
pub const IDLE_SECONDS: &str = "wasm.sampan.dev/idle-seconds";

const NAMES: &[&str] = &[
    CONCURRENCY,
    IDLE_SECONDS,
    REQUEST_TIMEOUT,
    REQUESTS_PER_INSTANCE,
    ALLOWED_HOSTS,
    KEY_VALUE_VOLUME,
    KEY_VALUE_SECRET,
    SQLITE_VOLUME,
    SQLITE_MIGRATIONS,
];

/// The key of a Secret's URL if the annotation names none.
const DEFAULT_KEY: &str = "url";
const MAX_CONCURRENCY: u32 = 1000;
/// One week.
const MAX_TIMEOUT_SECONDS: u32 = 604_800;
const MAX_REQUESTS_PER_INSTANCE: u32 = 1_000_000;
const MAX_IDLE_SECONDS: u32 = 86_400;
const MAX_HOSTS: usize = 256;

/// The settings of a pod. `None` stands for the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WasmSettings {
    pub concurrency: Option<u32>,
    pub idle_seconds: Option<u32>,
    pub request_timeout_seconds: Option<u32>,
    pub requests_per_instance: Option<u32>,
    pub allowed_hosts: Option<Vec<String>>,
    pub key_value: Option<KeyValueSource>,
    pub sqlite_volume: Option<String>,
    pub sqlite_migrations: Option<String>,
}

/// The place of a key-value store outside the pod's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyValueSource {
    Volume(String),
    Secret { name: String, key: String },
}

#[derive(Debug, thiserror::Error)]
#[error("annotation {name}: {reason}")]
pub struct InvalidAnnotation {
    pub name: String,
    pub reason: String,
}

impl WasmSettings {
    /// Reads the annotations that have [`PREFIX`].
    ///
    /// # Errors
    /// For the first one with an unknown name or an invalid value.
    pub fn parse<'a>(annotations: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self, InvalidAnnotation> {
        let mut settings = Self::default();
        for (name, text) in annotations.into_iter().filter(|(name, _)| name.starts_with(PREFIX)) {
            settings.set(name, text).map_err(|reason| InvalidAnnotation {
                name: name.to_owned(),
                reason,
            })?;
        }
        if settings.sqlite_migrations.is_some() && settings.sqlite_volume.is_none() {
            return Err(InvalidAnnotation {
                name: SQLITE_MIGRATIONS.to_owned(),
                reason: format!("it needs {SQLITE_VOLUME}"),
            });
        }
        Ok(settings)
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        match name {
            CONCURRENCY => self.concurrency = Some(number(text, 1..=MAX_CONCURRENCY)?),
            IDLE_SECONDS => self.idle_seconds = Some(number(text, 1..=MAX_IDLE_SECONDS)?),
            REQUEST_TIMEOUT => self.request_timeout_seconds = Some(number(text, 0..=MAX_TIMEOUT_SECONDS)?),
            REQUESTS_PER_INSTANCE => self.requests_per_instance = Some(number(text, 1..=MAX_REQUESTS_PER_INSTANCE)?),
            ALLOWED_HOSTS => self.allowed_hosts = Some(hosts(text)?),
            KEY_VALUE_VOLUME | KEY_VALUE_SECRET if self.key_value.is_some() => {
                return Err(format!("set only one of {KEY_VALUE_VOLUME} and {KEY_VALUE_SECRET}"));
            }
            KEY_VALUE_VOLUME => self.key_value = Some(KeyValueSource::Volume(text.to_owned())),
            KEY_VALUE_SECRET => {
                // The message leaves the value out, which may be the URL itself.
                let (name, key) = secret(text).ok_or("expected a Secret as NAME or NAME/KEY")?;
                let name = name.to_owned();
                let key = key.to_owned();
                self.key_value = Some(KeyValueSource::Secret { name, key });
            }
            SQLITE_VOLUME => self.sqlite_volume = Some(text.to_owned()),
            SQLITE_MIGRATIONS => self.sqlite_migrations = Some(text.to_owned()),
            _ => return Err(format!("unknown setting: expected one of {}", NAMES.join(", "))),
        }
        Ok(())
    }
}

/// Returns the name and the key in a valid value of [`KEY_VALUE_SECRET`].
pub fn secret(text: &str) -> Option<(&str, &str)> {
    let (name, key) = text.split_once('/').unwrap_or((text, DEFAULT_KEY));
    let is_key = !key.is_empty()
        && key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    (is_name(name) && is_key).then_some((name, key))
}

fn number(text: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let number = text.parse::<u32>().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("\"{text}\" is not a number from {} to {}", range.start(), range.end()))
}

fn hosts(text: &str) -> Result<Vec<String>, String> {
    let patterns = text.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
    if patterns.clone().count() > MAX_HOSTS {
        return Err(format!("it has more than {MAX_HOSTS} patterns: use wildcards"));
    }
    let checked = |pattern: &str| match pattern.parse::<AllowedHost>() {
        Ok(_) => Ok(pattern.to_owned()),
        Err(error) => Err(error.to_string()),
    };
    patterns.map(checked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read() {
        let settings = WasmSettings::parse([
            ("other.example/concurrency", "x"),
            (CONCURRENCY, "100"),
            (IDLE_SECONDS, "5"),
            (REQUEST_TIMEOUT, "0"),
            (REQUESTS_PER_INSTANCE, "50"),
            (ALLOWED_HOSTS, "https://a.example,\n https://b.example:8443"),
            (KEY_VALUE_SECRET, "redis"),
        ]);
        let (name, key) = ("redis".to_owned(), "url".to_owned());
        let expected = WasmSettings {
            concurrency: Some(100),
            idle_seconds: Some(5),
            request_timeout_seconds: Some(0),
            requests_per_instance: Some(50),
            allowed_hosts: Some(vec!["https://a.example".into(), "https://b.example:8443".into()]),
            key_value: Some(KeyValueSource::Secret { name, key }),
            ..WasmSettings::default()
        };
        assert_eq!(settings.unwrap(), expected);
        let none = WasmSettings::parse([(ALLOWED_HOSTS, "")]).unwrap();
        assert_eq!(none.allowed_hosts, Some(Vec::new()));
    }

    #[test]
    fn bad_names_and_values_are_refused() {
        for (name, text) in [
            ("wasm.sampan.dev/concurency", "1"),
            (SQLITE_MIGRATIONS, "schema"),
            (CONCURRENCY, "0"),
            (CONCURRENCY, "1001"),
            (IDLE_SECONDS, "0"),
            (REQUEST_TIMEOUT, "30s"),
            (REQUESTS_PER_INSTANCE, "0"),
            (ALLOWED_HOSTS, "https://a.example:port"),
            (KEY_VALUE_SECRET, "redis://:hunter2@cache"),
        ] {
            let error = WasmSettings::parse([(name, text)]).unwrap_err();
            assert!(error.name == name && !error.reason.contains("hunter2"), "{error}");
        }
        assert!(WasmSettings::parse([(KEY_VALUE_SECRET, "a"), (KEY_VALUE_VOLUME, "b")]).is_err());
    }
}
