//! The next step of a StatefulSet: pods are created upwards, and deleted and updated downwards.
use crate::{
    claims,
    identity::{self, spec},
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Snapshot},
    views::{RollingUpdateStatefulSetStrategy, StatefulSetStatus},
};
use std::{collections::BTreeMap, ops::Range};
use workload::{
    MAX_BATCH, nonzero,
    ownership::Dependents,
    pods::{Availability, is_due_for_replacement, is_live, is_ready},
    revisions::{self, History},
    scaled,
};

/// The fields to read of each pod.
const POD: &[&str] = &["apiVersion", "kind", "metadata", "status.phase", "status.conditions"];

/// Retry delay for an ordinal that waits for an object whose changes may not trigger the set.
const RETRY_DELAY_MS: u64 = 5000;

/// A StatefulSet with its pods and revisions.
pub struct Rollout<'a> {
    set: &'a Object,
    snapshot: &'a dyn Snapshot,
    availability: Availability<'a>,
    history: History<'a>,
    /// The pods by their ordinals.
    pods: BTreeMap<i64, Object>,
    ordinals: Range<i64>,
    is_ordered: bool,
}

impl<'a> Rollout<'a> {
    /// Reads and adopts the pods and revisions. `None` if that fills the plan.
    pub fn read(set: &'a Object, snapshot: &'a dyn Snapshot, now_ms: u64, plan: &mut Plan) -> Option<Self> {
        let ordinal = |pod: &Object| identity::ordinal_of(set, pod.name());
        let pods = Dependents {
            owner: set,
            resource: "pods",
            fields: POD,
            may_adopt: &|pod| !pod.is_deleting() && ordinal(pod).is_some(),
        };
        let pods = pods.claim(snapshot, plan)?.into_iter();
        Some(Rollout {
            set,
            snapshot,
            availability: Availability { owner: set, now_ms },
            history: History::record(set, snapshot, plan)?,
            pods: pods.filter_map(|pod| Some((ordinal(&pod)?, pod))).collect(),
            ordinals: identity::ordinals(set),
            is_ordered: spec(set).pod_management_policy() != "Parallel",
        })
    }

    /// Plans the next step.
    pub fn advance(&self, plan: &mut Plan) {
        let created = self.create_missing(plan);
        for (_, pod) in self.members() {
            if is_due_for_replacement(pod, self.set, self.availability.now_ms, plan) {
                self.delete(pod, plan);
            }
        }
        self.scale_down(plan);
        if spec(self.set).update_strategy().type_() != "OnDelete" {
            self.update(created, plan);
        }
        claims::update(self.set, &self.pods, self.snapshot, plan);

        let has_pods = |revision: &str| self.pods.values().any(|pod| revisions::of_pod(pod) == revision);
        self.history
            .prune(|revision| revision == self.current() || has_pods(revision), plan);
        self.availability.requeue(self.pods.values(), plan);
        self.status(plan);
    }

    fn replicas(&self) -> usize {
        usize::try_from(self.ordinals.end - self.ordinals.start).unwrap_or(0)
    }

    /// Returns the pods that should exist, lowest ordinal first.
    fn members(&self) -> impl DoubleEndedIterator<Item = (&i64, &Object)> {
        self.pods.range(self.ordinals.clone())
    }

    /// Returns how many ordinals lack an available pod.
    fn unavailable(&self) -> usize {
        self.replicas()
            - self
                .members()
                .filter(|(_, pod)| self.availability.is_available(pod))
                .count()
    }

    /// Returns the last revision that was rolled out to all pods.
    fn current(&self) -> &str {
        let current = StatefulSetStatus::new(self.set.status()).current_revision();
        let current = Some(current).filter(|name| self.history.older_template(name).is_some());
        current.unwrap_or(&self.history.newest)
    }

    /// Returns the lowest ordinal that gets the newest revision.
    fn partition(&self) -> i64 {
        self.ordinals.start + spec(self.set).update_strategy().rolling_update().partition()
    }

    fn is_updated(&self, pod: &Object) -> bool {
        revisions::of_pod(pod) == self.history.newest
    }

    /// Creates missing pods and claims. Returns the number of pods that it creates or has to wait for.
    fn create_missing(&self, plan: &mut Plan) -> usize {
        let mut missing = 0;
        for ordinal in self.ordinals.clone() {
            let pod = self.pods.get(&ordinal);
            match pod {
                None => {
                    self.create(ordinal, plan);
                    missing += 1;
                }
                Some(pod) if is_live(pod) && pod.phase() == "Pending" => {
                    claims::create_missing(self.set, ordinal, self.snapshot, plan);
                }
                Some(_) => {}
            }
            let is_available = pod.is_some_and(|pod| self.availability.is_available(pod));
            if is_full(plan) || (self.is_ordered && !is_available) {
                break;
            }
        }
        missing
    }

    fn create(&self, ordinal: i64, plan: &mut Plan) {
        let set = self.set;
        let name = identity::pod_name(set, ordinal);
        let namesake = self.snapshot.get(&Key::new("pods", &set.key.namespace, &name));
        if let Some(other) = namesake.or_else(|| claims::awaited(set, ordinal, self.snapshot)) {
            let message = format!(
                "Pod {name} is created once the existing {}/{} is gone",
                other.key.resource,
                other.name()
            );
            plan.warning(set, "FailedCreate", message);
            return plan.requeue_after(&set.key, RETRY_DELAY_MS);
        }

        claims::create_missing(set, ordinal, self.snapshot, plan);
        let revision = if ordinal < self.partition() {
            self.current()
        } else {
            &self.history.newest
        };
        let template = self.history.older_template(revision).unwrap_or(spec(set).template());
        plan.create(
            "pods",
            &set.key.namespace,
            identity::pod(set, ordinal, revision, template),
        );
        plan.normal(set, "SuccessfulCreate", format!("Created pod {name}"));
    }

    fn delete(&self, pod: &Object, plan: &mut Plan) {
        if !pod.is_deleting() && !is_full(plan) {
            plan.delete(pod);
            plan.normal(self.set, "SuccessfulDelete", format!("Deleted pod {}", pod.name()));
        }
    }

    fn scale_down(&self, plan: &mut Plan) {
        let surplus = self
            .pods
            .iter()
            .rev()
            .filter(|(ordinal, _)| !self.ordinals.contains(ordinal));
        let mut surplus = surplus.map(|(_, pod)| pod);
        if !self.is_ordered {
            return surplus.for_each(|pod| self.delete(pod, plan));
        }
        let is_available = |pod: &Object| self.availability.is_available(pod);
        // As in Kubernetes, an unavailable pod is deleted only if all other pods are available.
        if let Some(highest) = surplus.next()
            && self.unavailable() == 0
            && (is_available(highest) || surplus.all(is_available))
        {
            self.delete(highest, plan);
        }
    }

    /// Deletes pods of older revisions, as far as `maxUnavailable` allows. The deletion of an unready pod costs no
    /// availability, so a corrected template replaces the pods of a broken one.
    fn update(&self, created: usize, plan: &mut Plan) {
        let rolling = spec(self.set).update_strategy().rolling_update();
        let limit = &rolling.json()[RollingUpdateStatefulSetStrategy::MAX_UNAVAILABLE];
        let limit = scaled(limit, self.replicas()).unwrap_or(1);
        let is_settled = self.unavailable() == 0 && self.pods.len() == self.replicas();
        let mut spare = if self.is_ordered && !is_settled {
            0
        } else {
            limit.saturating_sub(self.unavailable())
        };

        let is_underway =
            |pod: &Object| !is_live(pod) || (self.is_updated(pod) && !self.availability.is_available(pod));
        let mut underway = created + self.members().filter(|(_, pod)| is_underway(pod)).count();

        let partition = self.partition();
        let current = self.current();
        let mut is_next = true;
        for (ordinal, pod) in self.members().rev() {
            if *ordinal < partition || !is_live(pod) || self.is_updated(pod) {
                continue;
            }
            let may_go = if is_ready(pod) {
                is_next && spare > 0
            } else {
                // A pod of an abandoned rollout is deleted out of order.
                (is_next && underway < limit) || revisions::of_pod(pod) != current
            };
            if may_go {
                self.delete(pod, plan);
                spare -= usize::from(is_ready(pod));
                underway += 1;
            }
            is_next &= may_go;
        }
    }

    fn status(&self, plan: &mut Plan) {
        let count =
            |counts: &dyn Fn(&Object) -> bool| self.pods.values().filter(|pod| is_live(pod) && counts(pod)).count();
        let ready = count(&is_ready);
        let updated = count(&|pod| self.is_updated(pod));
        let is_complete = [ready, updated, self.pods.len()] == [self.replicas(); 3];
        let current = if is_complete {
            &self.history.newest
        } else {
            self.current()
        };

        let status = StatefulSetStatus::builder()
            .observed_generation(self.set.generation())
            .replicas(self.pods.len())
            .ready_replicas(nonzero(ready))
            .available_replicas(count(&|pod| self.availability.is_available(pod)))
            .current_replicas(nonzero(count(&|pod| revisions::of_pod(pod) == current)))
            .updated_replicas(nonzero(updated))
            .current_revision(current)
            .update_revision(&self.history.newest);
        plan.patch_status(self.set, status.build());
    }
}

/// Returns whether a plan has enough steps, each of which has an event. Its writes trigger the next plan.
fn is_full(plan: &Plan) -> bool {
    plan.events.len() >= MAX_BATCH
}
