//! Tests that a filled skeleton runs as the whole component does, and which components have a skeleton.
use super::*;
use wasmtime::{
    Config, Engine, Store,
    component::{Component, Linker},
};

/// The parts of a component that an edit changes.
#[derive(Clone, Copy)]
pub(crate) struct Version {
    pub pages: usize,
    pub letter: char,
    pub global: i32,
}

pub(crate) const FIRST: Version = Version {
    pages: 33,
    letter: 'a',
    global: 7,
};

pub(crate) const SECOND: Version = Version {
    pages: 60,
    letter: 'b',
    global: -70_000,
};

impl Version {
    /// As in Python, one module has the memory and another imports it. `state` returns a hash of memory and globals.
    ///
    /// It fails under a compiler that folds a mutable global which nothing sets, or that takes the skeleton's 33 pages for a limit.
    fn text(self) -> String {
        let Version { pages, letter, global } = self;
        let data = letter.to_string().repeat(1 << 20);
        let first = pages * 3001;
        let last = pages * PAGE - 4;
        format!(
            r#"(component
                (core module $small (memory 1) (data (i32.const 9) "small")
                    (func (export "byte") (result i64) (i64.load8_u (i32.const 10))))
                (component $inner (core module (global (mut i32) (i32.const {global}))))
                (core module $snapshot
                    (memory (export "memory") {pages})
                    (func (export "own") (result i64)
                        (if (result i64) (i32.eq (memory.size) (i32.const 60))
                            (then (i64.load (i32.const 3932152))) (else (i64.const 1))))
                    (data (i32.const {first}) "{data}") (data (i32.const 200004) "over") (data (i32.const {last}) "last"))
                (core module $code
                    (import "snapshot" "memory" (memory 33))
                    (import "small" "byte" (func $byte (result i64)))
                    (import "snapshot" "own" (func $own (result i64)))
                    (global $fixed i64 (i64.const 31))
                    (global $narrow (mut i32) (i32.const {global}))
                    (global $wide (mut i64) (i64.const {global}000000))
                    (func (export "state") (result i64) (local $at i32) (local $hash i64)
                        (local.set $hash (i64.add (global.get $wide) (i64.extend_i32_s (global.get $narrow))))
                        (loop $words
                            (local.set $hash (i64.add (i64.mul (local.get $hash) (global.get $fixed)) (i64.load (local.get $at))))
                            (local.tee $at (i32.add (local.get $at) (i32.const 8)))
                            (br_if $words (i32.lt_u (i32.shl (memory.size) (i32.const 16)))))
                        (i64.add (local.get $hash) (i64.add (call $byte) (call $own)))))
                (core instance $small (instantiate $small))
                (core instance $snapshot (instantiate $snapshot))
                (core instance $code (instantiate $code (with "snapshot" (instance $snapshot)) (with "small" (instance $small))))
                (func (export "state") (result s64) (canon lift (core func $code "state"))))"#
        )
    }

    pub fn wasm(self) -> Vec<u8> {
        wat::parse_str(self.text()).unwrap()
    }

    /// Returns the component with one place of its text changed.
    pub fn with(self, old: &str, new: &str) -> Vec<u8> {
        let text = self.text();
        assert!(text.contains(old), "{old}");
        wat::parse_str(text.replacen(old, new, 1)).unwrap()
    }
}

pub(crate) fn state(component: &Component) -> i64 {
    let engine = component.engine();
    let mut store = Store::new(engine, ());
    let instance = Linker::new(engine).instantiate(&mut store, component).unwrap();
    let state = instance.get_typed_func::<(), (i64,)>(&mut store, "state").unwrap();
    state.call(&mut store, ()).unwrap().0
}

#[test]
#[allow(unsafe_code)] // The test runs what `fill` returns.
fn the_skeleton_of_one_version_runs_as_another() {
    let mut with_bounds_checks = Config::new();
    with_bounds_checks.memory_reservation(0);
    let first = FIRST.wasm();
    let first = Skeleton::of(&first).unwrap();
    assert!(first.wasm.len() < 2000);

    for config in [Config::new(), with_bounds_checks] {
        let engine = Engine::new(&config).unwrap();
        let code = engine.precompile_component(&first.wasm).unwrap();
        let states = [FIRST, SECOND].map(|version| {
            let wasm = version.wasm();
            let skeleton = Skeleton::of(&wasm).unwrap();
            assert_eq!(skeleton.wasm, first.wasm);
            // SAFETY: it is the code of this skeleton.
            let filled = unsafe { Component::deserialize(&engine, skeleton.fill(code.clone()).unwrap()) };
            let expected = state(&Component::new(&engine, &wasm).unwrap());
            assert_eq!(state(&filled.unwrap()), expected);
            expected
        });
        assert_ne!(states[0], states[1]);
    }
}

#[test]
fn what_code_may_depend_on_stays_in_the_skeleton() {
    let first = FIRST.wasm();
    let first = Skeleton::of(&first).unwrap();
    for (old, new) in [("(i64.const 31)", "(i64.const 33)"), ("i64.mul", "i64.xor")] {
        assert_ne!(Skeleton::of(&FIRST.with(old, new)).unwrap().wasm, first.wasm, "{new}");
    }
}

#[test]
fn unusual_memories_have_no_skeleton() {
    let memory = r#"(memory (export "memory") 33)"#;
    for (old, new) in [
        (memory, r#"(memory (export "memory") 33 33)"#),
        (memory, r#"(memory (export "memory") 33) (memory 1)"#),
        (memory, r#"(import "a" "b" (memory 33)) (memory (export "memory") 33)"#),
        (memory, r#"(memory (export "memory") 32)"#),
        (
            memory,
            r#"(memory (export "memory") 9000) (data (i32.const 500000000) "far")"#,
        ),
        ("(data (i32.const 200004)", "(data"),
    ] {
        assert!(Skeleton::of(&FIRST.with(old, new)).is_none(), "{new}");
    }
    let first = FIRST.wasm();
    assert!(Skeleton::of(&first[..first.len() - 1]).is_none());
}
