//! Checks of the help: each command has a group and an example, and each example parses.
use crate::{binary::Linux, cli::command};
use clap::{ArgMatches, Command, error::ErrorKind};
use sampan_commands::{command_line::matches, help};
use std::ffi::OsString;

/// The words of a shell after which another command or a file follows.
const OPERATORS: [&str; 6] = ["|", "||", "&", "&&", "<", ">"];

/// Returns the visible commands at all levels below one, each with its whole name, as in `sampan rollout undo`.
pub(crate) fn below<'a>(command: &'a Command, name: &str) -> Vec<(String, &'a Command)> {
    let is_shown = |sub: &&Command| !sub.is_hide_set() && sub.get_name() != "help";
    let mut all = Vec::new();
    for sub in command.get_subcommands().filter(is_shown) {
        let name = format!("{name} {}", sub.get_name());
        all.push((name.clone(), sub));
        all.extend(below(sub, &name));
    }
    all
}

/// The text below the flags of a command.
pub(crate) struct AfterHelp {
    pub before: String,
    /// Lines for a shell.
    pub examples: String,
    pub after: String,
}

impl AfterHelp {
    pub(crate) fn of(command: &Command) -> Self {
        let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let text = text.replace("Examples:\n", "Example:\n");
        let (before, rest) = text.split_once("Example:\n").unwrap_or((&text, ""));
        let (examples, after) = rest.split_once("\n\n").unwrap_or((rest, ""));
        let lines = examples.lines().map(|line| line.strip_prefix("  ").unwrap_or(line));
        AfterHelp {
            before: before.to_owned(),
            examples: Vec::from_iter(lines).join("\n"),
            after: after.to_owned(),
        }
    }
}

/// Returns the words of each call of `sampan` in a line for a shell.
fn calls(line: &str) -> Vec<Vec<OsString>> {
    let substituted = line.split_once("<(").and_then(|(_, rest)| rest.strip_suffix(')'));
    let words = shlex::split(substituted.unwrap_or(line)).unwrap_or_else(|| panic!("a quote is open: {line}"));
    let call = |words: &[String]| -> Option<Vec<OsString>> {
        let start = words
            .iter()
            .position(|word| word.trim_start_matches("./") == "sampan")?;
        Some(words[start..].iter().map(OsString::from).collect())
    };
    words
        .split(|word| OPERATORS.contains(&word.as_str()))
        .filter_map(call)
        .collect()
}

/// Returns the whole name of the command that was parsed, with a space after each word.
fn name_of(parsed: &ArgMatches) -> String {
    let rest = parsed
        .subcommand()
        .map(|(name, sub)| format!("{name} {}", name_of(sub)));
    rest.unwrap_or_default()
}

#[test]
fn each_command_has_an_example_and_each_example_parses() {
    let root = command();
    let mut parser = command();
    let mut faults = Vec::new();
    for (name, command) in below(&root, "sampan") {
        let examples = AfterHelp::of(command).examples.replace("\\\n", " ");
        let mut has_own = false;
        for mut words in examples.lines().flat_map(calls) {
            let has_substitution = words.iter().any(|word| word.to_string_lossy().starts_with("$("));
            // `matches` also takes `--flag=false`, but it is slow, since it builds all commands.
            let parsed = parser.try_get_matches_from_mut(&words);
            match parsed.or_else(|_| matches(&mut words, &Linux)) {
                Ok(parsed) => has_own |= format!("sampan {}", name_of(&parsed)).starts_with(&format!("{name} ")),
                // Only a shell knows that value.
                Err(error) if has_substitution && error.kind() == ErrorKind::ValueValidation => {}
                Err(error) => faults.push(format!("{name}: {words:?}: {error}")),
            }
        }
        if !has_own || command.get_about().is_none() {
            faults.push(format!("{name} needs a doc comment, and an example in `after_help`"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn each_command_is_in_one_group() {
    let root = command();
    let grouped = Vec::from_iter(help::groups(&root).flat_map(|(_, commands)| commands));
    for command in root.get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name();
        let count = grouped.iter().filter(|other| other.get_name() == name).count();
        assert_eq!(
            count, 1,
            "put `{name}` into one group of kernel/cli/commands/src/help.rs"
        );
    }
}

#[test]
fn the_help_begins_with_the_everyday_commands() {
    for line in ["sampan", "sampan -h", "sampan --help", "sampan help"] {
        let error = matches(&mut line.split(' ').map(OsString::from).collect(), &Linux).unwrap_err();
        let help = error.to_string();
        assert!(help.contains("<COMMAND>\n\nEveryday commands:\n  status "), "{help}");
        assert!(help.contains("\n  up ") && help.contains("--namespace"), "{help}");
        assert_eq!(error.kind() == ErrorKind::DisplayHelp, line != "sampan");
    }
}
