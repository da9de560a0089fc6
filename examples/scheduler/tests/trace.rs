//! Tests the policy on random clusters: its answers are valid, and do not depend on the order of changes.
use apart::Apart;
use sampan_sdk::{
    scheduler::Engine,
    testing::placing::{Native, Trace, fuzz, run},
};

#[test]
fn a_trace_is_placed() {
    let report = run(
        &Trace::generate(1, 50, 1000),
        &mut Native::<Engine<Apart>>::new("{}").unwrap(),
    )
    .unwrap();
    assert_eq!(report.problems, Vec::<String>::new());
    assert!(report.placed > 500, "{} of 1000 are placed", report.placed);
}

#[test]
fn changes_come_to_the_same_as_everything_at_once() {
    for seed in 0..50 {
        fuzz(seed, || Native::<Engine<Apart>>::new("{}")).unwrap();
    }
}
