//! Tests schedulers that trap, loop, take memory or answer nonsense: each gets a clear error, and a new instance works.
use crate::{ENGINE, SCHEDULER, pods, scheduler};
use sampan_api::plugin::World;
use sampan_sandbox::{CallError, Limits, scheduler::Changes};
use serde_json::Value;
use std::time::{Duration, Instant};

/// Returns the error of a behaviour. The instance must be poisoned, and others unaffected.
fn place(behaviour: &str) -> CallError {
    let loaded = scheduler(behaviour);
    let mut plugin = loaded.scheduler().unwrap();
    let error = plugin.place(&pods(1..11), &[]).unwrap_err();
    assert!(matches!(plugin.place(&pods(1..2), &[]), Err(CallError::Poisoned)));
    assert!(matches!(
        plugin.sync(0, 1, &Changes::default()),
        Err(CallError::Poisoned)
    ));
    assert_eq!(plugin.figures().traps, 1);
    // Another instance of the same plugin starts, and another plugin works.
    loaded.scheduler().unwrap().sync(0, 1, &Changes::default()).unwrap();
    assert_eq!(
        scheduler("")
            .scheduler()
            .unwrap()
            .place(&pods(1..11), &[])
            .unwrap()
            .nodes
            .len(),
        10
    );
    error
}

#[test]
fn a_trap_says_where() {
    let error = place("trap");
    let CallError::Trap(words) = &error else {
        panic!("{error}")
    };
    assert!(
        words.contains("unreachable") && words.contains("wasm backtrace") && !words.contains("coredump"),
        "{words}"
    );
}

#[test]
fn a_panic_is_reported_with_its_message() {
    let error = place("panic").to_string();
    assert!(error.starts_with("it trapped: panicked at "), "{error}");
    assert!(error.contains(": no node is left for 10 pods"), "{error}");
    assert!(!error.contains("coredump"), "{error}");
}

#[test]
fn a_loop_ends_at_the_deadline() {
    let started = Instant::now();
    let error = place("loop");
    assert!(
        matches!(error, CallError::Deadline(deadline) if deadline == Duration::from_millis(200)),
        "{error}"
    );
    assert!(started.elapsed() >= Duration::from_millis(200));
    assert_eq!(error.to_string(), "it did not end within 200 ms");
}

#[test]
fn endless_recursion_ends() {
    let error = place("recurse");
    // The guest has two stacks; its own in linear memory may overflow first.
    let ends = ["call stack exhausted", "out of bounds memory access"];
    assert!(
        matches!(&error, CallError::Trap(words) if ends.iter().any(|end| words.contains(end))),
        "{error}"
    );
}

#[test]
fn hoarding_ends_at_the_limit() {
    let error = place("memory");
    assert!(
        matches!(error, CallError::Memory(limit) if limit == 64 << 20),
        "{error}"
    );
}

#[test]
fn ten_million_assignments_are_not_taken() {
    // Enough memory for the guest to create them: the limit of the answer must hold by itself.
    let limits = Limits {
        memory: 2 << 30,
        deadline: Duration::from_secs(20),
        ..Limits::default()
    };
    let loaded = ENGINE
        .load(World::Scheduler, &SCHEDULER, &Value::String("flood".to_owned()), limits)
        .unwrap();
    let before = resident();
    let error = loaded.scheduler().unwrap().place(&pods(1..11), &[]).unwrap_err();
    assert!(
        matches!(&error, CallError::Invalid(words) if words == "it is too large: the limit is 16 MiB"),
        "{error}"
    );
    // The guest's memory is freed with the instance.
    assert!(resident().saturating_sub(before) < 300 << 20, "{before} {}", resident());
}

/// Returns the resident memory of this process in bytes.
fn resident() -> usize {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
}

#[test]
fn an_answer_that_does_not_fit_the_question_ends_the_instance() {
    let error = place("more");
    assert!(
        matches!(&error, CallError::Invalid(words) if words == "11 nodes for 10 pods"),
        "{error}"
    );
}
