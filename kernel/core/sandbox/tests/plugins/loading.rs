//! Tests which components are loaded, and the errors of all others.
use crate::{CONTROLLER, ENGINE, SCHEDULER};
use sampan_api::plugin::World;
use sampan_sandbox::{Limits, LoadError, PluginEngine};
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;

fn load(bytes: &[u8]) -> Result<(), LoadError> {
    ENGINE
        .load(World::Scheduler, bytes, &Value::Null, Limits::default())
        .map(drop)
}

fn refusal(bytes: &[u8]) -> String {
    load(bytes).unwrap_err().to_string()
}

#[test]
fn a_plugin_is_inspected_and_loaded() {
    let seen = ENGINE.inspect(&SCHEDULER);
    assert_eq!(seen.problems, Vec::<String>::new());
    assert_eq!(seen.world, Some(World::Scheduler));
    assert_eq!(seen.description.name, "guest");
    // Control characters are removed.
    assert_eq!(seen.description.summary, "does asit is told");
    assert_eq!((seen.size, seen.digest.len()), (SCHEDULER.len(), 71));
    assert!(
        seen.exports.contains(&"sampan:scheduler/policy@0.2.0".to_owned()),
        "{:?}",
        seen.exports
    );
    assert_eq!(ENGINE.inspect(&CONTROLLER).world, Some(World::Controller));
    load(&SCHEDULER).unwrap();
}

#[test]
fn files_that_are_not_components_are_refused() {
    assert!(refusal(b"").contains("not a WebAssembly component"), "{}", refusal(b""));
    assert!(refusal(b"#!/bin/sh").contains("no WebAssembly header"));
    assert!(refusal(&wat::parse_str("(module)").unwrap()).contains("wasm-tools component new"));
    let mut torn = SCHEDULER.clone();
    torn.truncate(torn.len() / 2);
    assert!(
        refusal(&torn).contains("not a WebAssembly component"),
        "{}",
        refusal(&torn)
    );
    let small = Limits {
        component: 1000,
        ..Limits::default()
    };
    let large = ENGINE
        .load(World::Scheduler, &SCHEDULER, &Value::Null, small)
        .map(drop)
        .unwrap_err();
    assert!(large.to_string().contains("1000 are the limit"), "{large}");
}

#[test]
fn a_world_is_identified_by_its_exports() {
    assert!(refusal(&wat::parse_str("(component)").unwrap()).contains("its exports: none"));
    let wrong = refusal(&CONTROLLER);
    assert!(wrong.contains("for the world controller, not scheduler"), "{wrong}");
    // The export has the right name, but the wrong type.
    let empty = wat::parse_str(r#"(component (instance $i) (export "sampan:scheduler/policy@0.2.0" (instance $i)))"#);
    let empty = refusal(&empty.unwrap());
    assert!(empty.contains("does not implement its world"), "{empty}");
}

#[test]
fn another_version_of_a_contract_is_refused_with_the_step() {
    let older = wat::parse_str(r#"(component (instance $i) (export "sampan:scheduler/policy@0.1.0" (instance $i)))"#);
    let refusal = refusal(&older.unwrap());
    for words in [
        "policy@0.1.0, and",
        "runs only sampan:scheduler/policy@0.2.0",
        "plugin load --replace",
    ] {
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn an_import_that_was_not_granted_is_named() {
    let greedy = wat::parse_str(
        r#"(component
            (import "wasi:sockets/tcp@0.2.0" (instance))
            (instance $i)
            (export "sampan:scheduler/policy@0.2.0" (instance $i)))"#,
    );
    let greedy = greedy.unwrap();
    assert!(
        refusal(&greedy).contains("imports wasi:sockets/tcp@0.2.0, which is not allowed"),
        "{}",
        refusal(&greedy)
    );
    let seen = ENGINE.inspect(&greedy);
    assert_eq!(seen.imports, ["wasi:sockets/tcp@0.2.0"]);
    assert!(
        seen.problems[0].contains("wasi:sockets/tcp@0.2.0"),
        "{:?}",
        seen.problems
    );
    assert_eq!(seen.description.name, "");
}

#[test]
fn the_types_of_componentize_py_may_be_imported() {
    let python = wat::parse_str(
        r#"(component
            (import "componentize-py:init/types" (instance))
            (instance $i)
            (export "sampan:scheduler/policy@0.2.0" (instance $i)))"#,
    );
    assert_eq!(ENGINE.inspect(&python.unwrap()).world, Some(World::Scheduler));
}

#[test]
fn a_refused_configuration_has_the_plugins_message() {
    let load = |config: Value| {
        ENGINE
            .load(World::Scheduler, &SCHEDULER, &config, Limits::default())
            .map(drop)
    };
    let refused = load(json!({ "mode": "refuse" })).unwrap_err().to_string();
    assert_eq!(refused, "it refuses its configuration: it does not like \"refuse\"");
    let trapped = load(json!("trap-at-start")).unwrap_err().to_string();
    assert!(
        trapped.starts_with("it fails when it is started: it trapped"),
        "{trapped}"
    );
    let long = ENGINE
        .load(World::Scheduler, &SCHEDULER, &json!("long"), Limits::default())
        .unwrap();
    assert_eq!(long.description().summary.len(), 256);
    assert!(long.controller().is_err());
}

#[test]
fn memory_that_it_asks_for_at_once_is_refused() {
    let small = Limits {
        memory: 64 << 10,
        ..Limits::default()
    };
    let error = ENGINE
        .load(World::Scheduler, &SCHEDULER, &Value::Null, small)
        .map(drop)
        .unwrap_err();
    assert!(error.to_string().contains("MiB of memory"), "{error}");
}

#[test]
fn it_is_compiled_once() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("wasm");
    let load = || {
        let engine = PluginEngine::new(Some(dir.clone())).unwrap();
        engine
            .load(World::Scheduler, &SCHEDULER, &Value::Null, Limits::default())
            .unwrap();
        std::fs::read_dir(&dir)
            .unwrap()
            // A file that is written again has another inode.
            .map(|entry| entry.unwrap().metadata().unwrap().ino())
            .collect::<Vec<_>>()
    };
    let first = load();
    assert_eq!(first.len(), 1);
    assert_eq!(load(), first);
}
