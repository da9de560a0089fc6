//! One policy in three languages: each must answer a trace byte for byte like the policy in Rust, run natively.
use crate::authors::bench::{ok, run, sampan};
use apart::Apart;
use harness::{
    guests,
    paths::root,
    tools::{find, have},
};
use sampan_sdk::{
    scheduler::Engine,
    testing::placing::{Native, Trace, run as put_through},
};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Builds a plugin of `plugins/` and returns the path of its core module.
fn built(name: &str) -> PathBuf {
    // With its default features, the SDK is compiled already.
    guests::build("plugins", "wasm32-unknown-unknown", &[name, "sampan-sdk"]).join(format!("{name}.wasm"))
}

/// A trace in which some pods do not fit anywhere, and the native answers of `apart` to it.
struct Expected {
    dir: tempfile::TempDir,
}

impl Expected {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let trace = Trace::generate(5, 20, 1200);
        let mut policy = Native::<Engine<Apart>>::new("{}").unwrap();
        let report = put_through(&trace, &mut policy).unwrap();
        assert!(report.placed > 300 && report.refused > 100, "{report:?}");
        assert!(report.answers.contains("anti-affinity") && report.answers.contains("for its group"));
        fs::write(dir.path().join("trace.jsonl"), trace.write()).unwrap();
        fs::write(dir.path().join("answers.txt"), report.answers).unwrap();
        Expected { dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs `plugin test` with a component or a core module, and compares its answers with the native ones.
    fn hold_against(&self, language: &str, file: &Path) {
        let mut command = sampan("plugin test --fuzz 5");
        command.arg(file).arg("--trace").arg(self.path("trace.jsonl"));
        let output = ok(command.arg("--expect").arg(self.path("answers.txt")));
        println!("{language}: {output}");
        assert!(output.contains("apart 0.1.0: Most free memory first"), "{output}");
        assert!(
            output.contains("the same decisions as in") && output.contains("fuzz         5 seeds"),
            "{output}"
        );
    }
}

#[test]
fn a_policy_in_rust_with_the_sdk_answers_like_the_native_one() {
    Expected::new().hold_against("Rust", &built("apart"));
}

#[test]
fn a_policy_in_c_without_the_sdk_answers_like_the_native_one() {
    if !have(&["clang", "wasm-ld", "/usr/lib/wasm32-wasi/libc.a"]) {
        return;
    }
    let expected = Expected::new();
    header(expected.dir.path());
    let module = expected.path("apart-c.wasm");
    let mut clang = test_support::programs::command("clang");
    clang.args([
        "--target=wasm32-wasi",
        "-mexec-model=reactor",
        "-O2",
        "-Wall",
        "-Wextra",
        "-Werror",
        "-I",
    ]);
    clang
        .arg(expected.dir.path())
        .arg("-o")
        .arg(&module)
        .arg(root().join("examples/scheduler/apart.c"));
    ok(clang.args(["scheduler.c", "scheduler_component_type.o"].map(|name| expected.path(name))));
    expected.hold_against("C", &module);
}

/// Generates the C bindings, as `wit-bindgen c` does.
fn header(dir: &Path) {
    let mut resolve = wit_bindgen_core::wit_parser::Resolve::default();
    resolve.push_path(root().join("wit/lifecycle")).unwrap();
    let (package, _) = resolve.push_path(root().join("wit/scheduler/0.2")).unwrap();
    let world = resolve.select_world(&[package], Some("scheduler")).unwrap();
    let mut files = wit_bindgen_core::Files::default();
    let mut generator = wit_bindgen_c::Opts::default().build();
    generator.generate(&mut resolve, world, &mut files).unwrap();
    for (name, bytes) in files.iter() {
        fs::write(dir.join(name), bytes).unwrap();
    }
}

#[test]
fn a_policy_in_python_without_the_sdk_answers_like_the_native_one() {
    let Some(tool) = find("componentize-py") else { return };
    let expected = Expected::new();
    let wit = expected.path("wit");
    fs::create_dir_all(wit.join("deps/lifecycle")).unwrap();
    fs::copy(root().join("wit/scheduler/0.2/world.wit"), wit.join("world.wit")).unwrap();
    let lifecycle = "lifecycle/lifecycle.wit";
    fs::copy(root().join("wit").join(lifecycle), wit.join("deps").join(lifecycle)).unwrap();
    // A copy, because Python writes its cache beside the source.
    fs::copy(root().join("examples/scheduler/apart.py"), expected.path("apart.py")).unwrap();
    let component = expected.path("apart-py.wasm");
    let mut python = Command::new(tool);
    python.args(["-q", "--no-default-registries", "-d"]).arg(&wit).args([
        "-w",
        "scheduler",
        "componentize",
        "--stub-wasi",
        "apart",
        "-p",
    ]);
    ok(python.arg(expected.dir.path()).arg("-o").arg(&component));
    expected.hold_against("Python", &component);
}

#[test]
fn plugin_test_refuses_invalid_input() {
    let expected = Expected::new();
    let fails = |words: &str, file: &Path| {
        let output = run(sampan(&format!("plugin test {words}")).arg(file));
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let rubbish = expected.path("answers.txt");
    assert!(fails("", &rubbish).contains("not a WebAssembly component"));
    assert!(fails("", &expected.path("none.wasm")).contains("cannot read"));
    let job = built("job");
    let printed = fails("--nodes 5", &job);
    assert!(printed.contains("are for schedulers"), "{printed}");
    let printed = fails("", &job);
    assert!(printed.contains("there is no object of [jobs.batch"), "{printed}");
    let apart = built("apart");
    let printed = fails("--seed 5 --nodes 20 --pods 600 --expect /dev/null", &apart);
    assert!(printed.contains("line 1: \"<the end>\" against \"pod 1: "), "{printed}");
    let trace = expected.path("bad.jsonl");
    fs::write(&trace, "{\"node\": {\"name\": \"a\", \"cpus\": 3}}\n").unwrap();
    let printed = fails(&format!("--trace {}", trace.display()), &apart);
    assert!(
        printed.contains("bad.jsonl: line 1: ") && printed.contains("cpus"),
        "{printed}"
    );
    let config = fails("--plugin-config {", &apart);
    assert!(config.contains("--plugin-config is not JSON"), "{config}");
}
