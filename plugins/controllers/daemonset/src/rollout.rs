//! The next step of a DaemonSet: the nodes that get a pod, and the pods that are deleted.
use crate::placement::{self, Eligibility};
use sampan_sdk::{
    Value,
    controller::{Object, Plan, Query, Snapshot},
    serde_json::json,
    views::{DaemonSetSpec, DaemonSetStatus, ObjectMeta, Pod, PodSpec, RollingUpdateDaemonSet},
};
use std::collections::BTreeMap;
use workload::{
    MAX_BATCH, nonzero,
    ownership::Dependents,
    pods::{Availability, is_due_for_replacement, is_live, is_ready},
    revisions::{self, History},
    scaled,
};

/// The fields to read of each pod.
const POD: &[&str] = &[
    "metadata",
    "spec.nodeName",
    "spec.affinity.nodeAffinity",
    "status.phase",
    "status.conditions",
];

/// A node and the set's pods for it.
#[derive(Default)]
struct NodePods {
    eligibility: Eligibility,
    /// The live pod of the newest revision.
    new: Option<Object>,
    /// The live pod of an older revision.
    old: Option<Object>,
    /// Duplicates, and pods that have ended or are being deleted.
    others: Vec<Object>,
}

impl NodePods {
    fn live(&self) -> impl Iterator<Item = &Object> {
        self.old.iter().chain(&self.new)
    }
}

#[derive(Default)]
struct Step<'a> {
    /// Names of nodes.
    create: Vec<&'a str>,
    delete: Vec<&'a Object>,
}

/// A DaemonSet with its nodes, pods and revisions.
pub struct Rollout<'a> {
    set: &'a Object,
    availability: Availability<'a>,
    history: History<'a>,
    /// The manifest of new pods, without a node.
    pod: Value,
    nodes: BTreeMap<String, NodePods>,
}

impl<'a> Rollout<'a> {
    /// Reads and adopts the pods and revisions. `None` if that fills the plan.
    pub fn read(set: &'a Object, snapshot: &dyn Snapshot, now_ms: u64, plan: &mut Plan) -> Option<Self> {
        let pods = Dependents {
            owner: set,
            resource: "pods",
            fields: POD,
            may_adopt: &|pod| is_live(pod) && placement::node_of(pod).is_some(),
        };
        let mut pods = pods.claim(snapshot, plan)?;
        let history = History::record(set, snapshot, plan)?;

        let hash = revisions::hash_of(&history.newest);
        let mut pod = placement::pod(set);
        pod[Pod::METADATA][ObjectMeta::LABELS][revisions::LABEL] = json!(hash);

        let mut nodes: BTreeMap<String, NodePods> = BTreeMap::new();
        for node in snapshot.list(&Query::all("nodes").only(&["metadata.labels", "spec.taints"])) {
            let eligibility = placement::eligibility(Pod::new(&pod).spec(), &node);
            nodes.entry(node.key.name).or_default().eligibility = eligibility;
        }

        // Of duplicates, the first one stays.
        pods.sort_by_cached_key(|pod| {
            (
                !is_ready(pod),
                placement::bound_node(PodSpec::new(pod.spec())).is_none(),
                pod.created_ms(),
            )
        });
        for pod in pods {
            let name = placement::node_of(&pod).unwrap_or_default();
            let node = nodes.entry(name.to_owned()).or_default();
            let place = if revisions::of_pod(&pod) == hash {
                &mut node.new
            } else {
                &mut node.old
            };
            if place.is_none() && is_live(&pod) && node.eligibility != Eligibility::Excluded {
                *place = Some(pod);
            } else {
                node.others.push(pod);
            }
        }

        Some(Rollout {
            set,
            availability: Availability { owner: set, now_ms },
            history,
            pod,
            nodes,
        })
    }

    /// Plans the next step.
    pub fn advance(&self, plan: &mut Plan) {
        let mut step = Step::default();
        for pod in self.nodes.values().flat_map(|node| &node.others) {
            if is_live(pod) || is_due_for_replacement(pod, self.set, self.availability.now_ms, plan) {
                step.delete.push(pod);
            }
        }

        let strategy = DaemonSetSpec::new(self.set.spec()).update_strategy();
        let limit = |field| scaled(&strategy.rolling_update().json()[field], self.eligible().count());
        match limit(RollingUpdateDaemonSet::MAX_SURGE) {
            _ if strategy.type_() == "OnDelete" => self.keep_one(&mut step),
            None | Some(0) => {
                self.keep_one(&mut step);
                self.delete_old(limit(RollingUpdateDaemonSet::MAX_UNAVAILABLE).unwrap_or(1), &mut step);
            }
            Some(max_surge) => self.surge(max_surge, &mut step),
        }
        self.write(step, plan);

        let live = || self.nodes.values().flat_map(NodePods::live);
        let has_pods = |name: &str| live().any(|pod| revisions::of_pod(pod) == revisions::hash_of(name));
        self.history.prune(has_pods, plan);
        self.availability.requeue(live(), plan);
        self.status(plan);
    }

    fn eligible(&self) -> impl Iterator<Item = (&String, &NodePods)> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.eligibility == Eligibility::Eligible)
    }

    fn is_served(&self, node: &NodePods) -> bool {
        node.live().any(|pod| self.availability.is_available(pod))
    }

    /// Keeps one pod on each node. A new one waits until the former is gone, which may hold ports and files of the node.
    fn keep_one<'s>(&'s self, step: &mut Step<'s>) {
        for (name, node) in self.eligible() {
            match (&node.old, &node.new) {
                (None, None) if node.others.is_empty() => step.create.push(name),
                (Some(old), Some(new)) if self.availability.is_available(new) => step.delete.push(old),
                (Some(_), Some(new)) => step.delete.push(new),
                _ => {}
            }
        }
    }

    /// Deletes the old pods that are not available, and others while fewer nodes than the limit lack an available pod.
    fn delete_old<'s>(&'s self, max_unavailable: usize, step: &mut Step<'s>) {
        let unavailable = self.eligible().filter(|(_, node)| !self.is_served(node)).count();
        let old = self
            .eligible()
            .filter_map(|(_, node)| node.old.as_ref().filter(|_| node.new.is_none()));
        let (available, broken): (Vec<_>, Vec<_>) = old.partition(|pod| self.availability.is_available(pod));
        step.delete.extend(broken);
        step.delete
            .extend(available.into_iter().take(max_unavailable.saturating_sub(unavailable)));
    }

    /// Starts new pods beside the old ones on a limited number of nodes, and deletes an old pod once the new one is available.
    fn surge<'s>(&'s self, max_surge: usize, step: &mut Step<'s>) {
        let mut surging = 0;
        let mut waiting = Vec::new();
        for (name, node) in self.eligible() {
            match (&node.old, &node.new) {
                (None, Some(_)) => {}
                (Some(old), Some(new)) => {
                    surging += 1;
                    if self.availability.is_available(new) || !is_ready(old) {
                        step.delete.push(old);
                    }
                }
                // A failed pod still counts towards `maxSurge`, or a broken template would reach all nodes.
                (_, None) if !node.others.iter().all(Object::is_deleting) => surging += 1,
                (_, None) if self.is_served(node) => waiting.push(name.as_str()),
                (_, None) => step.create.push(name),
            }
        }
        step.create
            .extend(waiting.into_iter().take(max_surge.saturating_sub(surging)));
    }

    /// Adds a batch of the step to the plan. Its writes trigger the next plan.
    fn write(&self, mut step: Step<'_>, plan: &mut Plan) {
        step.create.truncate(MAX_BATCH);
        step.delete.truncate(MAX_BATCH);

        step.delete.iter().for_each(|pod| plan.delete(pod));
        for node in &step.create {
            plan.create(
                "pods",
                &self.set.key.namespace,
                placement::pinned(self.pod.clone(), node),
            );
        }

        if !step.delete.is_empty() {
            plan.normal(
                self.set,
                "SuccessfulDelete",
                format!("Deleted {} pod(s)", step.delete.len()),
            );
        }
        if !step.create.is_empty() {
            plan.normal(
                self.set,
                "SuccessfulCreate",
                format!("Created {} pod(s)", step.create.len()),
            );
        }
    }

    fn status(&self, plan: &mut Plan) {
        let count = |counts: &dyn Fn(&NodePods) -> bool| self.eligible().filter(|(_, node)| counts(node)).count();
        let has_pod = |node: &NodePods| node.live().chain(&node.others).any(is_live);
        let desired = self.eligible().count();
        let available = count(&|node| self.is_served(node));

        let status = DaemonSetStatus::builder()
            .observed_generation(self.set.generation())
            .desired_number_scheduled(desired)
            .current_number_scheduled(count(&has_pod))
            .number_misscheduled(self.nodes.values().filter(|node| has_pod(node)).count() - count(&has_pod))
            .number_ready(count(&|node| node.live().any(is_ready)))
            .number_available(nonzero(available))
            .number_unavailable(nonzero(desired - available))
            .updated_number_scheduled(nonzero(count(&|node| node.new.is_some() && node.old.is_none())));
        plan.patch_status(self.set, status.build());
    }
}
