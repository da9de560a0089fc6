//! Tests the errors of files that cannot be run.
use crate::output;
use sampan_wasm::WorkloadSpec;

fn run(bytes: &[u8]) -> (i32, String) {
    let file = tempfile::NamedTempFile::with_suffix(".wasm").unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let (code, _, err) = output(&WorkloadSpec {
        module: file.path().to_owned(),
        ..WorkloadSpec::default()
    });
    (code, err)
}

#[test]
fn errors_say_why_a_file_cannot_be_run() {
    let (code, _, err) = output(&WorkloadSpec {
        module: "/no/such.wasm".into(),
        ..WorkloadSpec::default()
    });
    assert!(
        code == 127 && err.contains("cannot run /no/such.wasm: cannot read it: No such file"),
        "{err}"
    );
    let wat = |text: &str| wat::parse_str(text).unwrap();
    let mistyped = r#"(component
        (import "wasi:clocks/wall-clock@0.2.0" (instance (export "now" (func))))
        (core module $m (func (export "run") (result i32) i32.const 0))
        (core instance $c (instantiate $m))
        (func $run (result (result)) (canon lift (core func $c "run")))
        (instance $run (export "run" (func $run)))
        (export "wasi:cli/run@0.2.0" (instance $run)))"#;
    for (bytes, words) in [
        (b"#!/bin/sh\n".to_vec(), "it is not WebAssembly"),
        (Vec::new(), "it is not WebAssembly"),
        (wat("(module)"), "without a `_start`"),
        (
            wat(r#"(module (import "env" "moon" (global i32)) (func (export "_start")))"#),
            "unknown import: `env::moon`",
        ),
        (wat("(component)"), "its exports: none"),
        (b"\0asm\x0d\0\x01\0rubbish".to_vec(), "it cannot be compiled"),
        (wat(mistyped), "wasi:clocks/wall-clock@0.2.0"),
    ] {
        let (code, err) = run(&bytes);
        assert!(code == 126 && err.contains(words), "{words}: {code} {err}");
    }
}

#[test]
fn a_module_that_was_replaced_is_not_run() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), wat::parse_str("(component)").unwrap()).unwrap();
    let digest = Some(format!("sha256:{}", "0".repeat(64)));
    let (code, _, err) = output(&WorkloadSpec {
        module: file.path().to_owned(),
        digest,
        ..WorkloadSpec::default()
    });
    assert!(code == 126 && err.contains("was damaged or replaced"), "{err}");
}
