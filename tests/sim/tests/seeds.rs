//! Runs a fixed budget of seeds and seeds that once failed, and checks that runs are deterministic.
#![allow(clippy::unwrap_used, reason = "a panic in a test is the test failing")]
use sim::{Options, Summary, run};

/// Number of seeds in the budget, which take about twenty seconds on one core.
const BUDGET: u64 = 20;

fn all(seeds: impl Iterator<Item = u64>) -> Summary {
    let held = |seed| run(&Options::seed(seed)).unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    seeds.map(held).fold(Summary::default(), |total, one| total.plus(&one))
}

#[test]
fn the_fixed_budget_passes() {
    let half = |first| all((first..1000 + BUDGET).step_by(2));
    let total = std::thread::scope(|scope| {
        let odd = scope.spawn(|| half(1001));
        half(1000).plus(&odd.join().unwrap())
    });
    println!("{total:#?}");
    // The budget must include enough events to be meaningful.
    assert!(total.commits > 100 && total.operations > 100);
    assert!(total.crashes > 10 && total.changes > 10 && total.snapshots > 0 && total.resumed > 10);
}

/// Raft refuses a change that leaves no voter. If one was committed, every member meets it at every start.
#[test]
fn removing_the_last_voter_is_survived() {
    all([10, 26].into_iter());
}

/// Raft panicked when a leader had applied its own removal and was then told that its last entries were on disk.
#[test]
fn a_removed_leader_can_persist_its_last_entries() {
    all([53].into_iter());
}

/// Raft let a removed leader continue: it accepted no proposals, and its heartbeats kept the others from an election.
#[test]
fn a_removed_leader_steps_down() {
    all([15, 43].into_iter());
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [7, 8] {
        let options = Options {
            steps: 6_000,
            ..Options::seed(seed)
        };
        assert_eq!(run(&options).unwrap(), run(&options).unwrap());
    }
}
