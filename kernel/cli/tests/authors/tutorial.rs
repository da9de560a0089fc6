//! Runs `docs/guides/writing-a-scheduler.md`: its commands are run, its files written, and its shown output is compared.
use crate::authors::{
    bench::{Projects, has_crates},
    pages::{Block, Shell, blocks, shows},
};
use harness::{paths::root, test_server::TestServer};
use std::fs;

#[test]
fn the_tutorial_works_as_written() {
    if !has_crates() {
        return;
    }
    let page = fs::read_to_string(root().join("docs/guides/writing-a-scheduler.md")).unwrap();
    let stage = TestServer::new();
    let projects = Projects::take();
    let mut shell = Shell {
        dir: projects.dir.clone(),
        home: stage.dir.path().to_owned(),
    };
    let mut printed = String::new();
    for block in blocks(&page) {
        match block {
            Block::File { path, text } => fs::write(shell.dir.join(path), text).unwrap(),
            Block::NotRun(_) => {}
            Block::Shown(text) => shows(&printed, &text).unwrap_or_else(|why| panic!("{why}")),
            Block::Commands(text) => printed = shell.run(&text).unwrap_or_else(|why| panic!("{why}")),
        }
        if shell.dir.join("Cargo.toml").exists() && !shell.dir.join("target").exists() {
            Projects::adopt(&shell.dir);
        }
    }
}
