//! Tests of the queue's order, back-off and groups.
use super::*;
use sampan_sandbox::scheduler::ClassId;

/// Returns the requirements of a group without bound pods.
fn alone(group: &Group) -> GroupRequirements {
    GroupRequirements {
        bound: 0,
        least: group.least,
        timeout: None,
    }
}

fn info(priority: i32, group: Option<Group>) -> Arc<PodInfo> {
    Arc::new(PodInfo {
        class: ClassId(1),
        scheduler: "default-scheduler".into(),
        gated: false,
        priority,
        may_preempt: true,
        pinned: None,
        group,
        refused: None,
    })
}

fn numbers(pods: &[PodId]) -> Vec<u32> {
    pods.iter().map(|id| id.0).collect()
}

fn take(queue: &mut Queue, most: usize, now: Instant) -> Vec<u32> {
    numbers(&queue.take(most, now, alone).pods)
}

#[test]
fn priority_first_then_arrival() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    for (id, priority) in [(1, 0), (2, 5), (3, 0), (4, 5)] {
        queue.put(PodId(id), &info(priority, None));
    }
    assert_eq!(take(&mut queue, 3, now), [2, 4, 1]);
    assert_eq!(take(&mut queue, 3, now), [3]);
    queue.again(PodId(4));
    queue.again(PodId(2));
    assert_eq!(take(&mut queue, 3, now), [2, 4], "in their places");
}

#[test]
fn a_parked_pod_waits_for_news_that_helps_and_its_back_off() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    queue.put(PodId(1), &info(0, None));
    take(&mut queue, 1, now);
    queue.park(
        PodId(1),
        ClusterEvents::CAPACITY_FREED.and(ClusterEvents::NODE_ADDED),
        now,
    );
    queue.wake(ClusterEvents::NODE_CHANGED.and(ClusterEvents::POD_BOUND));
    let later = now + MAX_RETRY_DELAY * 2;
    assert!(take(&mut queue, 1, later).is_empty(), "that does not help");
    queue.wake(ClusterEvents::CAPACITY_FREED);
    assert!(take(&mut queue, 1, now).is_empty(), "too early");
    assert_eq!(take(&mut queue, 1, now + MIN_RETRY_DELAY), [1]);
    queue.park(PodId(1), ClusterEvents::CAPACITY_FREED, now);
    assert_eq!(queue.next_due(), Some(now + UNSCHEDULABLE_TIMEOUT));
    assert_eq!(
        take(&mut queue, 1, now + UNSCHEDULABLE_TIMEOUT),
        [1],
        "whatever happens"
    );
}

#[test]
fn back_off_doubles() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    queue.put(PodId(1), &info(0, None));
    for seconds in [1, 2, 4, 8, 10, 10] {
        assert_eq!(take(&mut queue, 1, now + MAX_RETRY_DELAY), [1]);
        queue.back_off(PodId(1), now);
        assert_eq!(queue.next_due(), Some(now + Duration::from_secs(seconds)));
    }
}

#[test]
fn another_shape_is_tried_at_once_and_the_same_is_no_news() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    queue.put(PodId(1), &info(0, None));
    take(&mut queue, 1, now);
    queue.park(PodId(1), ClusterEvents::CAPACITY_FREED, now);
    queue.put(PodId(1), &info(0, None));
    assert!(take(&mut queue, 1, now).is_empty(), "the same pod again");
    queue.put(PodId(1), &info(1, None));
    assert_eq!(take(&mut queue, 1, now), [1]);
}

#[test]
fn a_held_pod_waits_for_another_plugin() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    queue.put(PodId(1), &info(0, None));
    take(&mut queue, 1, now);
    queue.hold(PodId(1));
    queue.wake(ClusterEvents(!0));
    assert_eq!((take(&mut queue, 1, now), queue.next_due()), (vec![], None));
    queue.retry_all();
    assert_eq!(take(&mut queue, 1, now), [1]);
}

#[test]
fn another_plugin_is_asked_at_once_for_all_pods_and_their_back_off_begins_anew() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    for id in 1..=4 {
        queue.put(PodId(id), &info(0, None));
    }
    for _ in 0..4 {
        assert_eq!(take(&mut queue, 4, now + MAX_RETRY_DELAY), [1, 2, 3, 4]);
        (1..=4).for_each(|id| queue.back_off(PodId(id), now));
    }
    take(&mut queue, 4, now + MAX_RETRY_DELAY);
    queue.back_off(PodId(1), now);
    queue.park(PodId(2), ClusterEvents::CAPACITY_FREED, now);
    // The built-in scheduler does not support this one.
    queue.park(PodId(3), ClusterEvents::POLICY_CHANGED, now);
    queue.hold(PodId(4));
    assert!(take(&mut queue, 4, now).is_empty());
    queue.retry_all();
    assert_eq!(take(&mut queue, 4, now), [1, 2, 3, 4]);
    queue.back_off(PodId(1), now);
    assert_eq!(queue.next_due(), Some(now + MIN_RETRY_DELAY));
}

#[test]
fn a_group_is_taken_as_a_whole_once_enough_are_there() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    let group = Group {
        namespace: "default".into(),
        name: "g".into(),
        least: 3,
    };
    queue.put(PodId(1), &info(0, Some(group.clone())));
    queue.put(PodId(2), &info(9, None));
    queue.put(PodId(3), &info(0, Some(group.clone())));
    let taken = queue.take(9, now, alone);
    assert_eq!((numbers(&taken.pods), taken.groups), (vec![2], vec![]));
    assert_eq!(taken.incomplete, [(PodId(1), 2), (PodId(3), 2)]);
    assert_eq!(queue.next_due(), None, "it waits for more");
    queue.put(PodId(4), &info(5, Some(group.clone())));
    queue.put(PodId(5), &info(1, None));
    // A group may exceed the size of a call, and takes the position of its pod with the highest priority.
    let taken = queue.take(2, now, alone);
    assert_eq!(numbers(&taken.pods), [4, 1, 3]);
    let all = PodGroup {
        first: 0,
        count: 3,
        least: 3,
    };
    assert_eq!(taken.groups, [all]);
    // With two bound pods, one more is enough.
    queue.remove(PodId(1));
    queue.remove(PodId(3));
    queue.again(PodId(4));
    let taken = queue.take(1, now, |group| GroupRequirements {
        bound: 2,
        ..alone(group)
    });
    assert_eq!((numbers(&taken.pods), taken.groups[0].least), (vec![4], 1));
}

#[test]
fn a_hurried_pod_skips_its_backoff_unless_it_waits_for_something_else() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    for id in [1, 2, 3] {
        queue.put(PodId(id), &info(0, None));
    }
    take(&mut queue, 3, now);
    queue.park(PodId(1), ClusterEvents::CAPACITY_FREED, now);
    queue.back_off(PodId(2), now);
    queue.hold(PodId(3));
    assert!(take(&mut queue, 3, now).is_empty());
    for id in [1, 2, 3] {
        queue.skip_backoff(PodId(id));
    }
    assert_eq!(take(&mut queue, 3, now), [1, 2]);
}

#[test]
fn a_group_is_tried_for_its_time_and_then_left_alone_for_a_while() {
    let (mut queue, now) = (Queue::default(), Instant::now());
    let group = Group {
        namespace: "default".into(),
        name: "g".into(),
        least: 2,
    };
    let second = Duration::from_secs(1);
    let needs = |group: &Group| GroupRequirements {
        timeout: Some(30 * second),
        ..alone(group)
    };
    queue.put(PodId(1), &info(0, Some(group.clone())));
    queue.take(9, now, needs);
    assert_eq!(queue.next_due(), None, "one of two: it is not tried");
    queue.put(PodId(2), &info(0, Some(group.clone())));
    for at in [0, 20] {
        assert_eq!(queue.take(9, now + at * second, needs).pods, [1, 2].map(PodId));
        queue.park(PodId(1), ClusterEvents::NODE_ADDED, now);
        queue.park(PodId(2), ClusterEvents::NODE_ADDED, now);
        queue.wake(ClusterEvents::NODE_ADDED);
    }
    // The timeout runs from the first attempt.
    assert_eq!(queue.give_up(now + 29 * second), None);
    let over = now + 30 * second;
    assert_eq!(queue.give_up(over), Some((group.clone(), vec![PodId(1), PodId(2)])));
    queue.wake(ClusterEvents(!0));
    assert!(take(&mut queue, 9, over + 9 * second).is_empty(), "whatever the news");
    let again = over + MAX_RETRY_DELAY;
    assert_eq!(queue.next_due(), Some(again));
    assert_eq!(
        queue.take(9, again, needs).pods,
        [1, 2].map(PodId),
        "and a time of its own again"
    );
    assert_eq!(queue.give_up(again + 29 * second), None);
    // A group that was placed has no timeout.
    queue.placed(PodId(1));
    assert_eq!(queue.give_up(again + 60 * second), None);
}
