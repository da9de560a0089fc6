//! Tests compiling in a child process, for which this test binary is started again.
use crate::SCHEDULER;
use sampan_api::plugin::World;
use sampan_sandbox::{Compiler, Limits, LoadError, PluginEngine, compile_for_parent};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

/// The child process. Does nothing when it runs as a test.
#[test]
fn child() {
    let args: Vec<String> = std::env::args().collect();
    if let [.., purpose, parent] = &args[..]
        && parent.parse::<u32>().is_ok()
    {
        let code = compile_for_parent(&[purpose.clone(), parent.clone()]);
        assert!(
            code != 0 || std::fs::File::open("/dev/null").is_err(),
            "the compiler can open files"
        );
        std::process::exit(code.into());
    }
}

fn apart() -> Compiler {
    let exact = ["--exact", "apart::child", "--nocapture", "--test-threads=1"];
    Compiler::in_child_process(std::env::current_exe().unwrap(), exact)
}

/// A child that runs a script.
fn script(text: &str) -> Compiler {
    Compiler::in_child_process("/bin/sh", ["-c", text].map(OsString::from))
}

fn engine(compiler: Compiler, dir: &Path) -> Arc<PluginEngine> {
    PluginEngine::compiled_by(compiler, Some(dir.to_owned()), &[]).unwrap()
}

fn load(engine: &Arc<PluginEngine>, bytes: &[u8]) -> Result<String, LoadError> {
    engine
        .load(World::Scheduler, bytes, &Value::Null, Limits::default())
        .map(|loaded| loaded.description().name.clone())
}

fn files(dir: &Path) -> BTreeSet<OsString> {
    fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect()
}

#[test]
fn a_child_compiles_the_same_code_as_this_process() {
    let home = tempfile::tempdir().unwrap();
    let (here, there) = (home.path().join("here"), home.path().join("there"));
    let name = load(&engine(Compiler::default(), &here), &SCHEDULER).unwrap();
    assert_eq!(load(&engine(apart(), &there), &SCHEDULER).unwrap(), name);
    assert_eq!(files(&here), files(&there));
    let code = |dir: &Path| fs::read(dir.join(files(dir).first().unwrap())).unwrap();
    assert!(code(&here) == code(&there), "the code differs");
    // Cached code needs no child process.
    assert_eq!(load(&engine(script("exit 1"), &there), &SCHEDULER).unwrap(), name);
    // Compiling works without a directory, too.
    let none = PluginEngine::compiled_by(apart(), None, &[]).unwrap();
    assert_eq!(load(&none, &SCHEDULER).unwrap(), name);
}

#[test]
fn a_directory_that_cannot_be_used_is_done_without() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("file");
    fs::write(&file, b"").unwrap();
    load(&engine(apart(), &file.join("wasm")), &SCHEDULER).unwrap();
}

#[test]
fn errors_of_the_compiler_are_returned() {
    let home = tempfile::tempdir().unwrap();
    let bad = [b"\0asm\x0d\0\x01\0".as_slice(), &[0x63; 40]].concat();
    let words = |compiler| load(&engine(compiler, home.path()), &bad).unwrap_err();
    let (here, there) = (words(Compiler::default()), words(apart()));
    assert_eq!(here.to_string(), there.to_string());
    assert!(!there.passes(), "{there}");
    assert!(files(home.path()).is_empty(), "{:?}", files(home.path()));
}

#[test]
fn failures_of_the_child_may_pass() {
    let home = tempfile::tempdir().unwrap();
    let fails = |compiler, wanted: &str| {
        let error = load(&engine(compiler, home.path()), &SCHEDULER).unwrap_err();
        assert!(error.passes() && error.to_string().contains(wanted), "{error}");
    };
    fails(script("echo out of luck >&2; exit 1"), "exit status: 1: out of luck");
    fails(script("kill -9 $$"), "signal: 9");
    fails(
        Compiler::in_child_process("/nowhere/sampan", ["x"]),
        "cannot start the compiler: No such file",
    );
    // The child reports success, but the file still has the Wasm: the parent must notice.
    let error = load(&engine(script("exit 0"), home.path()), &SCHEDULER).unwrap_err();
    assert!(error.to_string().contains("not a WebAssembly component"), "{error}");
    assert!(files(home.path()).len() <= 1);
    // The bad cache entry is not used.
    load(&engine(apart(), home.path()), &SCHEDULER).unwrap();
}

#[test]
fn closing_wakes_callers_that_wait_for_a_child() {
    let home = tempfile::tempdir().unwrap();
    let engine = engine(script("exec sleep 600"), home.path());
    let loading = std::thread::spawn({
        let engine = engine.clone();
        move || load(&engine, &SCHEDULER)
    });
    std::thread::sleep(Duration::from_millis(300));
    assert!(!loading.is_finished());
    let begun = Instant::now();
    engine.close();
    let error = loading.join().unwrap().unwrap_err();
    assert!(error.passes() && begun.elapsed() < Duration::from_secs(5), "{error}");
}
