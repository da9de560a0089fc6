//! The queue of waiting pods: ordered by priority, with back-off. Unschedulable pods are parked until an event could
//! help them.
mod group_timeouts;
#[cfg(test)]
mod tests;

use crate::{
    mirror::ClusterEvents,
    pod_spec::{Group, PodInfo},
};
use group_timeouts::GroupTimeouts;
use sampan_sandbox::scheduler::{MAX_PODS, PodGroup, PodId};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

/// Delay after the first failed attempt, doubled up to [`MAX_RETRY_DELAY`]; Kubernetes' values.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

/// A parked pod is tried again after this time, even without an event; Kubernetes' value.
const UNSCHEDULABLE_TIMEOUT: Duration = Duration::from_mins(5);

/// Position in the queue: higher priority first, then earlier arrival.
type Place = (Reverse<i32>, u64);

#[derive(Debug)]
struct QueuedPod {
    info: Arc<PodInfo>,
    place: Place,
    arrived: Instant,
    attempts: u32,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Ready,
    /// In a call that is under way.
    Taken,
    /// Not to be tried before this time.
    BackOff(Instant),
    /// Waits for one of these events, and then for the first instant, the end of its back-off. At the second instant it is
    /// retried even without an event.
    Parked(ClusterEvents, Instant, Instant),
    /// Waits until another plugin is active.
    Held,
    /// Waits for more pods of its group.
    Gathering,
}

/// The requirements of a pod group.
#[derive(Clone, Copy, Debug)]
pub struct GroupRequirements {
    /// Number of its pods that are bound.
    pub bound: u32,
    /// Minimum number of its pods: fewer are not placed.
    pub least: u32,
    /// How long it is tried before it is put aside for a while.
    pub timeout: Option<Duration>,
}

/// Pods to be placed in one call.
#[derive(Debug, Default)]
pub struct SchedulingBatch {
    pub pods: Vec<PodId>,
    pub groups: Vec<PodGroup>,
    /// Pods of incomplete groups, with the number of pods that their group has.
    pub incomplete: Vec<(PodId, u32)>,
}

/// Pods without a node, by id.
///
/// `ready`, `later` and `parked` index `pods` by state: a `Ready` pod is in `ready`, a pod in `BackOff` is in `later`, and a
/// `Parked` pod is in `later` and `parked`. `groups` has each queued pod that belongs to a group, and no empty set.
#[derive(Debug, Default)]
pub struct Queue {
    pods: HashMap<PodId, QueuedPod>,
    ready: BTreeMap<Place, PodId>,
    later: BTreeSet<(Instant, PodId)>,
    parked: HashMap<ClusterEvents, BTreeSet<PodId>>,
    groups: HashMap<Group, BTreeSet<PodId>>,
    group_timeouts: GroupTimeouts,
    arrivals: u64,
}

impl Queue {
    /// Adds a pod. If it is queued with another spec, it is tried again at once.
    pub fn put(&mut self, id: PodId, info: &Arc<PodInfo>) {
        if self.pods.get(&id).is_some_and(|known| known.info == *info) {
            return;
        }
        self.remove(id);
        self.arrivals += 1;
        let place = (Reverse(info.priority), self.arrivals);
        let waiting = QueuedPod {
            info: info.clone(),
            place,
            arrived: Instant::now(),
            attempts: 0,
            state: State::Ready,
        };
        self.ready.insert(place, id);
        self.pods.insert(id, waiting);
        if let Some(group) = &info.group {
            self.groups.entry(group.clone()).or_default().insert(id);
            self.gathered(group);
        }
    }

    /// Removes a pod.
    pub fn remove(&mut self, id: PodId) {
        self.leave(id, State::Taken);
        let Some(waiting) = self.pods.remove(&id) else { return };
        if let Some(group) = &waiting.info.group
            && let Some(members) = self.groups.get_mut(group)
        {
            members.remove(&id);
            if members.is_empty() {
                self.groups.remove(group);
                self.group_timeouts.end(group);
            }
        }
    }

    /// Removes a pod that was bound, and ends the timeout of its group.
    pub fn placed(&mut self, id: PodId) {
        if let Some(group) = self.pods.get(&id).and_then(|waiting| waiting.info.group.as_ref()) {
            self.group_timeouts.end(group);
        }
        self.remove(id);
    }

    /// Returns the number of a pod's failed attempts, and for how long it has waited.
    pub fn history(&self, id: PodId) -> Option<(u32, Duration)> {
        self.pods.get(&id).map(|pod| (pod.attempts, pod.arrived.elapsed()))
    }

    /// Returns the numbers of pods that are ready, that back off, and that wait for something to change.
    pub fn lengths(&self) -> [usize; 3] {
        let parked: usize = self.parked.values().map(BTreeSet::len).sum();
        let ready = self.ready.len();
        let backing_off = self.later.len().saturating_sub(parked);
        [ready, backing_off, self.pods.len().saturating_sub(ready + backing_off)]
    }

    /// Returns the waiting pods of a group.
    pub fn members(&self, group: &Group) -> impl Iterator<Item = PodId> {
        self.groups.get(group).into_iter().flatten().copied()
    }

    pub fn contains(&self, id: PodId) -> bool {
        self.pods.contains_key(&id)
    }

    /// Takes the next pods to place, about `most`; those of a group together. They stay known until [`Queue::remove`]
    /// or a failure is reported.
    pub fn take(&mut self, most: usize, now: Instant, needs: impl Fn(&Group) -> GroupRequirements) -> SchedulingBatch {
        self.wake_due(now);
        let mut taken = SchedulingBatch::default();
        while taken.pods.len() < most {
            let Some((_, id)) = self.ready.pop_first() else { break };
            let Some(waiting) = self.pods.get_mut(&id) else {
                continue;
            };
            waiting.state = State::Taken;
            match waiting.info.group.clone() {
                None => taken.pods.push(id),
                Some(group) => {
                    if !self.take_group(&group, needs(&group), now, &mut taken) {
                        // The group is first in the next call.
                        self.again(id);
                        break;
                    }
                }
            }
        }
        taken
    }

    /// Takes the pods of a group, if there are enough. Returns false if the call has no room for them.
    fn take_group(
        &mut self,
        group: &Group,
        needs: GroupRequirements,
        now: Instant,
        taken: &mut SchedulingBatch,
    ) -> bool {
        let held = |id: &PodId| self.pods.get(id).is_some_and(|pod| pod.state == State::Held);
        let mut members: Vec<PodId> = self.members(group).filter(|id| !held(id)).collect();
        members.truncate(MAX_PODS);
        let there = needs.bound.saturating_add(members.len() as u32);

        if there < needs.least {
            self.group_timeouts.end(group);
            for id in members {
                self.leave(id, State::Gathering);
                taken.incomplete.push((id, there));
            }
            return true;
        }
        if taken.pods.len() + members.len() > MAX_PODS {
            return false;
        }

        match needs.timeout.filter(|_| needs.bound < needs.least) {
            Some(timeout) => self.group_timeouts.begin(group, now + timeout),
            None => self.group_timeouts.end(group),
        }

        members.sort_by_key(|id| self.pods.get(id).map(|pod| pod.place));
        taken.groups.push(PodGroup {
            first: taken.pods.len() as u32,
            count: members.len() as u32,
            least: needs.least.saturating_sub(needs.bound).max(1).min(members.len() as u32),
        });
        for id in members {
            self.leave(id, State::Taken);
            taken.pods.push(id);
        }
        true
    }

    /// Returns a group whose timeout has passed, and its waiting pods. All of them back off, whatever events occur.
    pub fn give_up(&mut self, now: Instant) -> Option<(Group, Vec<PodId>)> {
        let group = self.group_timeouts.take_over(now)?;
        let waits = |id: &PodId| {
            let pod = self.pods.get(id);
            pod.is_some_and(|pod| !matches!(pod.state, State::Held | State::Taken))
        };
        let members: Vec<PodId> = self.members(&group).filter(waits).collect();
        let until = now + MAX_RETRY_DELAY;
        for id in &members {
            self.leave(*id, State::BackOff(until));
            self.later.insert((until, *id));
        }
        Some((group, members))
    }

    /// Resets the timeouts of all groups; each starts again with the group's next attempt.
    pub fn reset_group_timeouts(&mut self) {
        self.group_timeouts.clear();
    }

    /// Retries a pod after a back-off, since its binding was refused.
    pub fn back_off(&mut self, id: PodId, now: Instant) {
        let until = self.pause(id, now);
        self.leave(id, State::BackOff(until));
        if self.pods.contains_key(&id) {
            self.later.insert((until, id));
        }
    }

    /// Parks a pod that fits on no node. It is retried after one of `wake_events` and the end of its back-off.
    pub fn park(&mut self, id: PodId, wake_events: ClusterEvents, now: Instant) {
        let until = self.pause(id, now);
        let last = now + UNSCHEDULABLE_TIMEOUT;
        self.leave(id, State::Parked(wake_events, until, last));
        if self.pods.contains_key(&id) {
            self.parked.entry(wake_events).or_default().insert(id);
            self.later.insert((last, id));
        }
    }

    /// Returns a pod to its position in the queue.
    pub fn again(&mut self, id: PodId) {
        self.leave(id, State::Ready);
        if let Some(waiting) = self.pods.get(&id) {
            self.ready.insert(waiting.place, id);
        }
    }

    /// Returns whether a pod is parked or backs off.
    pub fn waits_for_retry(&self, id: PodId) -> bool {
        let waits = |waiting: &QueuedPod| matches!(waiting.state, State::BackOff(_) | State::Parked(..));
        self.pods.get(&id).is_some_and(waits)
    }

    /// Makes a waiting pod ready, without regard to its back-off.
    pub fn skip_backoff(&mut self, id: PodId) {
        if self.waits_for_retry(id) {
            self.again(id);
        }
    }

    /// Holds a pod until another plugin is active or the pod changes.
    pub fn hold(&mut self, id: PodId) {
        self.leave(id, State::Held);
    }

    fn pause(&mut self, id: PodId, now: Instant) -> Instant {
        let Some(waiting) = self.pods.get_mut(&id) else {
            return now;
        };
        let pause = sampan_tasks::backoff::delay(MIN_RETRY_DELAY, MAX_RETRY_DELAY, waiting.attempts);
        waiting.attempts += 1;
        now + pause
    }

    /// Removes a pod from the set of its current state, and gives it another state.
    fn leave(&mut self, id: PodId, next: State) {
        let Some(waiting) = self.pods.get_mut(&id) else { return };
        match std::mem::replace(&mut waiting.state, next) {
            State::Ready => drop(self.ready.remove(&waiting.place)),
            State::BackOff(until) => drop(self.later.remove(&(until, id))),
            State::Parked(wake_events, _, last) => {
                self.later.remove(&(last, id));
                if let Some(parked) = self.parked.get_mut(&wake_events) {
                    parked.remove(&id);
                    if parked.is_empty() {
                        self.parked.remove(&wake_events);
                    }
                }
            }
            State::Taken | State::Held | State::Gathering => {}
        }
    }

    /// Makes all pods ready that wait after a failed attempt, and resets their back-off and the timeouts of groups:
    /// another plugin decides, or the same one with another configuration.
    pub fn retry_all(&mut self) {
        let mut waiting = Vec::new();
        for (id, pod) in &mut self.pods {
            pod.attempts = 0;
            if matches!(pod.state, State::BackOff(_) | State::Parked(..) | State::Held) {
                waiting.push(*id);
            }
        }
        waiting.into_iter().for_each(|id| self.again(id));
        self.reset_group_timeouts();
    }

    /// Wakes the pods that these events could help: they wait only for the end of their back-off.
    pub fn wake(&mut self, cluster_events: ClusterEvents) {
        let concerned = self
            .parked
            .keys()
            .filter(|wake_events| wake_events.meets(cluster_events))
            .copied();
        for wake_events in concerned.collect::<Vec<_>>() {
            for id in self.parked.remove(&wake_events).unwrap_or_default() {
                if let Some(waiting) = self.pods.get_mut(&id)
                    && let State::Parked(_, until, last) = waiting.state
                {
                    self.later.remove(&(last, id));
                    waiting.state = State::BackOff(until);
                    self.later.insert((until, id));
                }
            }
        }
    }

    /// Checks a group again whose minimum size or timeout has changed: its pods may be enough now.
    pub fn recount(&mut self, namespace: &str, name: &str) {
        let named = self
            .groups
            .keys()
            .filter(|group| (&*group.namespace, &*group.name) == (namespace, name));
        for group in named.cloned().collect::<Vec<_>>() {
            self.group_timeouts.end(&group);
            self.gathered(&group);
        }
    }

    /// Makes the pods of an incomplete group ready to be counted again.
    fn gathered(&mut self, group: &Group) {
        let waits = |id: &PodId| self.pods.get(id).is_some_and(|pod| pod.state == State::Gathering);
        for id in self.members(group).filter(waits).collect::<Vec<_>>() {
            self.again(id);
        }
    }

    fn wake_due(&mut self, now: Instant) {
        while let Some((until, id)) = self.later.first().copied() {
            if until > now {
                break;
            }
            self.later.pop_first();
            self.again(id);
        }
    }

    /// Returns when there are pods to take (now if some are ready), or when a group's timeout passes.
    pub fn next_due(&self) -> Option<Instant> {
        if self.ready.is_empty() {
            let later = self.later.first().map(|(until, _)| *until);
            later.into_iter().chain(self.group_timeouts.next()).min()
        } else {
            Some(Instant::now())
        }
    }
}
