//! `undo`: takes back the last change or deletion of an object. The server does the work, and this prints its steps.
use super::{history, plan};
use crate::{
    object_names::{short, with_key},
    targets,
};
use anyhow::{Result, bail, ensure};
use clap::Args;
use sampan_api::{
    Key,
    rpc::{self, UndoResponse, UndoStep, history_record::Action, undo_step::Outcome},
    time::Timestamp,
};
use sampan_output::{formats::Format, terminal};
use sampan_session::Session;
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan undo namespace/shop            # with its objects, Secrets and the data of its volumes
  sampan undo deploy/web --plan
  sampan undo configmap/app --to 1742   # an earlier change, by its REVISION in `sampan history`

The servers keep what undo needs for a day. If it cannot restore everything, it writes nothing.
A second undo completes an interrupted one, and goes no further back.";

/// A server gives a call a minute, in which it also waits for a deletion to end.
const TIMEOUT: Duration = Duration::from_secs(70);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UndoArgs {
    /// The object, as TYPE/NAME or TYPE NAME
    #[arg(value_name = "TYPE/NAME", num_args = 1..=2, required = true)]
    args: Vec<String>,
    /// Take back the record with this REVISION in `sampan history`; later changes of other fields stay [default: the last deletion, or the last change by a user]
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[arg(long, help = plan::HELP)]
    plan: bool,
    /// Restore the other objects also if some cannot be restored; a StatefulSet replaces a lost claim by an empty one
    #[arg(long)]
    partial: bool,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: UndoArgs, session: &Session) -> Result<ExitCode> {
    let key = history::key(&args.args, &session.namespace)?;
    let output = args.output.filter(|format| !format.is_table());
    let is_supported = |format: &Format| matches!(format, Format::Json | Format::Yaml | Format::Template(_));
    ensure!(
        output.as_ref().is_none_or(is_supported),
        "undo has no such output format: use yaml, json or jsonpath=…"
    );
    ensure!(
        targets::parse(&args.args).is_ok(),
        "the cluster has no resource {0}: if its definition was deleted, run `sampan undo crd/{0}`",
        key.resource
    );

    let asked = rpc::UndoRequest {
        key: Some((&key).into()),
        revision: args.to.unwrap_or_default(),
        plan: args.plan,
        partial: args.partial,
    };
    let response = sampan_health::explain(std::slice::from_ref(&key), session, request(asked, session)).await?;
    match output {
        Some(format) => print!("{}", format.value(&value(&response))?),
        None => show(&response, &key, args.plan, &session.namespace),
    }

    if !is_complete(&response) && !args.partial {
        bail!(
            "nothing was changed, because not everything can be restored: remove the causes, or add --partial to restore the \
             rest. A StatefulSet then gets an empty claim in place of one that stays deleted"
        );
    }
    exit_code(&response)
}

fn exit_code(response: &UndoResponse) -> Result<ExitCode> {
    let next_step = "plan again when the server is less busy, or review the listed objects and undo without --plan";
    match &response.report {
        Some(report) => plan::exit_code(report, next_step),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Makes the call. A repetition is safe, since it completes the first attempt.
pub async fn request(request: rpc::UndoRequest, session: &Session) -> Result<UndoResponse> {
    let session = session.with_min_timeout(TIMEOUT);
    let run = || async { session.undo().run(request.clone()).await };
    session.retry(run).await
}

fn is_complete(response: &UndoResponse) -> bool {
    response.steps.iter().all(|step| step.outcome() != Outcome::Refused)
}

fn word(step: &UndoStep) -> &'static str {
    match step.outcome() {
        Outcome::Restored => "restored",
        Outcome::Reverted => "reverted",
        Outcome::Unchanged => "unchanged",
        Outcome::Skipped => "skipped",
        Outcome::Refused | Outcome::Unspecified => "refused",
    }
}

fn line(step: &UndoStep, is_plan: bool, namespace: &str) -> String {
    let Some(key) = &step.key else {
        return format!("not everything can be restored: {}", step.message);
    };
    let done = match step.outcome() {
        Outcome::Refused => "cannot be restored".to_owned(),
        _ if is_plan => format!("{} (plan)", word(step)),
        _ => word(step).to_owned(),
    };
    let colon = if step.message.is_empty() { "" } else { ": " };
    format!("{} {done}{colon}{}", short(key, namespace), step.message)
}

fn show(response: &UndoResponse, key: &Key, is_plan: bool, namespace: &str) {
    let record = response.record.clone().unwrap_or_default();
    let what = if record.action() == Action::Changed {
        "change"
    } else {
        "deletion"
    };
    let by = history::author(&record, namespace);
    let time = Timestamp::from_millis(record.time_ms);
    let name = short(&key.into(), namespace);
    terminal::note(&format!(
        "The {what} of {name} by {by} at {time} (revision {}):",
        record.revision
    ));

    // An undo that has written nothing shows only why.
    let is_shown = |step: &&UndoStep| response.written || is_plan || step.outcome() == Outcome::Refused;
    for step in response.steps.iter().filter(is_shown) {
        println!("{}", terminal::printable(&line(step, is_plan, namespace)));
    }
    if response.steps.iter().any(|step| step.outcome() == Outcome::Reverted) {
        for change in &record.changes {
            println!(
                "  {}",
                terminal::printable(&history::change(&change.path, &change.after, &change.before))
            );
        }
    }

    let does_something = |step: &UndoStep| matches!(step.outcome(), Outcome::Restored | Outcome::Reverted);
    if is_complete(response) && !response.steps.iter().any(does_something) {
        terminal::note("It is undone already. To take back another record of `sampan history`, name it with --to.");
    }
    if let Some(report) = &response.report {
        print!("{}", plan::report::text(report, namespace, !is_complete(response)));
    }
}

/// Returns what `-o json` prints. `docs/reference/history.md` describes the fields.
pub fn value(response: &UndoResponse) -> Value {
    let step = |step: &UndoStep| {
        let fields = json!({"result": word(step), "message": step.message});
        step.key.as_ref().map_or(fields.clone(), |key| with_key(key, fields))
    };
    json!({
        "record": response.record.as_ref().map(history::record_value),
        "written": response.written,
        "complete": is_complete(response),
        "steps": Value::from_iter(response.steps.iter().map(step)),
        "plan": response.report.as_ref().map(|report| plan::report::value(report, Vec::new())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_without_a_verdict_fails() {
        let code = |harmful, incomplete: &str| {
            let report = rpc::PlanReport {
                harmful,
                incomplete: incomplete.to_owned(),
                ..rpc::PlanReport::default()
            };
            exit_code(&UndoResponse {
                report: Some(report),
                ..UndoResponse::default()
            })
        };
        let error = code(false, "it has used its time").unwrap_err().to_string();
        assert!(error.contains("it has used its time: plan again"), "{error}");
        assert_eq!(code(true, "it has used its time").unwrap(), ExitCode::from(2));
        assert_eq!(code(false, "").unwrap(), ExitCode::SUCCESS);
    }
}
