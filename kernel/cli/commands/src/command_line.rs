//! The entry of the client: parses the command line, reports errors, and sets the exit code.
use crate::{
    Binary,
    cli::{self, Cli, Command},
    client::Client,
    commands::{diff, unsupported},
    help,
};
use anyhow::{Context, Result};
use clap::{
    ArgMatches, FromArgMatches,
    error::{ContextKind, ErrorKind},
};
use sampan_output::terminal;
use sampan_session::{Global, failure};
use std::{ffi::OsString, io::Write, process::ExitCode};

/// Parses the client's command line and runs the command.
pub fn main() -> ExitCode {
    sampan_system::terminal::enable_escape_codes();
    sampan_session::advice::set_client();
    let all = matches(&mut std::env::args_os().collect(), &Client);
    match all.and_then(|all| Cli::from_arg_matches(&all)) {
        Ok(cli) => run(cli.command, &cli.global, &Client),
        Err(error) => refuse(&error, &Client),
    }
}

/// Runs a command, and reports its error.
pub fn run(command: Command, global: &Global, binary: &dyn Binary) -> ExitCode {
    with_stdout(command.failure_code(), || cli::run(command, global, binary))
}

/// Runs a command that ends when its output cannot be written. `failed` is the exit code after an error.
pub fn with_stdout(failed: u8, command: impl FnOnce() -> Result<ExitCode>) -> ExitCode {
    sampan_system::process::restore_sigpipe();
    terminal::end_if_stdout_fails(failed);
    let code = report(command(), failed);
    // stdout buffers the output after the last line break.
    let flushed = std::io::stdout().flush().context("cannot write to stdout");
    report(flushed.map(|()| code), failed)
}

/// Prints a command's error, and returns its exit code.
pub fn report(result: Result<ExitCode>, failed: u8) -> ExitCode {
    result.unwrap_or_else(|error| {
        failure::print_error(&error);
        ExitCode::from(failed)
    })
}

/// As in kubectl, flags without a value also accept one: `--overwrite=true`, `--watch=false`.
pub fn matches(args: &mut Vec<OsString>, binary: &dyn Binary) -> Result<ArgMatches, clap::Error> {
    loop {
        let error = match binary.command().try_get_matches_from(&*args) {
            Ok(matches) => return Ok(matches),
            Err(error) => error,
        };
        match switch(args, &error) {
            Some((at, flag, true)) => args[at] = flag.into(),
            Some((at, _, false)) => drop(args.remove(at)),
            // The groups take time to render, so only the help pays for them.
            None if is_help(&error) => return help::grouped(binary.command()).try_get_matches_from(&*args),
            None => return Err(error),
        }
    }
}

fn is_help(error: &clap::Error) -> bool {
    [
        ErrorKind::DisplayHelp,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    ]
    .contains(&error.kind())
}

/// Returns the position of a flag that clap refused because of its value, the flag without it, and the value.
fn switch(args: &[OsString], error: &clap::Error) -> Option<(usize, String, bool)> {
    if error.kind() != ErrorKind::TooManyValues {
        return None;
    }
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let value = error.get(ContextKind::InvalidValue)?.to_string();
    let word = format!("{flag}={value}");
    let at = args.iter().position(|arg| arg.to_str() == Some(&word))?;
    Some((at, flag, value.parse().ok()?))
}

/// Prints an error in the arguments, or the help that they ask for, and returns the exit code.
pub fn refuse(error: &clap::Error, binary: &dyn Binary) -> ExitCode {
    let args = std::env::args_os().skip(1);
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    let root = binary.command();
    match unsupported::instead(&args, error, &root) {
        Some(text) => terminal::error_line(&format!("error: {text}")),
        None => {
            // There is no way to report a failure of printing.
            let _ = error.print();
        }
    }
    let command = args.iter().find(|arg| root.find_subcommand(arg).is_some());
    match command.map(String::as_str) {
        _ if !error.use_stderr() => ExitCode::SUCCESS,
        Some("diff") => ExitCode::from(diff::FAILED),
        _ => ExitCode::FAILURE,
    }
}
