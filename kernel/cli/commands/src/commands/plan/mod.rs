//! `plan`, and the flag `--plan` of other commands: a server makes their writes in a fork of the cluster, and reports the effects.
pub(super) mod report;

use crate::object_names;
use anyhow::{Result, ensure};
use clap::Args;
use sampan_api::{
    ApiError, Key,
    rpc::{self, plan_step::Action, write_request::Call, write_response::Outcome},
};
use sampan_manifests::manifest::Manifest;
use sampan_output::{formats::Format, progress, terminal};
use sampan_session::{
    Session,
    failure::{self, ErrorTracker},
};
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan plan --lose-node n2
  sampan plan --lose-node n2,n3 -o json

To plan a change, add --plan to apply, delete, scale, drain, cordon, uncordon, undo
or plugin activate.
The exit code is 0 without harm, 2 with harm, and 1 after an error.";

/// The help of `--plan`.
pub const HELP: &str = "Change nothing, and show what the cluster would do; the exit code is 2 if that is harmful";

/// The exit code of a plan with a harmful effect.
pub const HARMFUL: u8 = 2;

/// A server lets a plan wait 25 s for its turn, and then gives it 30 s.
const TIMEOUT: Duration = Duration::from_secs(70);

/// The flags of a command that has output formats only for its plan.
#[derive(Debug, Default, Args)]
pub struct PlanFlags {
    #[arg(long, help = HELP, conflicts_with = "dry_run")]
    pub plan: bool,
    /// With --plan, the output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse, requires = "plan")]
    pub output: Option<Format>,
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PlanArgs {
    /// Name of a node that stops answering; can be repeated
    #[arg(long, value_name = "NODE", value_delimiter = ',', required = true)]
    lose_node: Vec<String>,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: PlanArgs, session: &Session) -> Result<ExitCode> {
    let mut change = Change::default();
    for name in &args.lose_node {
        let name = name.strip_prefix("node/").unwrap_or(name);
        change
            .add(&Key::new("nodes", "", name), Action::LoseNode(name.to_owned()))
            .done = Some("lost");
    }
    change
        .show(args.output.as_ref(), session, ErrorTracker::default())
        .await
}

/// The steps that a command would make.
#[derive(Default)]
pub struct Change<'a> {
    steps: Vec<Step<'a>>,
}

pub struct Step<'a> {
    key: rpc::Key,
    action: Action,
    /// The word for its result, in place of that for the outcome of its write.
    pub done: Option<&'static str>,
    /// The place for its errors and warnings.
    pub manifest: Option<&'a Manifest>,
    /// For a deletion: the later steps wait until the object is gone.
    pub waits: bool,
}

impl<'a> Change<'a> {
    pub fn add(&mut self, key: &Key, action: Action) -> &mut Step<'a> {
        self.steps.push_mut(Step {
            key: key.into(),
            action,
            done: None,
            manifest: None,
            waits: false,
        })
    }

    pub fn write(&mut self, key: &Key, call: Call) -> &mut Step<'a> {
        self.add(key, Action::Write(rpc::WriteRequest { call: Some(call) }))
    }

    pub async fn simulate(&self, session: &Session) -> Result<rpc::PlanReport> {
        if self.steps.is_empty() {
            return Ok(rpc::PlanReport::default());
        }
        let step = |step: &Step<'_>| rpc::PlanStep {
            action: Some(step.action.clone()),
            waits: step.waits,
        };
        let request = rpc::PlanRequest {
            steps: self.steps.iter().map(step).collect(),
        };
        let session = session.with_min_timeout(TIMEOUT);
        let run = || async { session.planning().run(request.clone()).await };
        session.retry(run).await
    }

    /// Plans the change, and returns what `-o json` prints.
    pub async fn value(&self, session: &Session) -> Result<Value> {
        Ok(self.to_value(&self.simulate(session).await?))
    }

    pub fn to_value(&self, report: &rpc::PlanReport) -> Value {
        let step = |(step, result): (&Step<'_>, &rpc::StepResult)| {
            let error = result.failure.as_ref().map(|failure| ApiError::from(failure).message);
            let done = if error.is_some() { "refused" } else { step.word(result) };
            let fields = json!({"result": done, "warnings": result.warnings, "error": error});
            object_names::with_key(&step.key, fields)
        };
        report::value(report, self.steps.iter().zip(&report.results).map(step).collect())
    }

    /// Plans the change, prints the report, and returns the exit code. `errors` has those that have kept steps out of it.
    pub async fn show(&self, output: Option<&Format>, session: &Session, mut errors: ErrorTracker) -> Result<ExitCode> {
        let output = output.filter(|format| !format.is_table());
        let is_supported = |format: &Format| matches!(format, Format::Json | Format::Yaml | Format::Template(_));
        ensure!(
            output.is_none_or(is_supported),
            "a plan has no such output format: use yaml, json or jsonpath=…"
        );

        if errors.failed() && self.steps.is_empty() {
            return errors.finish().map(|()| ExitCode::FAILURE);
        }
        if self.steps.is_empty() {
            terminal::note("No object is selected.");
        }

        let spinner = progress::spinner("running the cluster's plugins on a fork of its state");
        let report = self.simulate(session).await;
        spinner.finish_and_clear();
        let report = report?;

        for (step, result) in self.steps.iter().zip(&report.results) {
            if errors.note(step.check(result)).is_some() && output.is_none() {
                let name = object_names::short(&step.key, &session.namespace);
                println!("{} {} (plan)", terminal::printable(&name), step.word(result));
            }
        }
        match output {
            Some(format) => print!("{}", format.value(&self.to_value(&report))?),
            None => print!("{}", report::text(&report, &session.namespace, errors.failed())),
        }

        errors.finish()?;
        exit_code(&report, "plan a smaller change")
    }
}

/// Returns the exit code for the verdict of a plan.
///
/// # Errors
/// With `next_step`, if the plan has stopped before it found harm: a script must not take that for a harmless change.
pub fn exit_code(report: &rpc::PlanReport, next_step: &str) -> Result<ExitCode> {
    ensure!(
        report.harmful || report.incomplete.is_empty(),
        "the plan is incomplete, because {}: {next_step}",
        report.incomplete
    );
    Ok(ExitCode::from(if report.harmful { HARMFUL } else { 0 }))
}

impl Step<'_> {
    fn word(&self, result: &rpc::StepResult) -> &'static str {
        match (result.outcome(), &self.action) {
            (Outcome::Unspecified, Action::Write(_)) => "blocked",
            (Outcome::Unchanged, Action::Write(_) | Action::Activate(_)) => "unchanged",
            (outcome, _) => self.done.unwrap_or(super::write_args::word(outcome)),
        }
    }

    /// Prints the warnings of the step, and returns its error.
    fn check(&self, result: &rpc::StepResult) -> Result<()> {
        for warning in &result.warnings {
            match self.manifest {
                Some(manifest) => manifest.warn(warning),
                None => terminal::warn(warning),
            }
        }
        let Some(failure) = &result.failure else {
            return Ok(());
        };
        let error = ApiError::from(failure).into();
        Err(match self.manifest {
            Some(manifest) => failure::locate(manifest, error),
            None => error,
        })
    }
}
