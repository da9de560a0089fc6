//! `exec`: runs a command in a container.
use super::attach::SessionArgs;
use crate::remote::{self, End, Streams, pods};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::Container;
use sampan_manifests::manifest::Files;
use sampan_output::terminal;
use sampan_session::Session;
use std::process::ExitCode;

const EXAMPLES: &str = "Examples:
  sampan exec web-0 -- date
  sampan exec -it deploy/web -c nginx -- sh
  sampan exec -i db-0 -- psql < dump.sql";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ExecArgs {
    /// A pod, or a resource with pods as TYPE/NAME
    #[arg(value_name = "POD | TYPE/NAME")]
    target: Option<String>,
    /// A command without `--` before it
    #[arg(hide = true)]
    misplaced: Vec<String>,
    /// The program and its arguments
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    session: SessionArgs,
}

pub async fn run(args: ExecArgs, session: &Session) -> Result<ExitCode> {
    if !args.misplaced.is_empty() {
        bail!("exec [POD] [COMMAND] is not supported: use exec [POD] -- [COMMAND] instead");
    }
    if args.command.is_empty() {
        bail!("you must specify at least one command for the container");
    }
    let flags = &args.session;
    let named = pods::named(args.target.as_deref(), &args.files, session).await?;
    let pod = flags.pod_of(named, session).await?;
    pods::check_active(&pod, "exec into a container in")?;
    let container = pods::container(&pod, flags.container.as_deref(), flags.quiet)?;
    let streams = Streams::standard(flags.stdin, flags.tty, flags.quiet)?;
    let end = remote::exec(&pod, Container::new(container).name(), args.command, streams, session).await?;
    Ok(report(end))
}

/// Says that a command has failed, if it has, and returns its exit code.
pub fn report(end: End) -> ExitCode {
    if let End::Exited(code @ 1..) = end {
        terminal::note(&format!("command terminated with exit code {code}"));
    }
    end.into()
}
