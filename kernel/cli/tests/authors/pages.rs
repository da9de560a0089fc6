//! Reads the code blocks of a page of the documentation, runs its commands, and compares their output.
use crate::authors::bench::run;
use harness::{cargo::clean, paths::root};
use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// Seconds after which the commands of a block are ended. Some of them wait without a limit of their own.
const LIMIT: &str = "900";

/// A code block of a page.
#[derive(Debug, PartialEq)]
pub enum Block {
    Commands(String),
    /// Commands after a comment `<!-- not run: REASON -->`.
    NotRun(String),
    /// A file, with a path relative to the project's directory.
    File {
        path: String,
        text: String,
    },
    /// Lines that the preceding commands print, among others.
    Shown(String),
}

/// Returns the code blocks of a page. An unknown kind of block is a mistake in the page. A comment `<!-- test: … -->` counts as
/// a block of commands: it has a step that the page tells in words.
pub fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    let mut is_marked = false;
    while let Some(line) = lines.next() {
        let comment = |start: &str| {
            line.trim()
                .strip_prefix(start)
                .and_then(|rest| rest.strip_suffix(" -->"))
        };
        is_marked |= comment("<!-- not run: ").is_some();
        blocks.extend(comment("<!-- test: ").map(|commands| Block::Commands(format!("{commands}\n"))));

        let Some(info) = line.trim_start().strip_prefix("```") else {
            continue;
        };
        let indent = &line[..line.len() - line.trim_start().len()];
        let text = lines.by_ref().map(|line| line.strip_prefix(indent).unwrap_or(line));
        let text = Vec::from_iter(text.take_while(|line| *line != "```")).join("\n") + "\n";
        let is_run = !std::mem::take(&mut is_marked);
        blocks.push(match info.split_once(' ') {
            None if info == "sh" && is_run => Block::Commands(text),
            None if info == "sh" => Block::NotRun(text),
            None if info == "text" && is_run && !matches!(blocks.last(), Some(Block::NotRun(_))) => Block::Shown(text),
            None if ["text", "yaml", "rust"].contains(&info) => continue,
            Some((_, path)) => Block::File {
                path: path.to_owned(),
                text,
            },
            None => panic!("unknown kind of code block: {info:?}"),
        });
    }
    blocks
}

/// Checks whether a line is a command that changes nothing. A reader repeats those until the cluster has caught up.
pub fn only_reads(line: &str) -> bool {
    let verbs =
        "get,describe,events,logs,status,plugin diff,plugin list,member list,volume ls,net trace,federation status";
    let is_reading = |rest: &str| verbs.split(',').any(|verb| rest.starts_with(verb));
    ["curl ", "grep ", "kubectl get "]
        .iter()
        .any(|start| line.starts_with(start))
        || line.strip_prefix("sampan ").is_some_and(is_reading)
}

/// Returns the output of commands. They may fail only if the page shows an error.
pub fn output(result: Result<String, String>, shown: &str) -> Result<String, String> {
    let shows_error = shown.lines().any(|line| line.to_lowercase().starts_with("error"));
    result.or_else(|printed| if shows_error { Ok(printed) } else { Err(printed) })
}

/// Checks that the lines were printed, in any order because tests run in parallel. `…` matches any text, and the
/// width of columns does not matter.
pub fn shows(printed: &str, shown: &str) -> Result<(), String> {
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut lines: Vec<String> = printed.lines().map(words).collect();
    for wanted in shown.lines().map(words) {
        let found = lines.iter().position(|line| is_like(line, &wanted));
        lines.remove(found.ok_or_else(|| format!("no line like \"{wanted}\" in:\n{printed}"))?);
    }
    Ok(())
}

fn is_like(line: &str, wanted: &str) -> bool {
    let mut parts = wanted.split('…');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = line.strip_prefix(first) else {
        return false;
    };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else {
        return rest.is_empty();
    };
    for part in middle {
        let Some(place) = rest.find(part) else { return false };
        rest = &rest[place + part.len()..];
    }
    rest.ends_with(last)
}

/// The shell in which a page's commands run.
pub struct Shell {
    /// The working directory, which the commands can change.
    pub dir: PathBuf,
    /// The directory of the test's cluster, with its contexts.
    pub home: PathBuf,
}

impl Shell {
    /// Runs commands in turn, as a user would type them, and returns their output; as an error if one fails.
    pub fn run(&mut self, commands: &str) -> Result<String, String> {
        // The page's `sampan` is the binary under test.
        let bin = Path::new(env!("CARGO_BIN_EXE_sampan")).parent().unwrap();
        let kubectl = root().join("target/kubernetes/bin");
        let path = format!("{}:{}:{}", bin.display(), kubectl.display(), env::var("PATH").unwrap());
        // On a terminal, curl shows no progress either.
        fs::write(self.home.join(".curlrc"), "no-progress-meter\n").unwrap();
        let left = self.home.join("left");
        let script = format!("exec 2>&1\nset -eu\n{commands}\npwd > '{}'\n", left.display());
        let mut bash = clean("timeout");
        bash.current_dir(&self.dir).args([LIMIT, "bash", "-c", &script]);
        bash.env("PATH", path)
            .env("SAMPAN_CONFIG", self.home.join("config"))
            .env("KUBECONFIG", self.home.join("kubeconfig"))
            .env("SAMPAN_CLUSTERS", self.home.join("clusters"))
            .env("CURL_HOME", &self.home)
            .env("KUBECACHEDIR", self.home.join("kubectl"))
            .envs([("NO_COLOR", "1"), ("LC_ALL", "C"), ("no_proxy", "localhost")]);
        let output = run(&mut bash);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        if !output.status.success() {
            return Err(format!("{commands}\n{printed}"));
        }
        self.dir = PathBuf::from(fs::read_to_string(left).unwrap().trim());
        Ok(printed)
    }
}
