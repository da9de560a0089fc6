//! Generates the tables of the flags of `up` in the reference. The test fails if they are stale, and `UPDATE_GOLDEN=1` makes it
//! write them.
use super::UpArgs;
use clap::{Arg, Args, Command};
use std::{collections::BTreeMap, fs};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/cli.md");

const HEAD: &str = "| flag | meaning | default |\n|---|---|---|\n";

/// Returns the flag as it is typed, with the name of its value.
fn usage(flag: &Arg) -> String {
    let name = flag.get_long().unwrap();
    if !flag.get_action().takes_values() {
        return format!("--{name}");
    }

    let value = &flag.get_value_names().unwrap()[0];
    match flag.get_value_delimiter() {
        _ if flag.is_require_equals_set() => format!("--{name}[={value}]"),
        Some(delimiter) => format!("--{name} {value}{delimiter}…"),
        None => format!("--{name} {value}"),
    }
}

/// Sets the flags and the quoted examples in a text of the help as code.
fn markdown(help: &str) -> String {
    let word = |word: &str| {
        let text = word.trim_end_matches([',', ';', '.']);
        let punctuation = &word[text.len()..];
        match text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
            Some(example) => format!("`{example}`{punctuation}"),
            None if text.starts_with("--") || text.starts_with('$') => format!("`{text}`{punctuation}"),
            None => word.to_owned(),
        }
    };
    Vec::from_iter(help.split(' ').map(word)).join(" ")
}

fn row(flag: &Arg) -> String {
    let help = flag.get_help().expect("a flag has a doc comment").to_string();
    let (meaning, described) = help.split_once(" [default: ").unwrap_or((&help, ""));

    let mut meaning = markdown(meaning);
    let values = flag.get_possible_values();
    if !values.is_empty() && flag.get_action().takes_values() {
        let names = Vec::from_iter(values.iter().map(|value| format!("`{}`", value.get_name())));
        meaning += &format!(" ({})", names.join(", "));
    }

    let default = match flag.get_default_values() {
        [value] if !value.is_empty() => format!("`{}`", value.to_string_lossy()),
        // The page says once that flags are remembered.
        _ => markdown(
            described
                .trim_end_matches(']')
                .trim_start_matches("as at the last start, else "),
        ),
    };

    let cells = [format!("`{}`", usage(flag)), meaning, default];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

/// Returns the table of each heading of the help.
fn tables() -> BTreeMap<String, String> {
    let command = UpArgs::augment_args(Command::default());
    let mut tables = BTreeMap::<String, String>::new();
    for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
        let heading = flag.get_help_heading().unwrap().to_owned();
        *tables.entry(heading).or_insert_with(|| HEAD.to_owned()) += &row(flag);
    }
    tables
}

/// Replaces the table that directly follows a heading.
fn with_table(page: &str, heading: &str, table: &str) -> String {
    let heading = format!("\n#### {heading}\n\n");
    let Some((before, rest)) = page.split_once(&heading) else {
        panic!("docs/reference/cli.md lacks a heading:{heading}");
    };

    let after = String::from_iter(rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')));
    format!("{before}{heading}{table}{after}")
}

#[test]
fn the_fields_of_the_flags_have_different_names() {
    let command = UpArgs::augment_args(Command::default());
    let mut flags = BTreeMap::new();
    for flag in command.get_arguments() {
        let name = flag.get_id();
        if let Some(other) = flags.insert(name, flag.get_long()) {
            let both = [other, flag.get_long()].map(Option::unwrap_or_default);
            panic!("the flags {both:?} both have the field `{name}`, so clap takes them for one: rename a field");
        }
    }
}

#[test]
fn the_reference_has_the_flags_of_up() {
    let page = fs::read_to_string(PAGE).unwrap();
    let mut expected = page.clone();
    for (heading, table) in tables() {
        expected = with_table(&expected, &heading, &table);
    }

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return fs::write(PAGE, expected).unwrap();
    }
    assert!(
        page == expected,
        "docs/reference/cli.md is stale: run `UPDATE_GOLDEN=1 cargo test -p sampan-daemon --lib reference`"
    );
}
