//! Checks that the simulator finds deliberate mistakes of the simulated driver.
use sim::{Fault, Options, run};

/// Seeds with which a mistake is searched for; most are found with the first.
const SEEDS: u64 = 150;

fn is_found(fault: Fault) {
    let found = (0..SEEDS).find_map(|seed| {
        let options = Options {
            fault,
            ..Options::seed(seed)
        };
        run(&options).err()
    });
    let failure = found.unwrap_or_else(|| panic!("{} was not found", fault.name()));
    assert!(
        failure.to_string().contains(&format!("--fault {}", fault.name())),
        "{failure}"
    );
}

macro_rules! mutants {
    ($($name:ident $fault:ident;)*) => {
        $(#[test]
        fn $name() {
            is_found(Fault::$fault);
        })*
    };
}

mutants! {
    messages_sent_before_persisting SendBeforePersist;
    missing_syncs SkipSync;
    a_received_snapshot_that_is_not_written ForgetCheckpoint;
    answers_before_the_commit AnswerEarly;
    answers_with_later_objects AnswerLatest;
    retries_that_are_applied_again ForgetKeys;
    proposals_made_twice ProposeTwice;
    stale_reads StaleReads;
    votes_that_are_forgotten ForgetVote;
    snapshots_without_a_result SilentSnapshots;
    repeated_events RepeatEvents;
    missing_events SkipEvents;
}
