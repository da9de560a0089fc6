//! Generates the reference of the commands and of the settings from the help.
use crate::{
    cli::command,
    help_tests::{AfterHelp, below},
};
use clap::{Arg, Command};
use sampan_commands::help;
use test_support::generated::{page, table};

const TESTS: &str = "-p sampan --lib reference";

const COMMANDS: &str = "# Commands

This page has the flags and the examples of each command, as `sampan COMMAND --help` prints them. [The command line](cli.md) describes
contexts, output formats, exit codes and the differences from kubectl.

";

const SETTINGS: &str = "# Settings of servers and nodes

`sampan up`, `sampan join` and `sampan install` take these flags. Each is also a key of the configuration file that `--config-file` names.
The flags that only `join` or `install` has are with [the commands](commands.md).

```sh
sudo sampan up --max-pods 500    # holds at later starts, too
sudo sampan up --unset max-pods
```

A machine remembers its flags. If you leave one out, the value of the last start applies. The default applies only if there is no earlier
value, or after `--unset FLAG`.

";

/// Returns an argument as it is typed, with the name of its value.
fn usage(arg: &Arg) -> String {
    let value = match arg.get_value_names() {
        Some(names) => Vec::from_iter(names.iter().map(ToString::to_string)).join(" "),
        None => arg.get_id().as_str().to_uppercase(),
    };
    if arg.is_positional() {
        return value;
    }

    let short = arg.get_short().map(|short| format!("-{short}"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let name = Vec::from_iter(short.into_iter().chain(long)).join(", ");
    match arg.get_value_delimiter() {
        _ if !arg.get_action().takes_values() => name,
        _ if arg.is_require_equals_set() => format!("{name}[={value}]"),
        Some(delimiter) => format!("{name} {value}{delimiter}…"),
        None => format!("{name} {value}"),
    }
}

/// Makes one paragraph of a text of the help. It sets flags, quoted examples and words with the signs of Markdown as code.
fn markdown(help: &str) -> String {
    let word = |word: &str| {
        let text = word.trim_end_matches([',', ';', '.', ':', ')']);
        let punctuation = &word[text.len()..];
        let is_bracketed = text.contains('[') && text.contains(']');
        match text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
            Some("") => format!("an empty text{punctuation}"),
            Some(example) => format!("`{example}`{punctuation}"),
            None if text.starts_with("--")
                || text.starts_with('$')
                || text.contains(['<', '*', '~'])
                || is_bracketed =>
            {
                format!("`{text}`{punctuation}")
            }
            None => word.to_owned(),
        }
    };

    let line = Vec::from_iter(help.split_whitespace()).join(" ");
    let parts = line.split('`').enumerate().map(|(place, part)| match place % 2 {
        0 => Vec::from_iter(part.split(' ').map(word)).join(" "),
        _ => format!("`{part}`"),
    });
    parts.collect()
}

fn paragraphs(help: &str) -> String {
    let all = help.split("\n\n").filter(|text| !text.trim().is_empty());
    all.map(|text| markdown(text) + "\n\n").collect()
}

fn row(arg: &Arg) -> [String; 3] {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let (meaning, described) = help.split_once(" [default: ").unwrap_or((&help, ""));

    let mut meaning = markdown(meaning);
    let values = arg.get_possible_values();
    let values = values.iter().filter(|value| !value.is_hide_set());
    let names = Vec::from_iter(values.map(|value| format!("`{}`", value.get_name())));
    if !names.is_empty() && arg.get_action().takes_values() {
        meaning += &format!(" ({})", names.join(", "));
    }

    let default = match arg.get_default_values() {
        [value] if !value.is_empty() && described.is_empty() => format!("`{}`", value.to_string_lossy()),
        // The page says once that flags are remembered.
        _ => markdown(
            described
                .trim_end_matches(']')
                .trim_start_matches("as at the last start, else "),
        ),
    };
    [format!("`{}`", usage(arg)), meaning, default]
}

fn flags<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let rows = Vec::from_iter(args.filter(|arg| !arg.is_hide_set()).map(row));
    if rows.is_empty() {
        return String::new();
    }
    table(["argument", "meaning", "default"], rows)
}

fn section(name: &str, command: &Command, up: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let mut text = format!(
        "### {name}\n\n{}",
        paragraphs(&format!("{}.", about.trim_end_matches('.')))
    );
    let aliases = Vec::from_iter(command.get_visible_aliases());
    if !aliases.is_empty() {
        text += &format!("It is also called `{}`.\n\n", aliases.join("`, `"));
    }

    let help = AfterHelp::of(command);
    text += &format!(
        "{}```sh\n{}\n```\n\n{}",
        paragraphs(&help.before),
        help.examples,
        paragraphs(&help.after)
    );

    let is_setting = |arg: &Arg| up.get_arguments().any(|setting| setting.get_id() == arg.get_id());
    let has_settings = ["sampan up", "sampan join", "sampan install"].contains(&name);
    if has_settings {
        text += "It takes the [settings of servers and nodes](settings.md).\n\n";
    }
    text + &flags(command.get_arguments().filter(|arg| !(has_settings && is_setting(arg))))
}

#[test]
fn the_reference_has_the_commands() {
    let root = command();
    let up = root.find_subcommand("up").unwrap();

    let link = |command: &Command| format!("[`{0}`](#sampan-{0})", command.get_name());
    let links = |commands: Vec<&Command>| Vec::from_iter(commands.into_iter().map(link)).join(", ");
    let rows = help::groups(&root).map(|(heading, commands)| [heading.to_owned(), links(commands)]);
    let mut text = COMMANDS.to_owned() + &table(["purpose", "commands"], rows);
    text += &format!("## Flags of every command\n\n{}", flags(root.get_arguments()));

    for (heading, commands) in help::groups(&root) {
        text += &format!("## {heading}\n\n");
        for command in commands {
            let name = format!("sampan {}", command.get_name());
            text += &section(&name, command, up);
            text.extend(below(command, &name).iter().map(|(name, sub)| section(name, sub, up)));
        }
    }
    page("commands.md", TESTS, &text);
}

#[test]
fn the_reference_has_the_settings() {
    let root = command();
    let up = root.find_subcommand("up").unwrap();
    let settings = Vec::from_iter(up.get_arguments().filter(|arg| !arg.is_hide_set()));

    let mut text = SETTINGS.to_owned();
    for group in settings.chunk_by(|one, next| one.get_help_heading() == next.get_help_heading()) {
        let heading = group[0].get_help_heading().expect("a setting has a heading");
        text += &format!("## {heading}\n\n{}", flags(group.iter().copied()));
    }
    page("settings.md", TESTS, &text);
}
