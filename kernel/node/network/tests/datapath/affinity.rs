//! Session affinity.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_node_plugins::network::{Entry, Frontend, Pool};
use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

fn sticky(seconds: u32, inside: Pool) -> Vec<Entry> {
    entries([Frontend {
        affinity_seconds: seconds,
        ..tcp(inside)
    }])
}

fn names(lab: &Lab, client: usize, times: usize) -> BTreeSet<String> {
    let client = &lab.pods[client].namespace;
    (0..times).map(|_| ask(client, SERVICE, 80).0).collect()
}

#[test]
fn a_client_stays_with_its_backend_while_that_is_there() {
    or_skip!();
    let mut lab = Lab::of(6);
    let all: Vec<_> = lab.pods[1..].iter().map(|pod| pod.address()).collect();
    lab.set(&sticky(600, pool(&all)));
    let first = names(&lab, 0, 12);
    assert_eq!(first.len(), 1, "{first:?}");
    let chosen = first.iter().next().unwrap().clone();
    let index = chosen.strip_prefix("pod").unwrap().parse::<usize>().unwrap() - 2;
    // Other backends are added and removed.
    let two = [
        lab.pods[index].address(),
        lab.pods[if index == 1 { 2 } else { 1 }].address(),
    ];
    lab.set(&sticky(600, pool(&two)));
    assert_eq!(names(&lab, 0, 12), first);
    // A restart keeps the affinity.
    lab.open();
    let (pods, entries) = (lab.links(), sticky(600, pool(&all)));
    lab.act(|datapath| datapath.replace_with(&entries, &pods)).unwrap();
    assert_eq!(names(&lab, 0, 12), first);
    // If the backend is removed, the client gets another one, and keeps it even if the first one returns.
    let rest: Vec<_> = all
        .iter()
        .copied()
        .filter(|address| *address != lab.pods[index].address())
        .collect();
    lab.set(&sticky(600, pool(&rest)));
    let second = names(&lab, 0, 12);
    assert!(second.len() == 1 && second != first, "{second:?}");
    lab.set(&sticky(600, pool(&all)));
    assert_eq!(names(&lab, 0, 12), second);
}

#[test]
fn the_affinity_of_a_client_expires() {
    or_skip!();
    let mut lab = Lab::of(9);
    let all: Vec<_> = lab.pods[1..].iter().map(|pod| pod.address()).collect();
    lab.set(&sticky(1, pool(&all)));
    // The timeout counts from the last connection.
    let (mut begun, mut last) = (Instant::now(), Instant::now());
    let mut seen = BTreeSet::new();
    let deadline = begun + Duration::from_secs(60);
    while begun.elapsed() < Duration::from_millis(2500) {
        let asked = Instant::now();
        assert!(asked < deadline, "the connections take too long");
        let backend = names(&lab, 0, 1);
        // If this thread was delayed, the affinity may have expired rightly.
        if last.elapsed() > Duration::from_millis(900) {
            (begun, seen) = (asked, BTreeSet::new());
        }
        last = asked;
        seen.extend(backend);
        thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(seen.len(), 1, "{seen:?}");
    // Each draw returns the same one of the eight backends with a probability of 1 in 8.
    let gets_another = |_| {
        thread::sleep(Duration::from_millis(1300));
        names(&lab, 0, 1) != seen
    };
    assert!((0..12).any(gets_another), "{seen:?}");
}
