//! The entry of the Linux binary: starts the processes of a node, or parses the command line and runs the command.
use crate::{
    binary::Linux,
    cli::{self, AnyCommand, Cli, Command},
    wasm,
};
use clap::{ArgMatches, FromArgMatches, error::ErrorKind};
use sampan_commands::{
    cli::log,
    command_line::{self as client, matches},
};
use sampan_daemon::{
    compile,
    up::{
        StoredFlags, UpArgs,
        config_file::{ConfigFile, shown_flags},
        remembered::ended_keys,
        removed_flags,
    },
};
use sampan_data_plane::supervisor;
use sampan_output::terminal;
use sampan_shim::template;
use std::{ffi::OsString, path::PathBuf, process::ExitCode};

/// Parses the command line and runs the command.
///
/// # Safety
/// The process must have one thread, and own no descriptor above 2.
#[allow(unsafe_code)] // Three of the commands close the descriptors that they inherit, and fork.
pub unsafe fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(args) = wasm::WasmArgs::of_node(&words) {
        return wasm::run(&args);
    }
    if words.get(1).is_some_and(|word| word == template::COMMAND) {
        // SAFETY: the caller guarantees the same.
        return unsafe { template::serve(wasm::run_forked) };
    }
    if words.get(1).is_some_and(|word| word == sampan_keeper::COMMAND) {
        // SAFETY: the caller guarantees the same.
        return unsafe { sampan_keeper::main(&words[2..], sampan_builtin::HELLO) };
    }
    if let [_, command, data] = &words[..]
        && command == supervisor::COMMAND
    {
        // SAFETY: the caller guarantees the same.
        return unsafe { supervisor::run(data.as_ref(), || log(0, true)) };
    }

    let cli = match parse(words) {
        Ok(cli) => cli,
        Err(error) => return client::refuse(&error, &Linux),
    };
    let command = match cli.command {
        AnyCommand::Node(command) => *command,
        AnyCommand::Client(command) => return client::run(*command, &cli.global, &Linux),
    };

    match command {
        Command::Wasm(args) => wasm::run(&args),
        Command::Compile(args) => compile::run(&args),
        // These commands must outlive the reader of their output.
        Command::Up(_) | Command::Join(_) | Command::Demo(_) | Command::Maintain(_) => {
            client::report(cli::run(command, &cli.global), 1)
        }
        _ => client::with_stdout(1, || cli::run(command, &cli.global)),
    }
}

/// Parses arguments, the program first. `up` and `join` also get the flags of their configuration file and of the last start.
///
/// # Errors
/// The first mistake, or the help or the version if the arguments ask for it.
fn parse(mut args: Vec<OsString>) -> Result<Cli, clap::Error> {
    removed_flags::check(&args).map_err(invalid)?;
    let typed = args.clone();
    let mut all = matches(&mut args, &Linux)?;

    let mut stored = None;
    if let Some(("up" | "join" | "__check-flags", given)) = all.subcommand() {
        let found = stored.insert(stored_flags(given, &typed).map_err(invalid)?);
        args.extend(found.flags().map(OsString::from));
        all = matches(&mut args, &Linux)?;
    }

    let mut cli = Cli::from_arg_matches(&all)?;
    if let AnyCommand::Node(command) = &mut cli.command
        && let Some((_, given)) = all.remove_subcommand()
    {
        match &mut **command {
            Command::Install(install) => {
                install.ended = ended_keys(&given, &typed).map_err(invalid)?;
                install.given = given;
            }
            Command::Up(up) => complete(up, &given, stored).map_err(invalid)?,
            Command::Join(join) => complete(&mut join.up, &given, stored).map_err(invalid)?,
            _ => {}
        }
    }
    Ok(cli)
}

/// Finds the flags that a start gets besides those that were typed, and names those of the last start.
fn stored_flags(given: &ArgMatches, typed: &[OsString]) -> anyhow::Result<StoredFlags> {
    let file = given.get_one::<PathBuf>("config_file");
    let file = file.map(|path| ConfigFile::read(path)).transpose()?;
    file.iter().for_each(ConfigFile::warn_of_removed_keys);

    let stored = StoredFlags::of(given, &ended_keys(given, typed)?, file.as_ref())?;
    if let Some(note) = stored.note() {
        terminal::note(&note);
    }
    Ok(stored)
}

/// Gives the arguments of a start what only the whole command line shows.
fn complete(up: &mut UpArgs, all: &ArgMatches, stored: Option<StoredFlags>) -> anyhow::Result<()> {
    up.shown = shown_flags(all);
    up.remembered = stored.map(|stored| stored.for_next_start(all)).transpose()?;
    Ok(())
}

fn invalid(error: impl std::fmt::Display) -> clap::Error {
    clap::Error::raw(ErrorKind::Io, format!("{error:#}\n"))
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
    fn the_shown_flags_have_no_secret() {
        let line = "sampan join localhost:1 --token hush --s3-endpoint https://:hush@localhost --name n1";
        let all = matches(&mut line.split(' ').map(OsString::from).collect(), &Linux).unwrap();
        let shown = shown_flags(all.subcommand().unwrap().1);
        assert!(
            shown["name"] == "n1" && !format!("{shown:?}").contains("hush"),
            "{shown:?}"
        );
    }

    #[test]
    fn a_removed_flag_is_refused_with_its_step() {
        for line in [
            "sampan up --strict-validation",
            "sampan -v install --ingress-defaults ingress-nginx",
            "sampan join h:1 --ingress-defaults=sampan",
        ] {
            let error = read(line).unwrap_err().to_string();
            assert!(
                error.contains("was removed") && error.contains("leave the flag out"),
                "{error}"
            );
        }
        read("sampan create job up --image=i -- sampan up --strict-validation").unwrap();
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
        assert!(format!("{job:?}").contains("--watch=true"), "{job:?}");
    }
}
