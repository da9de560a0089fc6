//! `cluster delete`: removes everything of a cluster, in whichever state it is. Each step can be repeated.
use crate::cluster::{
    contexts, network,
    record::{self, Record},
};
use anyhow::{Context, Result, ensure};
use sampan_atomic_file::ignoring;
use sampan_hosts::leftovers;
use sampan_output::{progress, terminal};
use sampan_session::failure::ErrorTracker;
use std::{
    fs,
    io::{self, ErrorKind, Write},
    time::{Duration, Instant},
};

/// Time in which killed processes release their cgroups and files.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub fn delete(names: Vec<String>, all: bool) -> Result<()> {
    let root = record::root()?;
    let mut errors = ErrorTracker::default();
    let delete_one = |name: &str| -> Result<()> {
        let Some(record) = Record::load(&root.join(name))? else {
            // No error, so that a script can clean up without asking first.
            terminal::warn(&format!("there is no cluster \"{name}\" in {}", root.display()));
            return Ok(());
        };
        remove(&record)?;
        let _ = writeln!(io::stdout(), "cluster \"{name}\" deleted");
        Ok(())
    };
    let names = if all { record::names(&root)? } else { names };
    if names.is_empty() {
        terminal::note(&format!("No clusters found in {}", root.display()));
    }
    for name in names {
        errors.note(delete_one(&name));
    }
    errors.finish()
}

pub fn remove_or_warn(record: &Record) {
    if let Err(error) = remove(record) {
        terminal::warn(&format!("{error:#}; run `sampan cluster delete {}`", record.name));
    }
}

fn remove(record: &Record) -> Result<()> {
    let _spinner = progress::spinner(&format!("deleting cluster \"{}\"", record.name));
    let _lock = record.lock()?;
    let Some(record) = record.reload()? else { return Ok(()) };
    let begun = Instant::now();
    while let Err(error) = remove_machines(&record) {
        if begun.elapsed() > RELEASE_TIMEOUT {
            return Err(error);
        }
        std::thread::sleep(RETRY_DELAY);
    }
    if !record.spec.rootless {
        network::remove(&record.unique_name());
    }
    // On a full disk, only now is there room to write these files.
    contexts::remove(&record)?;
    let path = record.dir.with_extension("json");
    fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
}

fn remove_machines(record: &Record) -> Result<()> {
    let data = format!("\0{}", record.data_dir("").display());
    let is_own = |line: &str| record.is_supervisor(line) || is_sampan(line) && line.contains(&data);
    // A process may have started another before its end, so only a search without a result is final.
    ensure!(
        leftovers::kill(is_own) == 0,
        "processes of cluster \"{}\" do not end",
        record.name
    );
    let cgroup = record.unique_name();
    leftovers::remove_cgroup(&cgroup).with_context(|| format!("cannot remove the cgroup {cgroup}"))?;
    // The mounts of volumes were only in the namespaces of the machines, so this does not reach their data.
    ignoring(ErrorKind::NotFound, fs::remove_dir_all(&record.dir))
        .with_context(|| format!("cannot remove {}", record.dir.display()))
}

/// Tells a node's processes from a user's editor that has one of its files open.
fn is_sampan(line: &str) -> bool {
    let (program, arguments) = line.split_once('\0').unwrap_or_default();
    arguments.starts_with("__")
        || program
            .rsplit('/')
            .next()
            .is_some_and(|name| name.starts_with("sampan"))
}
