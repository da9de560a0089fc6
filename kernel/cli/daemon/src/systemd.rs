//! The service's unit, and the calls of `systemctl` that manage it.
use anyhow::{Context, Result, bail};
use sampan_session::atomic_file::AtomicFile;
use std::{
    fs::{self, Permissions},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
};
use tokio::process::Command;

/// Name of the unit.
pub const UNIT: &str = "sampan.service";

/// The key with which a unit of ours names its configuration file. systemd ignores keys that start with `X-`.
const CONFIG_KEY: &str = "X-ConfigFile=";

/// The key with which it names its data directory.
const DATA_KEY: &str = "RequiresMountsFor=";

/// The unit file on this machine.
#[derive(Debug, PartialEq, Eq)]
pub enum Unit {
    Missing,
    /// `sampan install` has written it.
    Installed {
        config_file: PathBuf,
        /// The data directory at that time.
        data: Option<PathBuf>,
    },
    Foreign,
}

impl Unit {
    /// Reads the unit file.
    ///
    /// # Errors
    /// If it exists and cannot be read.
    pub fn read() -> Result<Self> {
        match fs::read(unit_path()) {
            Ok(text) => Ok(Self::parse(&String::from_utf8_lossy(&text))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Unit::Missing),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", unit_path().display())),
        }
    }

    fn parse(text: &str) -> Self {
        let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
        value(CONFIG_KEY).map_or(Unit::Foreign, |path| Unit::Installed {
            config_file: path.into(),
            data: value(DATA_KEY).map(|path| path.trim_matches('"').into()),
        })
    }

    /// Returns the path of the configuration file: the given one, else that of this unit, else the default.
    pub fn config_file(&self, given: Option<&Path>) -> PathBuf {
        match (given, self) {
            (Some(given), _) => given.to_owned(),
            (None, Unit::Installed { config_file, .. }) => config_file.clone(),
            (None, _) => "/etc/sampan/config.yaml".into(),
        }
    }
}

/// Returns the path of the unit file: in the directory that systemd searches first for an administrator's units.
pub fn unit_path() -> PathBuf {
    let search_path = std::env::var_os("SYSTEMD_UNIT_PATH").unwrap_or_default();
    let first = std::env::split_paths(&search_path).find(|dir| dir.is_absolute());
    first.unwrap_or_else(|| "/etc/systemd/system".into()).join(UNIT)
}

/// Returns the path of the file with the service's variables.
pub fn environment_path() -> PathBuf {
    unit_path().with_extension("service.env")
}

/// Returns the text of the unit.
///
/// # Errors
/// If systemd would interpret a character of a path.
pub fn unit_text(program: &Path, config_file: &Path, data: &Path) -> Result<String> {
    let program = literal(program)?;
    let config_file = literal(config_file)?;
    let data = literal(data)?;
    let environment = environment_path();
    let environment = literal(&environment)?;
    Ok(format!(
        "\
# `sampan install` replaces this file. To change the unit, use `systemctl edit sampan`.
[Unit]
Description=Sampan
Documentation=man:sampan(1)
Wants=network-online.target
# At a shutdown, pods stop before the network and remote file systems.
After=network-online.target remote-fs.target time-sync.target
{DATA_KEY}\"{data}\"
StartLimitIntervalSec=0
{CONFIG_KEY}{config_file}

[Service]
Type=notify
EnvironmentFile=-{environment}
ExecStart=\"{program}\" up --config-file \"{config_file}\"
Restart=always
RestartSec=2
# The shims of earlier versions are in this unit's cgroup, and must outlive a restart.
KillMode=process
TasksMax=infinity
# Heartbeats and Raft must not wait for other services.
CPUWeight=1000
OOMScoreAdjust=-999
OOMPolicy=continue

[Install]
WantedBy=multi-user.target
"
    ))
}

/// Returns a path that has the same meaning in a unit, between double quotes.
pub fn literal(path: &Path) -> Result<&str> {
    let is_special = |c: char| c.is_control() || "\"'\\%$".contains(c);
    let text = path
        .to_str()
        .filter(|text| !text.contains(is_special) && !text.ends_with(' '));
    text.with_context(|| format!("a unit cannot name {path:?}: choose a path without quotes, \\, % and $"))
}

/// Replaces a file atomically, and creates its directory.
///
/// # Errors
/// If it cannot be written. The old file remains then.
pub fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let mut file = AtomicFile::begin(path, ".sampan-", true)?;
    let cannot = file.cannot();
    let written = file.file().write_all(text.as_bytes());
    written
        .and_then(|()| file.file().set_permissions(Permissions::from_mode(mode)))
        .context(cannot)?;
    file.keep()
}

/// Copies a foreign unit to a free name, and returns that. A link is moved there, since its target may be a package's file.
pub fn set_aside(unit: &Path) -> Result<PathBuf> {
    let mut copy = unit.with_added_extension("old");
    while copy.symlink_metadata().is_ok() {
        copy.add_extension("old");
    }
    let kept = if unit.is_symlink() {
        fs::rename(unit, &copy)
    } else {
        fs::copy(unit, &copy).map(drop)
    };
    kept.with_context(|| format!("cannot write {}", copy.display()))?;
    Ok(copy)
}

/// Runs `systemctl` with these words.
pub async fn systemctl(words: &[&str]) -> Result<()> {
    output("systemctl", words).await.map(drop)
}

/// Reports whether the service runs, starts or stops.
///
/// # Errors
/// If systemd does not run on this machine.
pub async fn is_running() -> Result<bool> {
    let state = output("systemctl", &["show", "--property=ActiveState", "--value", UNIT]).await?;
    Ok(!matches!(state.trim(), "inactive" | "failed"))
}

/// Returns the last lines of the service's log, or nothing if they cannot be read.
pub async fn journal() -> String {
    let words = ["--unit", UNIT, "--lines=12", "--output=cat", "--no-pager"];
    output("journalctl", &words).await.unwrap_or_default()
}

async fn output(program: &str, words: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    // Only the client ends at a timeout; systemd continues with the job.
    command.args(words).stdin(Stdio::null()).kill_on_drop(true);
    let done = command
        .output()
        .await
        .with_context(|| format!("cannot run {program}"))?;
    if !done.status.success() {
        let message = String::from_utf8_lossy(&done.stderr);
        bail!("`{program} {}` failed: {}", words.join(" "), message.trim());
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_of_ours_names_its_configuration_file() {
        let config_file = PathBuf::from("/etc/my sampan/config.yaml");
        let text = unit_text(Path::new("/usr/bin/sampan"), &config_file, Path::new("/data")).unwrap();
        let data = Some(PathBuf::from("/data"));
        assert_eq!(Unit::parse(&text), Unit::Installed { config_file, data });
        assert_eq!(Unit::parse("[Service]\nExecStart=/usr/bin/sampan up\n"), Unit::Foreign);
    }

    #[test]
    fn paths_that_systemd_would_interpret_are_refused() {
        let plain = Path::new("/x");
        for path in ["/a\nExecStartPre=/b", "/a\"b", "/%h", "/$HOME", "/a\\"].map(Path::new) {
            for [program, config_file, data] in [[path, plain, plain], [plain, path, plain], [plain, plain, path]] {
                assert!(unit_text(program, config_file, data).is_err(), "{path:?}");
            }
        }
    }

    #[test]
    fn a_foreign_unit_and_its_earlier_copy_stay() {
        let dir = tempfile::tempdir().unwrap();
        let [unit, old, packaged] = [UNIT, "sampan.service.old", "packaged"].map(|name| dir.path().join(name));
        fs::write(&old, "old").unwrap();
        fs::write(&packaged, "packaged").unwrap();
        std::os::unix::fs::symlink(&packaged, &unit).unwrap();
        let copy = set_aside(&unit).unwrap();
        write(&unit, "new", 0o644).unwrap();
        let texts = [unit, old, packaged, copy].map(|path| fs::read_to_string(path).unwrap());
        assert_eq!(texts, ["new", "old", "packaged", "packaged"]);
    }
}
