//! The entry of the binary: parses the command line, reports errors in it, and sets the exit code.
use crate::{
    cli::{self, Cli, Command},
    commands::{diff, unsupported, wasm},
};
use anyhow::Context;
use clap::{
    ArgMatches, FromArgMatches,
    error::{ContextKind, ErrorKind},
};
use sampan_daemon::{compile, up::config_file::ConfigFile};
use sampan_data_plane::supervisor;
use sampan_output::terminal;
use sampan_session::failure;
use sampan_shim::template;
use std::{ffi::OsString, io::Write, path::PathBuf, process::ExitCode};

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(args) = wasm::WasmArgs::of_node(&words) {
        return wasm::run(&args);
    }
    if words.get(1).is_some_and(|word| word == template::COMMAND) {
        return template::serve(wasm::run_forked);
    }
    if words.get(1).is_some_and(|word| word == sampan_keeper::COMMAND) {
        return sampan_keeper::main(&words[2..], sampan_builtin::HELLO);
    }
    if let [_, command, data] = &words[..]
        && command == supervisor::COMMAND
    {
        return supervisor::run(data.as_ref(), || cli::log(0, true));
    }
    let cli = match parse(words) {
        Ok(cli) => cli,
        Err(error) => return refuse(&error),
    };
    // These commands must outlive the reader of their output.
    let outlives_reader = matches!(
        cli.command,
        Command::Up(_) | Command::Join(_) | Command::Demo(_) | Command::Wasm(_) | Command::Compile(_)
    );
    let failed = cli.command.failure_code();
    if !outlives_reader {
        terminal::restore_sigpipe();
        terminal::end_if_stdout_fails(failed);
    }
    let result = match cli.command {
        Command::Wasm(args) => return wasm::run(&args),
        Command::Compile(args) => return compile::run(&args),
        command => cli::run(command, &cli.global),
    };
    let code = result.unwrap_or_else(|error| {
        failure::print_error(&error);
        ExitCode::from(failed)
    });
    // stdout buffers the output after the last line break.
    match std::io::stdout().flush().context("cannot write to stdout") {
        Err(error) if !outlives_reader => {
            failure::print_error(&error);
            ExitCode::from(failed)
        }
        _ => code,
    }
}

/// Parses arguments, the program first. `up` and `join` also get the flags of their configuration file.
///
/// # Errors
/// The first mistake, or the help or the version if the arguments ask for it.
fn parse(mut args: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut all = matches(&mut args)?;
    if let Some(("up" | "join", given)) = all.subcommand()
        && let Some(path) = given.get_one::<PathBuf>("config_file")
    {
        let invalid = |error| clap::Error::raw(ErrorKind::Io, format!("{error:#}\n"));
        let file = ConfigFile::read(path).map_err(invalid)?;
        args.extend(file.flags_besides(given).map(OsString::from));
        all = matches(&mut args)?;
    }
    let mut cli = Cli::from_arg_matches(&all)?;
    if let (Command::Install(install), Some((_, given))) = (&mut cli.command, all.remove_subcommand()) {
        install.given = given;
    }
    Ok(cli)
}

/// As in kubectl, flags without a value also accept one: `--overwrite=true`, `--watch=false`.
fn matches(args: &mut Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    loop {
        let error = match cli::command().try_get_matches_from(&*args) {
            Ok(matches) => return Ok(matches),
            Err(error) => error,
        };
        match switch(args, &error) {
            Some((at, flag, true)) => args[at] = flag.into(),
            Some((at, _, false)) => drop(args.remove(at)),
            None => return Err(error),
        }
    }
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
fn refuse(error: &clap::Error) -> ExitCode {
    let args = std::env::args_os().skip(1);
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    let root = cli::command();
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

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Cli, clap::Error> {
        parse(line.split_whitespace().map(OsString::from).collect())
    }

    #[test]
    fn flags_accept_true_and_false() {
        for line in [
            "sampan delete pods --all=true --ignore-not-found=true",
            "sampan label pod web a=b --overwrite=true",
            "sampan get pods --watch=false --no-headers=true",
            "sampan apply -f x --recursive=false --force=true",
        ] {
            if let Err(error) = read(line) {
                panic!("{line}: {error}");
            }
        }
        let mode = |line: &str| format!("{:?}", read(line).unwrap().command);
        assert_eq!(mode("sampan get pods --watch=true"), mode("sampan get pods --watch"));
        assert_eq!(mode("sampan get pods --watch=false"), mode("sampan get pods"));
    }

    #[test]
    fn other_values_of_flags_are_refused() {
        for line in ["sampan get pods --watch=maybe", "sampan get pods --watch="] {
            assert!(read(line).is_err(), "{line}");
        }
        // The arguments of another program stay as they are.
        let job = read("sampan create job x --image=i -- tool --watch=true")
            .unwrap()
            .command;
        assert!(
            matches!(job, Command::Create(_)) && format!("{job:?}").contains("--watch=true"),
            "{job:?}"
        );
    }
}
