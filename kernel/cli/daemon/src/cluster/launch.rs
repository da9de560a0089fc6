//! `cluster create` and `cluster run`: start a supervisor, and wait until its cluster is ready.
use crate::cluster::{
    args::{SUPERVISE, Spec},
    contexts, process,
    record::{self, Record},
    removal,
};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use sampan_hosts::init::{Signals, exit_code_of};
use sampan_output::{progress, terminal};
use sampan_session::{Global, failure::AlreadyReported};
use std::{
    ffi::OsString,
    fs::{DirBuilder, File},
    io::{self, ErrorKind, Write},
    os::unix::fs::DirBuilderExt,
    path::PathBuf,
    process::{Child, Command, ExitCode, Stdio},
    time::{Duration, Instant},
};

pub const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub fn create(name: String, spec: Spec, kubeconfig: Option<PathBuf>, global: &Global) -> Result<ExitCode> {
    let begun = Instant::now();
    let signals = Signals::block();

    let mut record = new_record(Some(name), spec)?;
    // A cluster of this name explains a context of this name, so it is reported first.
    check_is_new(&record)?;
    let files = contexts::files(&record.name, kubeconfig, global)?;
    let [config, kubeconfig] = files.each_ref().map(|file| file.path.display().to_string());
    record.context_files = Some(files);

    let mut launched = Launched::start(record, &signals)?;
    if let Some(interrupted) = launched.wait_until_ready(&signals)? {
        return Ok(interrupted);
    }
    launched.is_kept = true;

    let record = &launched.record;
    let name = &record.name;
    let urls = record.urls.clone().unwrap_or_default();
    let node_ports = if record.spec.rootless {
        ""
    } else {
        ", and node ports at that address"
    };
    let mut lines = vec![
        describe(record, begun),
        format!("context \"{name}\" is the current one in {config} and {kubeconfig}"),
        format!("Ingresses answer at {}{node_ports}", urls.ingress),
    ];
    let published = record.spec.publish.iter();
    lines.extend(published.map(|(from, to)| format!("{from} leads to port {to} of the nodes")));
    if std::env::var_os("SUDO_USER").is_some() {
        let [_, own] = record.configs();
        lines.push(format!(
            "for kubectl without sudo: export KUBECONFIG=$(mktemp); sudo cat {} >$KUBECONFIG",
            own.display()
        ));
    }

    // The cluster is ready even if nobody reads this.
    let _ = writeln!(io::stdout(), "{}", lines.join("\n"));
    Ok(ExitCode::SUCCESS)
}

pub fn run(spec: Spec, words: &[OsString]) -> Result<ExitCode> {
    let (program, arguments) = words.split_first().context("must specify a command")?;
    let begun = Instant::now();
    let signals = Signals::block();
    let mut launched = Launched::start(new_record(None, spec)?, &signals)?;
    if let Some(interrupted) = launched.wait_until_ready(&signals)? {
        return Ok(interrupted);
    }
    let record = &launched.record;
    terminal::note(&describe(record, begun));
    let [config, kubeconfig] = record.configs();
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("SAMPAN_CONFIG", config)
        .env("KUBECONFIG", kubeconfig);
    command.env("SAMPAN_INGRESS", record.urls.clone().unwrap_or_default().ingress);
    // kubectl would leave a cache for each port in the home directory.
    command.env("KUBECACHEDIR", record.dir.join("kubectl"));
    Ok(ExitCode::from(signals.run(command).unwrap_or_else(|error| {
        terminal::error_line(&format!("error: cannot run {}: {error}", program.display()));
        // The codes of a shell.
        if error.kind() == ErrorKind::NotFound { 127 } else { 126 }
    })))
}

fn new_record(name: Option<String>, mut spec: Spec) -> Result<Record> {
    spec.rootless |= !rustix::process::geteuid().is_root();
    ensure!(
        !spec.rootless || spec.publish.iter().all(|(_, to)| matches!(to, 80 | 443)),
        "node ports need root: without it, --publish leads only to the ports 80 and 443 of Ingresses"
    );
    let id: u32 = rand::random();
    let name = name.unwrap_or_else(|| format!("run-{id:08x}"));
    Ok(Record {
        dir: record::root()?.join(&name),
        name,
        id,
        created: format!("{:.0}", jiff::Timestamp::now()),
        spec,
        ..Record::default()
    })
}

fn check_is_new(Record { dir, name, .. }: &Record) -> Result<()> {
    ensure!(
        Record::load(dir)?.is_none(),
        "cluster \"{name}\" already exists: choose another name, or run `sampan cluster delete {name}`"
    );
    ensure!(
        !dir.exists(),
        "{} exists, and is no cluster: choose another name",
        dir.display()
    );
    Ok(())
}

fn describe(record: &Record, begun: Instant) -> String {
    format!(
        "cluster \"{}\" is ready after {} ms, with {}{}",
        record.name,
        begun.elapsed().as_millis(),
        record.machines().join(", "),
        if record.spec.rootless {
            " (no root: Wasm workloads only)"
        } else {
            ""
        }
    )
}

/// A cluster that is deleted with this value, unless it is kept.
struct Launched {
    record: Record,
    /// The end of its stdin tells the supervisor that this process was killed.
    supervisor: Child,
    /// The supervisor's output. It is open from the start, since a supervisor that fails removes the file.
    log: File,
    is_kept: bool,
}

impl Launched {
    fn start(record: Record, signals: &Signals) -> Result<Self> {
        let lock = record.lock()?;
        check_is_new(&record)?;
        record.save()?;
        let spawn = || -> io::Result<(File, Child)> {
            DirBuilder::new().mode(0o700).create(&record.dir)?;
            let log = record.log("supervisor");
            let mut command = process::sampan(&log)?;
            command
                .args(["cluster", SUPERVISE])
                .arg(&record.dir)
                .stdin(Stdio::piped());
            process::detach(&mut command);
            signals.unblock_for(&mut command);
            Ok((File::open(log)?, command.spawn()?))
        };
        let spawned = spawn().inspect_err(|_| {
            drop(lock);
            removal::remove_or_warn(&record);
        });
        let (log, supervisor) =
            spawned.with_context(|| format!("cannot start a cluster in {}", record.dir.display()))?;
        Ok(Launched {
            record,
            supervisor,
            log,
            is_kept: false,
        })
    }

    /// Returns an exit code if a signal comes first.
    fn wait_until_ready(&mut self, signals: &Signals) -> Result<Option<ExitCode>> {
        let spinner = progress::spinner(&format!("starting cluster \"{}\"", self.record.name));
        while self.record.urls.is_none() && self.supervisor.try_wait()?.is_none() {
            if let Some((signal, _)) = signals.next(POLL_INTERVAL)
                && !(signal == Signal::HUP && sampan_system::process::is_sighup_ignored())
            {
                return Ok(Some(exit_code_of(signal.as_raw()).into()));
            }
            self.record.urls = self.record.reload()?.and_then(|stored| stored.urls);
        }
        spinner.finish_and_clear();
        let printed = io::read_to_string(&self.log).unwrap_or_default();
        printed.lines().for_each(terminal::note);
        match self.supervisor.try_wait()? {
            None => Ok(None),
            Some(status) if status.code().is_some() && !printed.is_empty() => Err(AlreadyReported.into()),
            Some(status) => bail!("the cluster was deleted during its start, or its supervisor has failed ({status})"),
        }
    }
}

impl Drop for Launched {
    fn drop(&mut self) {
        if !self.is_kept {
            removal::remove_or_warn(&self.record);
        }
    }
}
