//! Tests the proposals and imports that run, and that `check` predicts the runner.
use crate::output;
use harness::guests;
use sampan_wasm::{Kind, Pool, WorkloadEngine, WorkloadSpec, check};

const ASYNC_COMMAND: &str = r#"(component
    (core func $return (canon task.return (result (result))))
    (core module $m
        (import "" "return" (func $return (param i32)))
        (func (export "run") (result i32) (call $return (i32.const 1)) i32.const 0)
        (func (export "callback") (param i32 i32 i32) (result i32) unreachable))
    (core instance $i (instantiate $m (with "" (instance (export "return" (func $return))))))
    (func $run async (result (result)) (canon lift (core func $i "run") async (callback (core func $i "callback"))))
    (instance $r (export "run" (func $run)))
    (export "wasi:cli/run@0.3.0" (instance $r)))"#;

fn module(fields: &str, body: &str) -> String {
    format!(r#"(module {fields} (func (export "_start") {body}))"#)
}

fn command(imports: &str, version: &str) -> String {
    format!(
        r#"(component {imports}
            (core module $m (func (export "run") (result i32) i32.const 0))
            (core instance $c (instantiate $m))
            (func $run (result (result)) (canon lift (core func $c "run")))
            (instance $run (export "run" (func $run)))
            (export "wasi:cli/run@{version}" (instance $run)))"#
    )
}

#[test]
fn proposals_run_and_managed_objects_count_as_memory() {
    let block = "(type $bytes (array i8)) (type $list (struct (field (ref $bytes)) (field anyref)))";
    let new_block = "(array.new_default $bytes (i32.const 1000000))";
    let garbage = format!(
        "(local $n i32) (loop (drop {new_block})
            (br_if 0 (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 64))))"
    );
    let hoard =
        format!("(local $all anyref) (loop (local.set $all (struct.new $list {new_block} (local.get $all))) (br 0))");
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, expected) in [
        (ASYNC_COMMAND.to_owned(), 1),
        (
            module("(tag $e)", "(block $caught (try_table (catch $e $caught) (throw $e)))"),
            0,
        ),
        (module("(tag $e)", "(throw $e)"), 134),
        (module("(table 1 externref)", ""), 0),
        (
            module("(table 1 funcref) (table 1 externref) (memory 1) (memory 1)", ""),
            0,
        ),
        (module(block, &garbage), 0),
        (module(block, &hoard), 137),
    ] {
        let bytes = wat::parse_str(&text).unwrap();
        assert_eq!(check(&bytes).unwrap().kind, Kind::Command);
        std::fs::write(file.path(), bytes).unwrap();
        let (code, _, err) = output(&WorkloadSpec {
            module: file.path().to_owned(),
            memory_limit: Some(16 << 20),
            deadline_ms: Some(0),
            ..WorkloadSpec::default()
        });
        assert_eq!(code, expected, "{text}: {err}");
    }
}

#[test]
fn what_fits_into_no_pool_is_refused_when_it_is_compiled() {
    let home = tempfile::tempdir().unwrap();
    let (file, cache) = (home.path().join("app.wasm"), home.path().join("cache"));
    for (fields, words) in [
        ("(memory 1)".repeat(9), "9 memories"),
        ("(table 1 funcref)".repeat(17), "17 tables"),
        ("(table 500001 funcref)".to_owned(), "500001 elements"),
    ] {
        std::fs::write(&file, wat::parse_str(module(&fields, "")).unwrap()).unwrap();
        let error = sampan_wasm::precompile(&Default::default(), &file, None, &cache, "").unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

fn exit_code(bytes: &[u8]) -> i32 {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let module = file.path().to_owned();
    output(&WorkloadSpec {
        module,
        ..WorkloadSpec::default()
    })
    .0
}

#[test]
fn an_exit_code_may_be_above_125() {
    let import = r#"(import "wasi_snapshot_preview1" "proc_exit" (func (param i32))) (memory (export "memory") 1)"#;
    for (code, expected) in [(200, 200), (-1, 255)] {
        let text = module(import, &format!("(call 0 (i32.const {code}))"));
        assert_eq!(exit_code(&wat::parse_str(text).unwrap()), expected);
    }
}

#[test]
fn the_last_release_candidate_runs() {
    let text = ASYNC_COMMAND.replace("@0.3.0", "@0.3.0-rc-2026-03-15");
    assert_eq!(exit_code(&wat::parse_str(text).unwrap()), 1);
}

#[test]
fn a_missing_import_is_a_warning_until_it_is_called() {
    let items = r#"(export "r" (type (sub resource))) (export "f" (func))"#;
    let names = [
        "fermyon:spin/llm@2.0.0",
        "wasi:keyvalue/watcher@0.2.0-draft",
        "wasi:random/random@0.3.0-rc-2026-01-06",
    ];
    let interfaces = names.map(|name| format!(r#"(import "{name}" (instance {items}))"#));
    let function = r#"(import "env" "moon" (func))"#;
    for (text, missing, code) in [
        (command(&interfaces.concat(), "0.2.0"), names.join(", ").as_str(), 0),
        (module(function, ""), "env::moon", 0),
        (module(function, "(call 0)"), "env::moon", 134),
    ] {
        let bytes = wat::parse_str(&text).unwrap();
        assert!(check(&bytes).unwrap().warning.unwrap().ends_with(missing), "{text}");
        assert_eq!(exit_code(&bytes), code, "{text}");
    }
}

#[test]
fn the_database_interfaces_of_spin_lead_to_the_example() {
    for name in [
        "fermyon:spin/mysql@2.0.0",
        "fermyon:spin/postgres",
        "spin:postgres/postgres@4.2.0",
    ] {
        let import = format!(r#"(import "{name}" (instance (export "open" (func))))"#);
        let bytes = wat::parse_str(command(&import, "0.2.0")).unwrap();
        let warning = check(&bytes).unwrap().warning.unwrap();
        assert!(warning.contains("examples/postgres"), "{warning}");
    }
}

#[test]
fn check_agrees_with_the_linker() {
    let import = |name: &str, items: &str| format!(r#"(import "{name}" (instance {items}))"#);
    let importing = |name: &str, items: &str| command(&import(name, items), "0.2.0");
    let (now, other) = (r#"(export "now" (func (result u64)))"#, r#"(export "other" (func))"#);
    let bucket = r#"(export "bucket" (type (sub resource)))"#;
    let config = r#"(type $e (variant (case "upstream" string) (case "io" string))) (export "error" (type $error (eq $e)))
        (export "get" (func (param "key" string) (result (result (option string) (error $error)))))"#;
    let both = ["", "-rc-2026-03-15"]
        .map(|end| import(&format!("wasi:clocks/monotonic-clock@0.3.0{end}"), now))
        .concat();
    let engine = WorkloadEngine::new(None, Pool::of(1)).unwrap();
    for (text, refusal) in [
        (importing("wasi:clocks/monotonic-clock@0.2.3", now), ""),
        (importing("wasi:clocks/monotonic-clock@0.3.1", now), ""),
        (importing("wasi:config/store@0.2.0-draft", config), ""),
        (importing("wasi:config/store@0.2.0-draft-2024-09-27", config), ""),
        (importing("wasi:keyvalue/store@0.2.0-draft2", bucket), ""),
        (
            importing("acme:only/types", r#"(type $n u8) (export "n" (type (eq $n)))"#),
            "",
        ),
        (
            module(r#"(import "wasi_unstable" "sched_yield" (func (result i32)))"#, ""),
            "",
        ),
        (command(&both, "0.2.0"), ""),
        (importing("wasi:clocks/monotonic-clock@0.2.0", other), "`other`"),
        (importing("wasi:clocks/wall-clock@0.2.0", now), "`now`"),
        (command("", "0.2.0-rc-2023-10-18"), "its exports: wasi:cli/run@0.2.0-rc"),
        (module(r#"(import "env" "a" (memory 1))"#, ""), "env::a"),
        (module("(memory 1 1 shared)", ""), "shared memories"),
        (module("(memory 1 (pagesize 1))", ""), "custom page sizes"),
        ("(module)".to_owned(), "`_start`"),
    ] {
        let bytes = wat::parse_str(&text).unwrap();
        let checked = check(&bytes).inspect(|checked| assert_eq!(checked.warning, None));
        let checked = checked.map(|checked| checked.kind).map_err(|error| error.to_string());
        assert_eq!(checked.is_ok(), refusal.is_empty(), "{text}: {checked:?}");
        assert_eq!(
            checked.clone().ok(),
            engine.load_bytes(&bytes).ok().map(|program| program.kind()),
            "{text}"
        );
        assert!(
            checked.clone().err().unwrap_or_default().contains(refusal),
            "{checked:?}"
        );
    }
    for (name, kind) in [
        ("command", Kind::Command),
        ("http", Kind::Server),
        ("service", Kind::Server),
    ] {
        let bytes = std::fs::read(guests::workload(name)).unwrap();
        assert_eq!(check(&bytes).unwrap().kind, kind);
        assert!(check(&bytes[..bytes.len() / 2]).is_err());
    }
}

/// A linker of components cannot list its interfaces, so the test cannot compare them itself.
#[test]
fn the_interfaces_of_wasi_are_listed_for_this_version_of_wasmtime() {
    let lock = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../Cargo.lock")).unwrap();
    assert!(
        lock.contains("name = \"wasmtime-wasi\"\nversion = \"52."),
        "compare kernel/node/wasm/src/imports/wasi.rs and kernel/node/wasm-host/src/linking.rs with the functions \
         `add_to_linker` of the new wasmtime-wasi and wasmtime-wasi-http, then raise the version in this test"
    );
}
