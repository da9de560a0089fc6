//! The unit in which a step runs. Unlike a transient one, it starts again after a power cut, even if the service does not.
use crate::systemd::{self, literal, systemctl};
use anyhow::{Context, Result};
use std::{
    fs,
    path::{Path, PathBuf},
};

const UNIT: &str = "sampan-maintenance.service";

fn path() -> PathBuf {
    systemd::unit_path().with_file_name(UNIT)
}

fn text(runner: &Path, record: &Path) -> Result<String> {
    let runner = literal(runner)?;
    let record = literal(record)?;
    let environment = systemd::environment_path();
    let environment = literal(&environment)?;
    Ok(format!(
        "\
# Runs a step of `sampan maintain` or `sampan upgrade`. The service removes this file afterwards.
[Unit]
Description=Maintenance by Sampan
Wants=network-online.target
After=network-online.target
RequiresMountsFor=\"{record}\"
StartLimitIntervalSec=0

[Service]
Type=exec
Environment=HOME=/root DEBIAN_FRONTEND=noninteractive
EnvironmentFile=-{environment}
ExecStart=\"{runner}\" __maintain \"{record}\"
Restart=on-failure
RestartSec=2

[Install]
WantedBy=multi-user.target
"
    ))
}

/// Starts the unit for a step, unless it runs.
pub async fn start(runner: &Path, record: &Path) -> Result<()> {
    let text = text(runner, record)?;
    let wants = path().with_file_name("multi-user.target.wants");
    let is_enabled = wants.join(UNIT).exists() && fs::read_to_string(path()).is_ok_and(|stored| stored == text);
    if !is_enabled {
        systemd::write(&path(), &text, 0o644)?;
        // This also reloads the units.
        systemctl(&["enable", UNIT]).await?;
    }
    if wants.exists() {
        sampan_atomic_file::sync_dir(&wants).with_context(|| format!("cannot write {}", wants.display()))?;
    }
    systemctl(&["start", UNIT]).await
}

/// Stops and removes the unit, if it exists.
pub async fn remove() -> Result<()> {
    if !path().exists() {
        return Ok(());
    }
    systemctl(&["disable", "--now", "--no-reload", UNIT]).await?;
    fs::remove_file(path()).with_context(|| format!("cannot remove {}", path().display()))?;
    systemctl(&["daemon-reload"]).await
}
