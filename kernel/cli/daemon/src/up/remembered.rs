//! The flags of the last start, which hold until the operator gives another value or names them in `--unset`.
//!
//! Every flag of `up` is remembered unless it has a mark that says otherwise, so a new flag cannot be dropped by a restart. A key of a
//! configuration file ends when a start reads a file without it.
use super::{
    args::marked,
    config_file::{self, ConfigFile},
    data_dir, encryption_key,
    flags::marks::{OF_ONE_START, STORED_ELSEWHERE},
    removed_flags,
    saved_flags::{Remembered, SavedFlags},
};
use anyhow::{Result, bail, ensure};
use clap::ArgMatches;
use serde_json::{Map, Value};
use std::{
    collections::BTreeSet,
    ffi::OsString,
    path::{Path, PathBuf},
};

/// The flags that a command line gets from its configuration file and from the last start.
pub struct StoredFlags {
    of_file: Vec<String>,
    of_last_start: Vec<String>,
    /// The keys that still hold, of `Remembered::values`.
    pub(crate) kept: Map<String, Value>,
    from_file: BTreeSet<String>,
}

/// Returns the keys that are not remembered. The global flags concern only one process.
fn exceptions() -> impl Iterator<Item = &'static str> {
    let of_one_start = marked(OF_ONE_START).chain(config_file::GLOBAL_KEYS);
    of_one_start.chain(marked(STORED_ELSEWHERE))
}

fn is_remembered(key: &str) -> bool {
    exceptions().all(|exception| exception != key)
}

/// Returns the keys that a command line ends, with `--unset KEY` or `--KEY=false`. The parser drops the latter, so `words` is the
/// line as it was typed.
///
/// # Errors
/// If `--unset` names no remembered flag.
pub fn ended_keys(given: &ArgMatches, words: &[OsString]) -> Result<BTreeSet<String>> {
    let mut ended = BTreeSet::new();
    for name in given.get_many::<String>("unset").into_iter().flatten() {
        let key = name.trim_start_matches('-');
        ensure!(config_file::is_key(key), "--unset: `sampan up` has no setting --{key}");
        ensure!(is_remembered(key), "--unset cannot end --{key}: give it another value");
        ended.insert(key.to_owned());
    }

    let turned_off = words
        .iter()
        .filter_map(|word| word.to_str()?.strip_prefix("--")?.strip_suffix("=false"));
    ended.extend(turned_off.filter(|key| is_remembered(key)).map(str::to_owned));
    Ok(ended)
}

impl StoredFlags {
    /// Finds the flags that a command line neither gives nor ends.
    ///
    /// # Errors
    /// If the saved flags cannot be read, or lack the value of a flag that the last start had.
    pub fn of(given: &ArgMatches, ended: &BTreeSet<String>, file: Option<&ConfigFile>) -> Result<Self> {
        let named_dir = given.get_one::<PathBuf>("data_dir").cloned();
        let data = data_dir::data_dir(named_dir.or(file.and_then(ConfigFile::data_dir)).as_deref())?;
        let saved = SavedFlags::load(&data)?.unwrap_or_default();

        let on_line = config_file::keys_of(given)?;
        let is_open = |key: &str| !on_line.contains_key(key) && !ended.contains(key);
        let in_file = |key: &str| file.is_some_and(|file| file.has(key));
        check_repeated(&saved.protections, |key| is_open(key) && !in_file(key))?;

        let Remembered {
            mut values,
            mut from_file,
        } = saved.remembered.unwrap_or_default();
        let has_left_file = |key: &String| file.is_some() && from_file.contains(key);
        let left = values
            .keys()
            .filter(|key| has_left_file(key) && is_open(key) && !in_file(key));
        let left = Vec::from_iter(left.map(String::as_str));
        if !left.is_empty() {
            let keys = left.join(", ");
            sampan_output::terminal::warn(&format!(
                "these settings end, since the configuration file no longer has them: {keys}"
            ));
        }

        values.retain(|key, _| {
            let is_replaced = key == encryption_key::FLAG && encryption_key::has_credential();
            let is_over = has_left_file(key) || is_replaced || removed_flags::replacement(key).is_some();
            is_open(key) && !in_file(key) && !is_over
        });
        from_file.retain(|key| values.contains_key(key));

        let mut of_file = Vec::new();
        for (key, flags) in file.iter().flat_map(|file| file.keys()).filter(|(key, _)| is_open(key)) {
            of_file.extend_from_slice(flags);
            from_file.insert(key.clone());
        }
        Ok(StoredFlags {
            of_file,
            of_last_start: config_file::flags_of_keys(&values)?,
            kept: values,
            from_file,
        })
    }

    pub fn flags(&self) -> impl Iterator<Item = &String> {
        self.of_file.iter().chain(&self.of_last_start)
    }

    /// Returns a line that names the flags from the last start, if there are any. Their values may be secret.
    pub fn note(&self) -> Option<String> {
        let names = Vec::from_iter(self.kept.keys().map(|key| format!("--{key}")));
        (!names.is_empty()).then(|| format!("as at the last start: {} (`--unset FLAG` ends one)", names.join(" ")))
    }

    /// Returns what the next start gets. `all` is the command line with [`StoredFlags::flags`].
    ///
    /// # Errors
    /// If a value is not UTF-8.
    pub fn for_next_start(mut self, all: &ArgMatches) -> Result<Remembered> {
        let mut values = config_file::keys_of(all)?;
        values.retain(|key, _| is_remembered(key));
        self.from_file.retain(|key| values.contains_key(key));
        Ok(Remembered {
            values,
            from_file: self.from_file,
        })
    }
}

/// Refuses a start that would drop a flag of which only the name is known.
fn check_repeated(names: &[String], is_open: impl Fn(&str) -> bool) -> Result<()> {
    let keys = names.iter().map(|name| name.trim_start_matches('-'));
    let missing = Vec::from_iter(keys.filter(|key| is_open(key) && removed_flags::replacement(key).is_none()));
    if !missing.is_empty() {
        bail!(
            "the last start had --{}, and this one does not: give each once more, and it is remembered, or end it with \
             `--unset FLAG`. For a service, do that with `sampan install`",
            missing.join(", --")
        );
    }
    Ok(())
}

/// Makes a configuration file the source of all remembered flags, once `install` has written them there.
///
/// # Errors
/// If the saved flags cannot be read or written.
pub fn leave_to_file(data: &Path) -> Result<()> {
    let Some(mut saved) = SavedFlags::load(data)? else {
        return Ok(());
    };
    if let Some(remembered) = &mut saved.remembered {
        remembered.from_file = remembered.values.keys().cloned().collect();
    }
    // `install` has found each of them in the file or in `--unset`, which the service does not get.
    saved.protections.clear();
    saved.save(data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::{Settings, config_file::Flags};
    use clap::{CommandFactory, FromArgMatches};
    use std::fs;

    /// Returns the settings of a start, and saves its flags.
    fn start(data: &Path, line: &str, file: Option<&str>) -> Result<Settings> {
        let line = format!("up --name n1 --data-dir {} {line}", data.display());
        let mut words = Vec::from_iter(line.split_whitespace().map(OsString::from));
        let file = file.map(|text| ConfigFile::parse(&data.join("config.yaml"), text.to_owned()).unwrap());
        let given = Flags::command().try_get_matches_from(&words)?;
        let stored = StoredFlags::of(&given, &ended_keys(&given, &words)?, file.as_ref())?;

        words.extend(stored.flags().map(OsString::from));
        let all = Flags::command().try_get_matches_from(&words)?;
        let mut args = Flags::from_arg_matches(&all)?.up;
        args.remembered = Some(stored.for_next_start(&all)?);
        let settings = args.settings()?;
        settings.save_flags();
        Ok(settings)
    }

    #[test]
    fn a_plain_start_has_the_settings_of_the_last_one() {
        let dir = tempfile::tempdir().unwrap();
        let flags = "--ingress-trusted-proxies 10.0.0.0/8,192.0.2.0/24 --ingress-http 0 --ingress-access-log /a.log \
            --audit-log /audit.log --audit-log-maxage 3 --snapshot-every 1h --eviction-hard= --rootless --ids-per-pod 131072 \
            --oidc-issuer-url https://id.test --oidc-client-id c --shutdown-grace-period-by-pod-priority=-5=1s,0=2s";
        let key = dir.path().join("cosign.pub");
        let point = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE".to_owned() + &"A".repeat(86) + "==";
        fs::write(
            &key,
            format!("-----BEGIN PUBLIC KEY-----\n{point}\n-----END PUBLIC KEY-----\n"),
        )
        .unwrap();
        let first = start(dir.path(), &format!("{flags} --plugin-key {}", key.display()), None).unwrap();
        assert_eq!(first.plugin_keys.len(), 1);
        for _ in 0..2 {
            assert_eq!(
                format!("{:?}", start(dir.path(), "", None).unwrap()),
                format!("{first:?}")
            );
        }

        let ending = "--ingress-http 80 --snapshot-every off --unset ingress-trusted-proxies,ingress-access-log";
        for line in [ending, ""] {
            let next = start(dir.path(), line, None).unwrap();
            assert!(
                next.ingress.proxy.trusted_proxies.is_empty()
                    && next.ingress.access_log.is_none()
                    && next.snapshots.is_none()
            );
            assert!(next.ingress.ports(next.rootless).0 == 80 && next.audit.is_some());
        }
        for wrong in ["--unset audit-lgo", "--unset listen"] {
            assert!(start(dir.path(), wrong, None).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_file_ends_only_the_keys_that_it_had() {
        let dir = tempfile::tempdir().unwrap();
        let logs = |line, file| {
            let settings = start(dir.path(), line, file).unwrap();
            (settings.audit.is_some(), settings.ingress.access_log.is_some())
        };
        assert_eq!(logs("--audit-log /a", Some("ingress-access-log: /b")), (true, true));
        assert_eq!(logs("", None), (true, true));
        assert_eq!(logs("", Some("")), (true, false));

        leave_to_file(dir.path()).unwrap();
        assert_eq!(logs("", Some("")), (false, false));
    }

    #[test]
    fn a_flag_whose_value_was_not_saved_must_be_given_or_ended() {
        let dir = tempfile::tempdir().unwrap();
        let saved = r#"{"protections": ["--audit-log", "--ingress-defaults", "--plugin-key"]}"#;
        fs::write(dir.path().join("flags.json"), saved).unwrap();

        let error = start(dir.path(), "", None).unwrap_err().to_string();
        assert!(error.contains("had --audit-log, --plugin-key, and"), "{error}");
        start(dir.path(), "", Some("audit-log: /a")).unwrap_err();
        start(dir.path(), "--audit-log /a --unset plugin-key", None).unwrap();
        assert!(start(dir.path(), "", None).unwrap().audit.is_some());
    }

    #[test]
    fn a_flag_that_an_installation_has_ended_does_not_stop_the_service() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("flags.json"), r#"{"protections": ["--audit-log"]}"#).unwrap();

        leave_to_file(dir.path()).unwrap();
        start(dir.path(), "", Some("")).unwrap();
    }

    #[test]
    fn the_exceptions_are_flags() {
        for key in exceptions() {
            assert!(config_file::is_key(key), "{key}");
        }
    }
}
