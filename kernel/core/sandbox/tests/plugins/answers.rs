//! Tests which answers of schedulers are accepted.
use crate::{pods, scheduler};
use sampan_sandbox::{
    CallError,
    scheduler::{Changes, Placement, PodGroup, SchedulerPlugin},
};

fn plugin(behaviour: &str) -> SchedulerPlugin {
    scheduler(behaviour).scheduler().unwrap()
}

/// Returns the answer for three pods, of which the last two are a group that needs both.
fn place(behaviour: &str) -> Result<Placement, String> {
    let group = PodGroup {
        first: 1,
        count: 2,
        least: 2,
    };
    let mut plugin = plugin(behaviour);
    let placed = plugin.place(&pods(1..4), &[group]);
    placed.map_err(|error| match error {
        CallError::Invalid(words) => {
            assert!(matches!(plugin.place(&pods(1..2), &[]), Err(CallError::Poisoned)));
            words
        }
        error => panic!("{error}"),
    })
}

#[test]
fn answers_that_fit_are_taken() {
    assert_eq!(place("place").unwrap().nodes, [1, 2, 3]);
    assert_eq!(place("").unwrap().unplaced.len(), 3);
    assert_eq!(place("first").unwrap().nodes, [1], "for the first alone");
}

#[test]
fn answers_that_do_not_fit_the_question_are_rubbish() {
    for (behaviour, words) in [
        ("nothing", "no answer for any of 3 pods"),
        ("more", "4 nodes for 3 pods"),
        ("silent", "pod 2 has neither a node nor a reason"),
        ("order", "a reason for pod 2 where pod 0 has no node"),
        ("located", "a reason for pod 0, which has a node"),
        ("refusal", "refusal 7 of 1 for pod 0"),
        ("chatty", "4 refusals for 3 pods without a node"),
        ("nowhere", "victims for pod 0 without a nominated node"),
        ("twice", "pod 9 is a victim twice"),
        ("half", "the answer ends after 2 pods, within a group"),
        ("some", "1 places for a group that needs 2"),
    ] {
        assert_eq!(place(behaviour).unwrap_err(), words, "{behaviour}");
    }
}

#[test]
fn it_explains_at_most_as_much_as_was_asked_for() {
    let mut pod = pods(1..2).remove(0);
    pod.pinned = 5;
    let explained = plugin("").explain(&pod, 2).unwrap();
    assert_eq!((explained.node, explained.verdicts.len()), (5, 1));
    assert_eq!(explained.verdicts[0].total, 3);
    let error = plugin("chatty").explain(&pod, 2).unwrap_err();
    assert!(
        matches!(&error, CallError::Invalid(words) if words == "3 verdicts where 2 were asked for"),
        "{error}"
    );
}

#[test]
fn refused_changes_have_the_plugins_message() {
    let mut plugin = plugin("told");
    plugin.sync(0, 1, &Changes::default()).unwrap();
    let changes = Changes {
        released: vec![1, 2],
        ..Changes::default()
    };
    let error = plugin.sync(1, 2, &changes).unwrap_err();
    assert!(
        matches!(&error, CallError::Refused(words) if words == "0 bound, 2 released"),
        "{error}"
    );
}
