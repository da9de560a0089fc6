//! `install`: runs this machine's server and node as a service of systemd. It writes the flags to a configuration file and a
//! unit that runs `up` with it, starts the service, and waits until the node is ready. `uninstall` reverses that.
mod environment;
mod readiness;
mod uninstall;

pub use uninstall::{UninstallArgs, uninstall};

use crate::systemd::{self, UNIT, Unit, systemctl};
use crate::up::{
    self, JoinFlags, Settings, StoredFlags, UpArgs,
    config_file::{self, ConfigFile},
    remembered,
};
use anyhow::{Context, Result, anyhow, bail};
use clap::{ArgMatches, Args};
use sampan_output::{progress, terminal};
use sampan_printers::age;
use sampan_session::{Global, contexts};
use serde_json::{Map, Value};
use std::{
    collections::BTreeSet,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

const EXAMPLES: &str = "Examples:
  sudo sampan install                         # a cluster that only this machine reaches
  sudo sampan install --listen 10.0.0.1:7443  # a cluster that other machines can join
  sudo sampan install --join 10.0.0.1:7443 --token T
  sudo sampan install --join 10.0.0.1:7443 --token T --role server --listen 10.0.0.2:7443
  sudo sampan install --server 10.0.0.9:7443  # later, on a node: its server has a new address
  sudo sampan install --snapshot-every 1h     # later: changes one setting, and keeps the others
  sudo sampan install --unset audit-log       # later: ends one setting";

/// The text of a new configuration file.
const NEW_FILE: &str = "\
# Settings of `sampan up`. Each flag of `sampan up --help` is a key.
# They take effect with `systemctl restart sampan`; pods keep running.
";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("config_file", |flag| flag.help("Configuration file to write [default: /etc/sampan/config.yaml]")))]
#[command(mut_arg("force_new_cluster", |flag| flag.hide(true)))]
#[command(mut_arg("repair", |flag| flag.hide(true)))]
pub struct InstallArgs {
    /// Join the cluster of the server at this address
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    #[command(flatten)]
    join_flags: JoinFlags,
    /// Replace a unit sampan.service that this command has not written
    #[arg(long)]
    replace_unit: bool,
    /// Time to wait until the node is ready
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    up: UpArgs,
    /// The command line as it was given, for the configuration file.
    #[arg(skip)]
    pub given: ArgMatches,
    /// The keys that it ends.
    #[arg(skip)]
    pub ended: BTreeSet<String>,
}

impl InstallArgs {
    fn check(&self, unit: &Unit, global: &Global) -> Result<()> {
        if self.up.server.force_new_cluster {
            bail!("--force-new-cluster cannot be used with `sampan install`: use it once with `sampan up`");
        }
        if self.up.server.repair {
            bail!("--repair cannot be used with `sampan install`: use it once with `sampan up`");
        }
        let of_join = ["token", "token_file", "role", "learner", "rejoin"];
        let given = of_join.into_iter().find(|id| config_file::is_given(&self.given, id));
        if let (Some(id), None) = (given, &self.join) {
            bail!("--{} requires --join HOST:PORT", id.replace('_', "-"));
        }
        if self.join.is_some() && global.server.is_some() {
            bail!("--server cannot be used with --join, which has the server's address");
        }
        if *unit == Unit::Foreign && !self.replace_unit {
            bail!(
                "`sampan install` has not written {}: to replace it, repeat the flags of its `sampan up` and add \
                 --replace-unit",
                systemd::unit_path().display()
            );
        }
        Ok(())
    }
}

/// Installs the service, or changes the settings of the installed one.
///
/// # Errors
/// If the flags are invalid or the join is refused, which changes nothing; if the service does not become ready.
pub async fn install(args: InstallArgs, global: &Global) -> Result<()> {
    require_root("install")?;
    let unit = Unit::read()?;
    args.check(&unit, global)?;

    let path = std::path::absolute(unit.config_file(args.up.machine.config_file.as_deref()))?;
    let file = configuration(&path, &args.given, &args.ended, global)?;
    let flags = file.flags()?;
    let settings = flags.up.settings()?;
    if args.join.is_none() {
        up::check_max_pods(&settings)?;
    }

    let unit_text = systemd::unit_text(&program()?, &path, &settings.data)?;
    let is_running = systemd::is_running()
        .await
        .context("`sampan install` needs systemd; with another init system, let it run `sampan up`")?;
    if !sampan_api::version::IS_OPTIMISED {
        terminal::warn("this build is unoptimised and slow; for a real cluster, use that of `cargo build --release`");
    }

    let joins = args.join.is_some();
    if let Some(address) = args.join {
        join(address, &args.join_flags, &file, is_running).await?;
    }
    if let Some(servers) = &global.server {
        up::replace_servers(&settings.data, servers).await?;
    }

    systemd::write(&path, file.text(), 0o600)?;
    remembered::leave_to_file(&settings.data)?;
    if unit == Unit::Foreign {
        let copy = systemd::set_aside(&systemd::unit_path())?;
        println!("the earlier unit is in {}", copy.display());
    }
    if joins {
        up::lost_data::mark(&path, &settings.data);
    }
    systemd::write(&systemd::unit_path(), &unit_text, 0o644)?;
    println!("wrote {} and {}", path.display(), systemd::unit_path().display());
    environment::store_proxies()?;

    systemctl(&["daemon-reload"]).await?;
    systemctl(&["enable", UNIT]).await?;
    let spinner = progress::spinner("starting the service");
    let started = tokio::time::timeout(args.timeout, start(&settings, &flags.global)).await;
    spinner.finish_and_clear();

    let cause = match started {
        Ok(Ok(ready)) => {
            up::lost_data::mark(&path, &settings.data);
            println!("{ready}");
            return Ok(());
        }
        Ok(Err(error)) => error,
        Err(_) => anyhow!("it is not ready after {:?}", args.timeout),
    };
    terminal::note(systemd::journal().await.trim_end());
    Err(cause.context(format!(
        "the service is installed and keeps trying to start (see `journalctl -u sampan`; its settings are in {})",
        path.display()
    )))
}

/// Returns the configuration file with the flags of the command line, and with those that earlier starts have left.
fn configuration(path: &Path, given: &ArgMatches, ended: &BTreeSet<String>, global: &Global) -> Result<ConfigFile> {
    let file = ConfigFile::read_or(path, NEW_FILE)?;
    let mut keys = config_file::keys_of(given)?;
    keys.extend(StoredFlags::of(given, ended, Some(&file))?.kept);
    if !file.has("config") {
        // The service has another environment, and must write the context where this user's commands look for it.
        let contexts = std::path::absolute(contexts::path(global.config.as_deref())?)?;
        keys.insert("config".to_owned(), Value::from(contexts.to_string_lossy()));
    }
    let file = file.edited(keys, ended)?;
    let settings = file.flags()?.up.settings()?;
    if settings.rootless || !settings.agent {
        return Ok(file);
    }
    // A machine has one service, so its logs and sockets belong where shippers and drivers look, wherever its data is.
    let mut defaults = Map::new();
    if settings.log_dir.is_none() {
        defaults.insert("log-dir".to_owned(), Value::from(up::SYSTEM_LOG_DIR));
    }
    if settings.kubelet_dir.is_none() {
        defaults.insert("kubelet-dir".to_owned(), Value::from(up::SYSTEM_KUBELET_DIR));
    }
    file.with(defaults)
}

/// Joins a cluster in this process, so that the token is stored nowhere. A running service is stopped meanwhile.
async fn join(address: String, flags: &JoinFlags, file: &ConfigFile, is_running: bool) -> Result<()> {
    if is_running {
        systemctl(&["stop", UNIT]).await?;
    }
    let joined = up::enroll_machine(address, flags, file.flags()?.up).await;
    if is_running && joined.is_err() {
        systemctl(&["start", "--no-block", UNIT]).await?;
    }
    joined.map(drop)
}

/// Starts the service anew, waits until it is ready, and returns the message about that.
async fn start(settings: &Settings, global: &Global) -> Result<String> {
    systemctl(&["restart", UNIT]).await?;
    readiness::wait(settings, global).await
}

/// Returns the path of this binary. Warns if a user other than root can change it.
fn program() -> Result<PathBuf> {
    let program = std::env::current_exe().context("the path of this binary is not known")?;
    let is_of_others = |path: &&Path| path.metadata().is_ok_and(|file| file.uid() != 0);
    if let Some(path) = program.ancestors().find(is_of_others) {
        terminal::warn(&format!(
            "the service runs {} as root, but {} belongs to another user: copy the binary to /usr/local/bin, and \
             install from there",
            program.display(),
            path.display()
        ));
    }
    Ok(program)
}

fn require_root(command: &str) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!("`sampan {command}` needs root: run it with sudo");
    }
    Ok(())
}
