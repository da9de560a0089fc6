//! Runs `docs/writing-a-scheduler.md`: its commands are run, its files written, and its shown output is compared.
use crate::{
    bench::{Projects, has_crates, root},
    cargo::clean,
    test_server::TestServer,
};
use std::{fs, path::PathBuf, process::Command};

/// A code block of the page.
#[derive(Debug, PartialEq)]
enum Block {
    Commands(String),
    /// A file, with a path relative to the project's directory.
    File {
        path: String,
        text: String,
    },
    /// Lines that the preceding commands print, among others.
    Shown(String),
}

/// Returns the code blocks of a page. An unknown kind of block is a mistake in the page.
fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some(info) = line.strip_prefix("```") else { continue };
        let text: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
        let text = text.join("\n") + "\n";
        blocks.push(match info.split_once(' ') {
            None if info == "sh" => Block::Commands(text),
            None if info == "text" => Block::Shown(text),
            Some((_, path)) => Block::File {
                path: path.to_owned(),
                text,
            },
            None => panic!("unknown kind of code block: {info:?}"),
        });
    }
    blocks
}

/// Checks that the lines were printed, in any order because tests run in parallel. `…` matches any text.
fn shows(printed: &str, shown: &str) -> Result<(), String> {
    let mut printed: Vec<&str> = printed.lines().map(str::trim_end).collect();
    for wanted in shown.lines() {
        let found = printed.iter().position(|line| is_like(line, wanted));
        printed.remove(found.ok_or_else(|| format!("no line like \"{wanted}\""))?);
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

/// The shell in which the page's commands run.
struct Shell {
    dir: PathBuf,
    path: std::ffi::OsString,
    config: PathBuf,
}

impl Shell {
    /// Runs commands in turn, as a user would type them, until one fails.
    fn run(&mut self, commands: &str) -> String {
        let left = self.config.with_file_name("left");
        let script = format!("exec 2>&1\nset -eu\n{commands}\npwd > '{}'\n", left.display());
        let mut bash: Command = clean("bash");
        bash.current_dir(&self.dir)
            .args(["-c", &script])
            .env("PATH", &self.path);
        bash.env("SAMPAN_CONFIG", &self.config)
            .env("NO_COLOR", "1")
            .env("LC_ALL", "C");
        let output = crate::bench::run(&mut bash);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{commands}\n{printed}");
        self.dir = PathBuf::from(fs::read_to_string(left).unwrap().trim());
        if self.dir.join("Cargo.toml").exists() && !self.dir.join("target").exists() {
            Projects::adopt(&self.dir);
        }
        printed
    }
}

#[test]
fn the_tutorial_works_as_written() {
    if !has_crates() {
        return;
    }
    let page = fs::read_to_string(root().join("docs/writing-a-scheduler.md")).unwrap();
    let stage = TestServer::new();
    // The page's `sampan` is the binary under test.
    let bin = PathBuf::from(env!("CARGO_BIN_EXE_sampan")).parent().unwrap().to_owned();
    let path = std::env::join_paths(
        [bin]
            .into_iter()
            .chain(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())),
    );
    let projects = Projects::take();
    let mut shell = Shell {
        dir: projects.dir.clone(),
        path: path.unwrap(),
        config: stage.dir.path().join("config"),
    };
    let mut printed = String::new();
    for block in blocks(&page) {
        match block {
            Block::File { path, text } => fs::write(shell.dir.join(path), text).unwrap(),
            Block::Shown(text) => shows(&printed, &text).unwrap_or_else(|why| panic!("{why} in:\n{printed}")),
            Block::Commands(text) => printed = shell.run(&text),
        }
    }
}
