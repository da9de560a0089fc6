//! Runs the plugin natively on simulated clusters. `sampan plugin test --expect` compares the component's decisions
//! with these.
use policy_name::PolicyName;
use sampan_sdk::{
    scheduler::Engine,
    testing::placing::{Native, Trace, fuzz, run},
};

type Policy = Native<Engine<PolicyName>>;

/// Uses the default trace of `sampan plugin test`.
#[test]
fn decisions_are_valid() {
    let report = run(&Trace::generate(1, 100, 2000), &mut Policy::new("{}").unwrap()).unwrap();
    assert_eq!(report.problems, Vec::<String>::new());
    std::fs::write(concat!(env!("CARGO_TARGET_TMPDIR"), "/answers.txt"), report.answers).unwrap();
}

#[test]
fn decisions_do_not_depend_on_the_order_of_updates() {
    for seed in 0..20 {
        fuzz(seed, || Policy::new("{}")).unwrap();
    }
}
