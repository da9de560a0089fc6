//! `uninstall`: removes the service, and everything of its pods, from this machine. Each step can be repeated.
use super::require_root;
use crate::systemd::{self, UNIT, Unit, systemctl};
use crate::up::{self, Settings, config_file::ConfigFile};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_agent::AgentConfig;
use sampan_atomic_file::ignoring;
use sampan_manifests::manifest;
use sampan_output::{progress, terminal};
use sampan_replica::Lock;
use sampan_session::{
    Global,
    contexts::{self, Contexts},
};
use serde_json::{Map, Value};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const EXAMPLES: &str = "Examples:
  sudo sampan uninstall                       # a later `sampan install` continues with the data
  sudo sampan uninstall --purge               # also deletes the cluster's state, volumes and images
  sudo sampan uninstall --data-dir /srv/lab   # the pods that `sampan up` has left running";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UninstallArgs {
    /// Also delete the configuration file, the context, and the data: state, volumes and images. Snapshots and their key stay
    #[arg(long)]
    purge: bool,
    /// With --purge, also delete the snapshots in the data directory, and their key
    #[arg(long, requires = "purge")]
    delete_snapshots: bool,
    /// Configuration file [default: that of the service, else /etc/sampan/config.yaml]
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// Data directory; if it is not that of the service, the service stays [default: that of the configuration file]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Removes the service and its pods.
///
/// # Errors
/// If the unit is not ours, a server or node still runs in the foreground, `--purge` could mean two directories, or something
/// cannot be removed.
pub async fn uninstall(args: UninstallArgs, global: &Global) -> Result<()> {
    require_root("uninstall")?;
    let unit = Unit::read()?;
    let path = unit.config_file(args.config_file.as_deref());
    let (mut of_file, mut settings) = match (ConfigFile::read_or(&path, "").and_then(settings_of), &unit) {
        // The package must be removable. `--purge` deletes nothing on a guess.
        (Err(error), Unit::Installed { data: Some(data), .. }) if !args.purge => {
            terminal::warn(&format!(
                "{error:#}; the unit and the valid lines say where the pods are"
            ));
            settings_of(valid_part(&path, data)?)?
        }
        (read, _) => read?,
    };

    let purges_unnamed = args.purge && args.data_dir.is_none();
    let other = args.data_dir.map(std::path::absolute).transpose()?;
    let other = other.filter(|dir| *dir != settings.data);
    if let Some(dir) = &other {
        (of_file, settings) = settings_of(only_data_dir(&path, dir)?)?;
        if !dir.exists() {
            // No error, since `--purge` can be repeated.
            terminal::warn(&format!("{} does not exist, so no pod is stopped", dir.display()));
        }
    } else {
        let former = former_data_dir(&unit, &settings.data, purges_unnamed)?;
        stop_service(&unit).await?;
        crate::maintenance::remove_unit().await?;
        if let Some(data) = former {
            let mut installed = settings.clone();
            installed.data = data;
            remove_pods(&installed).await?;
        }
    }

    let _server = remove_pods(&settings).await?;
    if args.purge {
        let contexts = contexts::path(global.config.as_deref().or(of_file.config.as_deref()))?;
        remove_context(&settings, &contexts)?;
        purge(&settings.data, args.delete_snapshots)?;
    } else if settings.data.exists() {
        println!("the data stays there; this command with `--purge` deletes it");
    }

    // These files are removed last: a repeated call needs them to find the data directory.
    if other.is_none() {
        remove_file(&up::lost_data::marker(&path))?;
        if args.purge {
            remove_file(&systemd::environment_path())?;
            remove_file(&path)?;
            // The directory stays if it has other files.
            let _ = path.parent().filter(|dir| dir.ends_with("sampan")).map(fs::remove_dir);
        }
        if unit != Unit::Missing {
            remove_file(&systemd::unit_path())?;
            systemctl(&["daemon-reload"]).await?;
            println!("removed {}", systemd::unit_path().display());
        }
    }
    Ok(())
}

/// Deletes the data, and says what is left for a restore.
fn purge(data: &Path, deletes_snapshots: bool) -> Result<()> {
    // The saved flags say where the key is, and are deleted.
    let keys = up::snapshot_key_files(data);
    up::purge(data, deletes_snapshots)?;
    println!("deleted the data in {}", data.display());

    let snapshots = data.join(sampan_server::backup::schedule::DIRECTORY);
    if snapshots.exists() {
        println!(
            "the snapshots stay in {}; `--purge --delete-snapshots` deletes them",
            snapshots.display()
        );
    }
    for key in keys.iter().filter(|key| key.exists()) {
        println!("the key of the snapshots stays in {}", key.display());
    }
    Ok(())
}

/// Returns the unit's data directory if it exists and the file names another. The service may not have started since that edit, so
/// either can have its pods and its data.
///
/// # Errors
/// If `purges` is set, and it is thus unknown which to delete.
fn former_data_dir(unit: &Unit, of_file: &Path, purges: bool) -> Result<Option<PathBuf>> {
    match unit {
        Unit::Installed { data: Some(data), .. } if data != of_file && data.exists() => {
            if purges {
                bail!(
                    "the service was installed with the data directory {}, but the configuration file names {}: run `sampan \
                     uninstall` without --purge, and then with `--purge --data-dir DIR` for each one to delete",
                    data.display(),
                    of_file.display()
                );
            }
            Ok(Some(data.clone()))
        }
        _ => Ok(None),
    }
}

fn settings_of(file: ConfigFile) -> Result<(Global, Settings)> {
    let flags = file.flags()?;
    Ok((flags.global, flags.up.settings()?))
}

fn only_data_dir(path: &Path, data: &Path) -> Result<ConfigFile> {
    let keys = Map::from_iter([("data-dir".to_owned(), Value::from(data.to_string_lossy()))]);
    ConfigFile::parse(path, String::new())?.with(keys)
}

/// Returns the lines of an invalid configuration file that are valid together. `data` applies if none names a data directory.
fn valid_part(path: &Path, data: &Path) -> Result<ConfigFile> {
    let text = fs::File::open(path)
        .ok()
        .and_then(|file| manifest::read_text(file, "").ok());
    let text = text.unwrap_or_default();
    let unit = only_data_dir(path, data)?;
    let mut valid = String::new();
    // A second `data-dir` is invalid, so the unit's line counts only if the file has none.
    let lines = text.lines().chain(unit.text().lines());
    // An indented key or a document marker would make all later lines invalid.
    for line in lines.map(str::trim).filter(|line| line.contains(": ")) {
        let longer = format!("{valid}{line}\n");
        if ConfigFile::parse(path, longer.clone()).and_then(settings_of).is_ok() {
            valid = longer;
        }
    }
    ConfigFile::parse(path, valid)
}

async fn stop_service(unit: &Unit) -> Result<()> {
    match unit {
        Unit::Missing => Ok(()),
        Unit::Foreign => bail!(
            "`sampan install` has not written {}: stop that service and remove the file, then repeat this command",
            systemd::unit_path().display()
        ),
        Unit::Installed { .. } => {
            systemctl(&["disable", UNIT]).await?;
            systemctl(&["stop", UNIT]).await
        }
    }
}

/// Stops the pods and removes them. Returns a lock that keeps a server from starting.
async fn remove_pods(settings: &Settings) -> Result<Option<Lock>> {
    let server = Some(settings.data.join("server")).filter(|dir| dir.is_dir());
    let server = server.map(|dir| Lock::take(&dir)).transpose();
    let server = server.context("stop `sampan up` first")?;
    let mut config = AgentConfig::new(settings.data.join("node"), &settings.name, "");
    config.cgroup.clone_from(&settings.cgroup);
    config.rootless = settings.rootless;
    config.shutdown_grace = settings.shutdown_grace.clone();
    let spinner = progress::spinner("stopping the pods");
    let removed = sampan_agent::remove_node(config).await;
    spinner.finish_and_clear();
    removed?;
    // Without its directory the pods of a node cannot be found.
    if settings.data.exists() {
        println!("no pod of {} runs", settings.data.display());
    }
    Ok(server)
}

/// Removes the context that the server has written, unless it belongs to another cluster by now.
fn remove_context(settings: &Settings, path: &Path) -> Result<()> {
    let authority = fs::read_to_string(settings.data.join("server/ca.crt")).unwrap_or_default();
    if !authority.is_empty() {
        for name in Contexts::load(path)?.names_of(&settings.cluster_name, &authority) {
            Contexts::update(path, |contexts| Ok(contexts.remove(&name)))?;
        }
    }
    Ok(())
}

fn remove_file(path: &Path) -> Result<()> {
    let removed = ignoring(io::ErrorKind::NotFound, fs::remove_file(path));
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_data_dir_leaves_two_directories_to_stop_and_none_to_purge() {
        let dir = tempfile::tempdir().unwrap();
        let (installed, edited) = (dir.path(), Path::new("/edited"));
        let unit = |data: &Path| Unit::Installed {
            config_file: "config.yaml".into(),
            data: Some(data.to_owned()),
        };
        let former = former_data_dir(&unit(installed), edited, false).unwrap();
        assert_eq!(former.as_deref(), Some(installed));
        let error = former_data_dir(&unit(installed), edited, true).unwrap_err();
        assert!(error.to_string().contains("names /edited"), "{error}");
        assert_eq!(former_data_dir(&unit(installed), installed, true).unwrap(), None);
        let moved = unit(&installed.join("moved away"));
        assert_eq!(former_data_dir(&moved, edited, true).unwrap(), None);
    }

    #[test]
    fn an_invalid_file_still_says_where_the_pods_are() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.yaml");
        for (text, data) in [
            ("quota: [\nname: lab\ndata-dir: /new\n", "/new"),
            ("---\r\ndata-dirr: /new\r\n\tquota: 1Gi\r\nname: lab\r\n", "/installed"),
            ("name: lab\n---\nname: other\n", "/installed"),
        ] {
            fs::write(&path, text).unwrap();
            assert!(ConfigFile::read(&path).is_err(), "{text}");
            let (_, settings) = settings_of(valid_part(&path, Path::new("/installed")).unwrap()).unwrap();
            assert_eq!(
                (settings.data.as_path(), &*settings.name),
                (Path::new(data), "lab"),
                "{text}"
            );
        }
    }
}
