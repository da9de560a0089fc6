//! `__maintain`: runs one step, outside of the service. Its unit starts it again until the step has an outcome.
use super::{
    output,
    record::{Outcome, Record, Stage},
    upgrade::Upgrade,
};
use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, process::Command};

#[derive(Deserialize, Serialize)]
pub enum Task {
    Run { command: Vec<String> },
    Reboot { boot_id: String },
    Install(Upgrade),
}

#[derive(Debug, Args)]
pub struct MaintainArgs {
    /// Directory with the record of the step
    record: PathBuf,
}

/// # Errors
/// If the record cannot be read or written.
pub fn run(args: MaintainArgs) -> Result<()> {
    let record = Record(args.record);
    if record.outcome().is_some() {
        return Ok(());
    }

    let outcome = match record.task::<Task>()? {
        Task::Run { command } => outcome_of(run_once(&command, &record)),
        Task::Reboot { boot_id } => outcome_of(reboot(&boot_id, &record)),
        Task::Install(upgrade) => upgrade.install(&record)?,
    };
    record.finish(&outcome)
}

fn outcome_of(result: Result<()>) -> Outcome {
    result.map_or_else(|error| Outcome::Failed(format!("{error:#}")), |()| Outcome::Succeeded)
}

fn run_once(words: &[String], record: &Record) -> Result<()> {
    ensure!(
        record.stage()? == Stage::New,
        "the command was interrupted, as by a reboot, and its result is unknown"
    );
    record.enter(&Stage::Begun)?;

    let (program, args) = words.split_first().context("the command is empty")?;
    let mut command = Command::new(program);
    command.args(args);
    output::run(command, None, record)
}

/// Returns only in a later boot, or with an error.
fn reboot(boot_id: &str, record: &Record) -> Result<()> {
    if sampan_agent::boot_id() != boot_id {
        return Ok(());
    }
    record.enter(&Stage::Begun)?;

    let mut command = Command::new("systemctl");
    command.arg("reboot");
    output::run(command, None, record)?;
    loop {
        std::thread::park();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the record of a step that has run `runs` times, each time with a kill before its outcome.
    fn step(script: &str, runs: usize) -> (tempfile::TempDir, Record) {
        let dir = tempfile::tempdir().unwrap();
        let record = Record(dir.path().to_owned());
        let command = ["sh", "-c", script].map(str::to_owned).to_vec();
        record.commit(&Task::Run { command }).unwrap();
        for _ in 0..runs {
            let _ = std::fs::remove_file(record.file("outcome.json"));
            let record = record.0.clone();
            run(MaintainArgs { record }).unwrap();
        }
        (dir, record)
    }

    #[test]
    fn an_interrupted_command_does_not_run_again() {
        let (_dir, record) = step("echo once", 2);
        assert_eq!(record.output(), "once\n");
        assert!(matches!(record.outcome(), Some(Outcome::Failed(why)) if why.contains("interrupted")));
    }

    #[test]
    fn a_failure_keeps_the_end_of_the_output() {
        let (_dir, record) = step("cat; printf %5000s; echo last >&2; exit 3", 1);
        assert!(record.output().ends_with(" last\n") && record.output().len() == 4096);
        let failure = Outcome::Failed("sh has ended with exit status: 3".to_owned());
        assert_eq!(record.outcome(), Some(failure));
    }
}
