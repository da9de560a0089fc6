//! Creates and deletes pods, so that as many are active as the Job wants.
use crate::{
    pod::{self, Failures},
    run::{Change, FailedPod, Run, whole},
    tracking::{MAX_BATCH, ended_ms, is_tracked},
};
use sampan_sdk::{
    controller::{Object, Plan},
    views::PodSpec,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// The delay after a failed pod. It doubles with each failure in a row, up to [`MAX_BACKOFF_MS`].
const BACKOFF_MS: u64 = 10_000;
const MAX_BACKOFF_MS: u64 = 600_000;

impl<'a> Run<'a> {
    /// Creates missing pods. Returns these, and the superfluous ones.
    pub fn scale(&self, plan: &mut Plan) -> Change<'a> {
        let wanted = self.wanted();
        let deleted = self.superfluous(wanted);
        let mut change = Change {
            deleted,
            ..Change::default()
        };
        // As in Kubernetes, a plan does not both delete and create pods.
        if change.deleted.is_empty() {
            let awaited = if self.awaits_end { self.terminating.len() } else { 0 };
            let missing = wanted.saturating_sub(self.active.len() + awaited);
            change.created = self.create(plan, missing.min(MAX_BATCH));
        }
        change
    }

    /// Returns how many pods should be active.
    fn wanted(&self) -> usize {
        let parallelism = self.spec().parallelism().unwrap_or(1);
        let wanted = match self.completions {
            _ if self.is_suspended() => 0,
            Some(completions) => parallelism.min(completions - self.successes()),
            // A work queue: after the first success the running pods finish, and no new ones are created.
            None if self.successes() > 0 => whole(self.active.len()),
            None => parallelism,
        };
        usize::try_from(wanted).unwrap_or(0)
    }

    /// Returns the active pods that exceed the wanted number, and those without a completion index of their own. Bound, running,
    /// ready and older pods are kept first.
    fn superfluous(&self, wanted: usize) -> Vec<&'a Object> {
        let mut pods = self.active.clone();
        pods.sort_by_key(|pod| {
            let has_node = PodSpec::new(pod.spec()).has(PodSpec::NODE_NAME);
            let is_ready = pod.has_condition("Ready", "True");
            Reverse((has_node, pod.phase() == "Running", is_ready, Reverse(pod.created_ms())))
        });

        let mut taken = BTreeSet::new();
        let has_own_index =
            |pod: &&Object| !self.is_indexed || self.index(pod).is_some_and(|index| taken.insert(index));
        let (proper, mut superfluous): (Vec<_>, Vec<_>) = pods.into_iter().partition(has_own_index);
        superfluous.extend(proper.into_iter().skip(wanted));
        superfluous.truncate(MAX_BATCH);
        superfluous
    }

    /// Creates up to `missing` pods, unless the delay after a failure has not passed. Returns their completion indexes.
    fn create(&self, plan: &mut Plan, missing: usize) -> Vec<Option<i64>> {
        if missing == 0 {
            return Vec::new();
        }
        let last = self.last_failures();
        let (places, delay) = self.places(missing, &last);
        if let Some(delay) = delay {
            plan.requeue_after(&self.job.key, delay);
        }
        for index in &places {
            let failures = self.failed_indexes.as_ref().map(|_| {
                let failed = index.and_then(|index| last.get(&index));
                failed.map_or_else(Failures::default, |failed| Failures::after(failed.pod, &failed.failure))
            });
            plan.create("pods", &self.job.key.namespace, pod::of(self.job, *index, failures));
        }
        if !places.is_empty() {
            plan.normal(self.job, "SuccessfulCreate", format!("Created {} pod(s)", places.len()));
        }
        places
    }

    /// Returns the completion indexes of up to `missing` new pods, and how long to wait before there can be more.
    fn places(&self, missing: usize, last: &BTreeMap<i64, &FailedPod<'a>>) -> (Vec<Option<i64>>, Option<u64>) {
        // With a `backoffLimitPerIndex` each index has a delay of its own.
        if self.failed_indexes.is_none()
            && let Some(delay) = self.delay()
        {
            return (Vec::new(), Some(delay));
        }
        if !self.is_indexed {
            return (vec![None; missing], None);
        }

        let mut places = Vec::new();
        let mut delays = Vec::new();
        for index in self.free_indexes(missing) {
            let failed = last.get(&index).filter(|failed| !failed.pod.is_deleting());
            let delay = failed.and_then(|failed| {
                let failures = Failures::after(failed.pod, &failed.failure);
                delay(failures.total(), ended_ms(failed.pod), self.now_ms)
            });
            match delay {
                Some(delay) => delays.push(delay),
                None => places.push(Some(index)),
            }
        }
        (places, delays.into_iter().min())
    }

    /// Returns up to `count` completion indexes that need a pod, in ascending order.
    fn free_indexes(&self, count: usize) -> Vec<i64> {
        let terminating = self.terminating.iter().filter(|_| self.awaits_end);
        let present = self.active.iter().chain(terminating);
        let mut taken = self.completed_indexes.with(present.filter_map(|pod| self.index(pod)));
        if let Some(failed) = &self.failed_indexes {
            taken = taken.union(failed);
        }
        taken.missing(self.completions.unwrap_or(0)).take(count).collect()
    }

    /// Returns the last failed pod of each completion index that is to be tried again. It keeps the finalizer until its
    /// successor exists, which takes over the number of failures.
    pub fn last_failures(&self) -> BTreeMap<i64, &FailedPod<'a>> {
        let mut last: BTreeMap<i64, &FailedPod<'a>> = BTreeMap::new();
        let Some(given_up) = &self.failed_indexes else {
            return last;
        };
        let present = self.active.iter().filter_map(|pod| self.index(pod));
        let settled = self.completed_indexes.union(given_up).with(present);
        let order = |failed: &FailedPod<'_>| (Failures::before(failed.pod).total(), ended_ms(failed.pod));
        for failed in self.failed.iter().filter(|failed| is_tracked(failed.pod)) {
            let index = self.index(failed.pod).filter(|index| !settled.contains(*index));
            let Some(index) = index else { continue };
            let known = last.entry(index).or_insert(failed);
            if order(failed) >= order(known) {
                *known = failed;
            }
        }
        last
    }

    /// Returns the backoff delay before the next pod, from the failures since the last success. Deleted pods are replaced at
    /// once: they disappear when they are counted, so the time of their failure is lost.
    fn delay(&self) -> Option<u64> {
        let success = self.succeeded.iter().map(|pod| ended_ms(pod)).max().unwrap_or(0);
        let failed = self.failed.iter().filter(|failed| !failed.pod.is_deleting());
        let failures = failed.map(|failed| ended_ms(failed.pod));
        let failures: Vec<u64> = failures.filter(|ended_ms| *ended_ms > success).collect();
        delay(whole(failures.len()), *failures.iter().max()?, self.now_ms)
    }
}

/// Returns what is left of the delay after so many failures in a row, in milliseconds; `None` if it has passed.
fn delay(failures: i64, last_ms: u64, now_ms: u64) -> Option<u64> {
    let doublings = u32::try_from(failures - 1).unwrap_or(0).min(6);
    let until = last_ms + (BACKOFF_MS << doublings).min(MAX_BACKOFF_MS);
    until.checked_sub(now_ms).filter(|left| *left > 0)
}

#[cfg(test)]
mod tests {
    use super::delay;

    #[test]
    fn the_delay_doubles_up_to_ten_minutes() {
        assert_eq!(delay(1, 5_000, 5_000), Some(10_000));
        assert_eq!(delay(3, 5_000, 6_000), Some(39_000));
        assert_eq!(delay(100, 0, 0), Some(600_000));
        assert_eq!(delay(1, 0, 10_000), None);
    }
}
