//! Runs a fixed budget of seeds and seeds that reach rare situations, and checks that runs are deterministic.
use sim::{Options, Scenario, Summary, run};

/// Number of seeds in the budget, which take about twenty seconds on one core.
const BUDGET: u64 = 20;

fn all(seeds: impl Iterator<Item = u64>) -> Summary {
    let held = |seed| run(&Options::seed(seed)).unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    seeds.map(held).fold(Summary::default(), |total, one| total.plus(&one))
}

/// Checks that each seed passes and meets the scenario. A change to the simulator or to the replica may end the latter.
#[track_caller]
fn assert_met(scenario: Scenario, seeds: &[u64]) {
    let scenarios = |seed: &u64| (*seed, all([*seed].into_iter()).scenarios);
    let met: Vec<_> = seeds.iter().map(scenarios).collect();
    assert!(
        met.iter().all(|(_, scenarios)| scenarios.contains_key(&scenario)),
        "not every seed meets {scenario:?}; they meet {met:?}\n\
         find others: cargo run --release -p sim -- --seeds 0..1500 --keep-going --find {scenario}"
    );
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
    assert_met(Scenario::NoVoterLeft, &[1, 26]);
}

/// Raft panics if a leader has applied its own removal and is then told that its last entries are on disk.
#[test]
fn a_removed_leader_can_persist_its_last_entries() {
    assert_met(Scenario::RemovedLeaderPersists, &[241]);
}

/// Raft would let a removed leader continue: it would accept no proposals, and its heartbeats would prevent an election.
#[test]
fn a_removed_leader_steps_down() {
    assert_met(Scenario::RemovedLeaderStepsDown, &[43, 58]);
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
