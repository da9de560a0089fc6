//! The instructions of a Dockerfile, as they are written: variables are replaced when an instruction is carried out.
mod refused;

use super::words;
use sampan_manifests::build_error::{Result, refuse};

#[derive(Debug, PartialEq, Eq)]
pub enum Instruction {
    From(FromInstruction),
    /// Names, with their default values.
    Arg(Vec<(String, Option<String>)>),
    Copy(CopyInstruction),
    Setting(Setting),
}

/// The beginning of a stage.
#[derive(Debug, PartialEq, Eq)]
pub struct FromInstruction {
    /// An image, an earlier stage or `scratch`.
    pub image: String,
    pub name: Option<String>,
    pub platform: Option<String>,
}

/// `COPY` or `ADD`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CopyInstruction {
    pub sources: Vec<String>,
    pub destination: String,
    /// A stage or an image in place of the build context.
    pub from: Option<String>,
    pub owner: Option<String>,
    pub mode: Option<String>,
    /// `ADD` unpacks archives.
    pub unpacks: bool,
}

/// An instruction that changes the configuration of the image.
#[derive(Debug, PartialEq, Eq)]
pub enum Setting {
    Env(Vec<(String, String)>),
    Label(Vec<(String, String)>),
    Workdir(String),
    User(String),
    Expose(Vec<String>),
    Volume(Vec<String>),
    StopSignal(String),
    Cmd(Command),
    Entrypoint(Command),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    /// The program and its arguments.
    List(Vec<String>),
    /// A text for the shell.
    Text(String),
}

/// Parses an instruction.
///
/// # Errors
/// If it is malformed or not supported, with what to use instead.
pub fn parse(line: &str, escape: char) -> Result<Instruction> {
    let (keyword, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let keyword = keyword.to_ascii_uppercase();
    let rest = rest.trim();
    refused::check(&keyword)?;
    if rest.is_empty() && !matches!(keyword.as_str(), "CMD" | "ENTRYPOINT") {
        refuse!(Invalid, "{keyword} needs an argument");
    }
    let setting = match keyword.as_str() {
        "FROM" => return from(rest).map(Instruction::From),
        "ARG" => return Ok(Instruction::Arg(arguments(rest, escape))),
        "COPY" | "ADD" => return copy(&keyword, rest, escape).map(Instruction::Copy),
        "ENV" => Setting::Env(pairs(&keyword, rest, escape)?),
        "LABEL" => Setting::Label(pairs(&keyword, rest, escape)?),
        "WORKDIR" => Setting::Workdir(rest.to_owned()),
        "USER" => Setting::User(rest.to_owned()),
        "EXPOSE" => Setting::Expose(words::split(rest, escape)),
        "VOLUME" => Setting::Volume(match list(rest)? {
            Some(paths) => paths,
            None => words::split(rest, escape),
        }),
        "STOPSIGNAL" => Setting::StopSignal(rest.to_owned()),
        "CMD" => Setting::Cmd(command(rest)?),
        "ENTRYPOINT" => Setting::Entrypoint(command(rest)?),
        _ => refuse!(Invalid, "{keyword} is not an instruction"),
    };
    Ok(Instruction::Setting(setting))
}

fn from(rest: &str) -> Result<FromInstruction> {
    let (mut flags, rest) = flags(rest);
    let platform = take(&mut flags, "platform");
    refused::check_flags("FROM", &flags)?;
    let words: Vec<&str> = rest.split_whitespace().collect();
    let (image, name) = match words.as_slice() {
        [image] => (image, None),
        [image, separator, name] if separator.eq_ignore_ascii_case("as") => (image, Some(name.to_lowercase())),
        _ => refuse!(Invalid, "expected FROM IMAGE [AS NAME]"),
    };
    if let Some(name) = &name
        && !is_stage_name(name)
    {
        refuse!(
            Invalid,
            "the stage's name {name:?} must begin with a letter, and have only letters, digits, '-', '_' and '.'"
        );
    }
    Ok(FromInstruction {
        image: (*image).to_owned(),
        name,
        platform,
    })
}

fn is_stage_name(name: &str) -> bool {
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_' | '.');
    name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(is_part)
}

fn arguments(rest: &str, escape: char) -> Vec<(String, Option<String>)> {
    let words = words::split(rest, escape).into_iter();
    let pair = |word: String| match word.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (word, None),
    };
    words.map(pair).collect()
}

fn copy(keyword: &str, rest: &str, escape: char) -> Result<CopyInstruction> {
    let (mut flags, rest) = flags(rest);
    let unpacks = keyword == "ADD";
    let owner = take(&mut flags, "chown");
    let mode = take(&mut flags, "chmod");
    let from = if unpacks { None } else { take(&mut flags, "from") };
    refused::check_flags(keyword, &flags)?;
    let mut sources = match list(rest)? {
        Some(paths) => paths,
        None => words::split(rest, escape),
    };
    refused::check_sources(keyword, &sources)?;
    let destination = sources.pop().unwrap_or_default();
    if sources.is_empty() {
        refuse!(Invalid, "{keyword} needs a source and a destination");
    }
    Ok(CopyInstruction {
        sources,
        destination,
        from,
        owner,
        mode,
        unpacks,
    })
}

/// Splits off the flags before the arguments: `--name=value`.
fn flags(rest: &str) -> (Vec<(&str, &str)>, &str) {
    let mut found = Vec::new();
    let mut rest = rest.trim_start();
    while let Some(flag) = rest.strip_prefix("--") {
        let (flag, after) = flag.split_once(char::is_whitespace).unwrap_or((flag, ""));
        found.push(flag.split_once('=').unwrap_or((flag, "")));
        rest = after.trim_start();
    }
    (found, rest)
}

/// Takes the value of a flag out of the list.
fn take(flags: &mut Vec<(&str, &str)>, name: &str) -> Option<String> {
    let position = flags
        .iter()
        .position(|(flag, value)| *flag == name && !value.is_empty())?;
    Some(flags.remove(position).1.to_owned())
}

/// Parses `NAME=VALUE …`, or the old form `NAME VALUE`, in which the value is the rest of the line.
fn pairs(keyword: &str, rest: &str, escape: char) -> Result<Vec<(String, String)>> {
    let words = words::split(rest, escape);
    if words.first().is_some_and(|first| !first.contains('=')) {
        let Some((name, value)) = rest.split_once(char::is_whitespace) else {
            refuse!(Invalid, "{keyword} needs NAME=VALUE");
        };
        return Ok(vec![(name.to_owned(), value.trim().to_owned())]);
    }
    let mut pairs = Vec::with_capacity(words.len());
    for word in &words {
        let Some((name, value)) = word.split_once('=') else {
            refuse!(Invalid, "{keyword} needs NAME=VALUE, but has {word}");
        };
        pairs.push((name.to_owned(), value.to_owned()));
    }
    Ok(pairs)
}

fn command(rest: &str) -> Result<Command> {
    Ok(match list(rest)? {
        Some(words) => Command::List(words),
        None if rest.is_empty() => Command::List(Vec::new()),
        None => Command::Text(rest.to_owned()),
    })
}

/// Parses the arguments of an instruction as a JSON list of strings. Returns `None` if they are plain text.
fn list(rest: &str) -> Result<Option<Vec<String>>> {
    if !rest.starts_with('[') {
        return Ok(None);
    }
    match serde_json::from_str(rest) {
        Ok(words) => Ok(Some(words)),
        Err(_) if rest.ends_with(']') => refuse!(
            Invalid,
            "{rest} is not a JSON list of strings: write each in double quotes"
        ),
        // As in `[ -f /x ] && …`.
        Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests;
