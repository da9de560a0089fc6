//! The flags that `maintain` and `upgrade` share: they start the Maintenance after its plan, or steer the existing one.
use super::progress;
use crate::commands::{
    plan,
    question::{confirms, has_terminal},
};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use sampan_api::{
    rpc,
    views::{Maintenance, MaintenanceStatus},
};
use sampan_manifests::doc::Doc;
use sampan_output::{formats::Format, terminal};
use sampan_printers::age;
use sampan_session::{Global, Session, WriteOptions};
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

pub use progress::Verb;

#[derive(Debug, Args)]
pub struct Steering {
    /// Selector (label query) of the nodes [default: all]
    #[arg(short = 'l', long, conflicts_with = "steer")]
    pub selector: Option<String>,
    #[arg(long, help = plan::HELP, conflicts_with = "steer")]
    pub plan: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// Time that each phase of a machine may take [default: 30m]
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration)]
    timeout: Option<Duration>,
    /// Show the progress of the work that was started last
    #[arg(short = 'w', long, group = "steer")]
    watch: bool,
    /// Stop before the next machine
    #[arg(long, group = "steer")]
    pause: bool,
    /// Go on after a pause or a failure; a step that has failed runs again
    #[arg(long, group = "steer")]
    resume: bool,
    /// End the work after the step that runs now, and uncordon its node
    #[arg(long, group = "steer")]
    cancel: bool,
    /// Output format of the plan or the result: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    pub output: Option<Format>,
}

/// What a Maintenance would do.
pub struct Preview {
    pub value: Value,
    pub lines: Vec<String>,
    pub is_harmful: bool,
}

impl Steering {
    pub fn is_about_existing(&self) -> bool {
        self.watch || self.pause || self.resume || self.cancel
    }

    /// Opens a session for a new Maintenance, unless another one is unfinished.
    pub async fn session_for_new(&self, global: &Global) -> Result<Session> {
        let session = self.session(global).await?;
        if !self.plan {
            finished(&session).await?;
        }
        Ok(session)
    }

    /// Opens a session that knows all servers, since each will restart.
    async fn session(&self, global: &Global) -> Result<Session> {
        ensure!(
            self.timeout.is_none_or(|timeout| timeout.as_secs() > 0),
            "--timeout must be at least 1s"
        );
        if let Some(format) = &self.output {
            ensure!(
                matches!(format, Format::Json | Format::Yaml | Format::Template(_)),
                "there is no such output format: use yaml, json or jsonpath=…"
            );
        }
        global.update_servers(&global.session()?).await;
        global.session()
    }

    /// Prints the plan. Returns the exit code if that is all, and `None` once the user has agreed.
    pub fn show(&self, preview: &Preview) -> Result<Option<ExitCode>> {
        match &self.output {
            Some(format) if self.plan => print!("{}", format.value(&preview.value)?),
            _ => preview.lines.iter().for_each(|line| self.say(line)),
        }
        if self.plan {
            return Ok(Some(ExitCode::from(if preview.is_harmful { plan::HARMFUL } else { 0 })));
        }

        match (self.yes, has_terminal()) {
            (true, _) => Ok(None),
            (false, true) if confirms("Begin?")? => Ok(None),
            (false, true) => bail!("nothing was changed"),
            (false, false) => bail!("nothing was changed: repeat the command with --yes to begin"),
        }
    }

    /// Prints a line for people. With `-o`, stdout has only the result.
    pub fn say(&self, line: &str) {
        let line = line.replace(char::is_control, " ");
        match self.output {
            Some(_) => terminal::note(&line),
            None => println!("{line}"),
        }
    }

    /// Creates the Maintenance in place of the finished one, and follows it.
    pub async fn start(&self, task: Value, session: &Session) -> Result<ExitCode> {
        if let Some(earlier) = finished(session).await? {
            let request = rpc::DeleteRequest::of(&earlier.key(), earlier.uid());
            session.delete(request).await?;
        }
        let mut object = json!({"apiVersion": "sampan.dev/v1", "kind": "Maintenance",
            "metadata": {"name": &*progress::key().name}, "spec": {"task": task}});
        if let Some(timeout) = self.timeout {
            object["spec"]["timeoutSeconds"] = timeout.as_secs().into();
        }

        let created = session.create(&object, WriteOptions::default()).await?.object;
        let created = created.context("the server has returned no object")?;
        let verb = Verb::of(&created);
        terminal::note(&format!(
            "The cluster goes on without this command: `sampan {verb} --watch` shows the progress again."
        ));
        self.follow(&created, session).await
    }

    /// Pauses, resumes or cancels the existing Maintenance as the flags say, and follows it.
    pub async fn steer(&self, verb: Verb, global: &Global) -> Result<ExitCode> {
        let session = self.session(global).await?;
        let found = session.find(&progress::key()).await?;
        let found = found.context("the cluster has no maintenance and no upgrade")?;
        let other = Verb::of(&found);
        ensure!(
            other == verb,
            "the last work is that of `sampan {other}`: use that command"
        );
        if self.watch {
            return self.follow(&found, &session).await;
        }

        let maintenance = Maintenance::new(&found.value);
        ensure!(
            !is_finished(&found) || self.cancel,
            "the work has ended already, as {}",
            maintenance.status().phase()
        );
        let mut spec = if self.resume {
            json!({"paused": null, "attempt": maintenance.spec().attempt().unwrap_or_default() + 1})
        } else if self.pause {
            json!({"paused": true})
        } else {
            json!({"cancelled": true})
        };
        if let Some(timeout) = self.timeout {
            spec["timeoutSeconds"] = timeout.as_secs().into();
        }

        let patch = json!({"metadata": {"uid": found.uid()}, "spec": spec});
        session.merge(&found.key(), &patch, 0).await?;
        self.follow(&found, &session).await
    }

    /// Returns whether the Maintenance is known to have ended for good.
    pub async fn has_finished(&self, session: &Session) -> bool {
        finished(session).await.is_ok()
    }

    async fn follow(&self, maintenance: &Doc, session: &Session) -> Result<ExitCode> {
        let last = progress::follow(maintenance.uid(), &|line| self.say(line), session).await?;
        if let Some(format) = &self.output {
            print!("{}", format.value(&last.clone().without_managed_fields().value)?);
        }

        let verb = Verb::of(&last);
        let status = Maintenance::new(&last.value).status();
        let message = status.message();
        match status.phase() {
            MaintenanceStatus::PHASE_SUCCEEDED => self.say(&format!("Finished: {message}.")),
            MaintenanceStatus::PHASE_PAUSED => {
                self.say(&format!("Paused: {message}. `sampan {verb} --resume` goes on."))
            }
            MaintenanceStatus::PHASE_CANCELLED if self.cancel => self.say(&format!("Cancelled: {message}.")),
            MaintenanceStatus::PHASE_CANCELLED => bail!("the work was cancelled: {message}"),
            _ => {
                progress::print_output(status);
                bail!(
                    "{}. Mend the cause and run `sampan {verb} --resume`. To give up or to start anew, run `sampan {verb} --cancel`",
                    terminal::printable(message)
                );
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn is_finished(maintenance: &Doc) -> bool {
    let phase = Maintenance::new(&maintenance.value).status().phase();
    [MaintenanceStatus::PHASE_SUCCEEDED, MaintenanceStatus::PHASE_CANCELLED].contains(&phase)
}

/// Returns the last Maintenance, if there is one.
///
/// # Errors
/// If it is not finished.
async fn finished(session: &Session) -> Result<Option<Doc>> {
    let found = session.find(&progress::key()).await?;
    if let Some(verb) = found.as_ref().filter(|one| !is_finished(one)).map(Verb::of) {
        bail!("an earlier `sampan {verb}` is not finished: run it with --watch, --resume or --cancel");
    }
    Ok(found)
}
