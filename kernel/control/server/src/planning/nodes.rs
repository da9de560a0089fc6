//! The ideal nodes of a plan, and what else acts outside of the servers.
//!
//! On a node that is ready, a new pod becomes ready once it has its objects, a deleted one ends, and volumes are created and
//! erased at once. A pod that is not ready when the plan begins stays so. Programs in pods remove their finalizers.
//! No Job ends by itself, so none has a deadline, and no CronJob starts further ones. The deleted pod of a Job fails.
use super::{pod_needs, workloads};
use sampan_api::{
    Key, Object, Operation, Plan, Write, definition,
    plan::Deletion,
    pod_model::{conditions, is_finished},
    storage,
    time::Timestamp,
    views::{
        CronJobSpec, JobSpec, PersistentVolumeSpec, PersistentVolumeStatus, PodCondition, PodStatus, VolumeDataStatus,
    },
};
use sampan_replica::{ReplicaHandle, origin};
use sampan_state::{Event, EventKind, Snapshot, node_of};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::{Duration, Instant},
};

/// Keeps a pod until its Job has counted its end.
const JOB_TRACKING: &str = "batch.kubernetes.io/job-tracking";

/// The finalizers that servers and built-in plugins remove, beside those with Sampan's domain.
const SIMULATED_FINALIZERS: [&str; 8] = [
    "kubernetes",
    "foregroundDeletion",
    "orphan",
    JOB_TRACKING,
    "kubernetes.io/pv-protection",
    "kubernetes.io/pvc-protection",
    "kubernetes.io/vac-protection",
    definition::FINALIZER,
];

/// The time that plugins have to remove any other finalizer, before it counts as that of a program in a pod.
const FINALIZER_DELAY: Duration = Duration::from_secs(60);

/// The addresses of new pods come from ranges that no cluster uses.
const FIRST_IPV4: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);
const FIRST_IPV6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

#[derive(Default)]
pub struct IdealNodes {
    /// The pods that have got their node in the fork and have not started, each with what it waits for.
    pub starting: BTreeMap<Key, String>,
    /// Jobs and CronJobs, and the terminating pods, volumes and snapshots that may need their node.
    changed: BTreeSet<Key>,
    /// The objects with foreign finalizers, and when these are removed.
    finalizing: BTreeMap<Key, Instant>,
    /// Each with an object that had it.
    pub removed_finalizers: BTreeMap<String, Key>,
    started: u32,
    /// The revision that the nodes have last looked at.
    seen: u64,
}

fn is_foreign(finalizer: &str) -> bool {
    let domain = finalizer.split('/').next().unwrap_or_default();
    !SIMULATED_FINALIZERS.contains(&finalizer) && !domain.ends_with("sampan.dev")
}

pub fn is_node_ready(name: &str, state: &Snapshot) -> bool {
    let node = state.get(&Key::new("nodes", "", name));
    node.is_some_and(|node| conditions::is_true(&node.field_value("status"), "Ready"))
}

impl IdealNodes {
    pub fn note(&mut self, events: &[Arc<Event>], now: Instant) {
        for event in events.iter().filter(|event| event.kind != EventKind::Deleted) {
            let key = &event.key;
            let meta = &event.object.metadata;
            let before = event.previous.as_deref();
            let is_deleting = meta.deletion_timestamp.is_some();
            // A finalizer that holds an object already is not about to go.
            let begins_deletion =
                is_deleting && before.is_none_or(|before| before.metadata.deletion_timestamp.is_none());
            if begins_deletion && meta.finalizers.iter().any(|finalizer| is_foreign(finalizer)) {
                self.finalizing.insert(key.clone(), now + FINALIZER_DELAY);
            }

            match &*key.resource {
                "pods" if !is_deleting && before.and_then(node_of).is_none() && node_of(&event.object).is_some() => {
                    self.starting.insert(key.clone(), String::new());
                }
                "pods" if !is_deleting => {}
                "pods" | "jobs.batch" | "cronjobs.batch" | storage::VOLUMES | storage::SNAPSHOTS => {
                    self.changed.insert(key.clone());
                }
                _ => {}
            }
        }
    }

    pub fn due(&self) -> Option<Instant> {
        self.finalizing.values().min().copied()
    }

    /// Does what is due, and returns whether the state has changed.
    pub fn act(&mut self, replica: &ReplicaHandle) -> bool {
        let state = replica.snapshot();
        let now = Timestamp::from_millis(replica.now_millis());
        let mut writes = Vec::new();
        let due: Vec<_> = self.finalizing.extract_if(.., |_, due| *due <= replica.now()).collect();
        writes.extend(due.into_iter().filter_map(|(key, _)| self.finalize(key, &state)));

        let mut readiness = BTreeMap::new();
        let mut is_ready = |node: String| {
            *readiness
                .entry(node)
                .or_insert_with_key(|node| is_node_ready(node, &state))
        };
        for key in std::mem::take(&mut self.changed) {
            let Some(object) = state.get(&key) else { continue };
            let node = node_of(&object).or_else(|| object.metadata.labels.get(storage::NODE_LABEL).cloned());
            let operation = match &*key.resource {
                "jobs.batch" | "cronjobs.batch" => without_timer(&object),
                _ => node.is_some_and(&mut is_ready).then(|| serve(&object)).flatten(),
            };
            writes.extend(operation.map(|operation| Write::new(key, operation)));
        }

        if std::mem::replace(&mut self.seen, state.revision()) != state.revision() {
            for (key, _) in std::mem::take(&mut self.starting) {
                let Some(pod) = state.get(&key).filter(|pod| workloads::is_running(pod)) else {
                    continue;
                };
                let node = node_of(&pod).unwrap_or_default();
                let away = (!is_ready(node.clone())).then(|| format!("the node {node} is not ready"));
                match away.or_else(|| {
                    pod_needs::missing_settings(&pod, &state).or_else(|| pod_needs::unbound_claim(&pod, &state))
                }) {
                    Some(why) => drop(self.starting.insert(key, why)),
                    None => writes.push(Write::new(key, self.start(&pod, now))),
                }
            }
        }

        let commit = || replica.commit_blocking(writes.into_iter().map(Plan::from).collect());
        // The revision tells whether anything was written.
        let _ = origin::blocking_scope(origin::of_component("node"), commit);
        replica.shared_snapshot().revision() > state.revision()
    }

    fn finalize(&mut self, key: Key, state: &Snapshot) -> Option<Write> {
        let finalizers = state.get(&key)?.metadata.finalizers.to_vec();
        let (foreign, kept): (Vec<String>, Vec<String>) = finalizers.into_iter().partition(|name| is_foreign(name));
        self.removed_finalizers
            .extend(foreign.into_iter().map(|name| (name, key.clone())));
        Some(Write::new(
            key,
            Operation::Merge(json!({"metadata": {"finalizers": kept}})),
        ))
    }

    fn start(&mut self, pod: &Object, now: Timestamp) -> Operation {
        let mut all = conditions::all(&pod.field_value("status")).to_vec();
        for kind in ["PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready"] {
            let holds = PodCondition::builder()
                .type_(kind)
                .status("True")
                .last_transition_time(now.to_string());
            conditions::set(&mut all, holds.build());
        }

        self.started += 1;
        let ipv4 = Ipv4Addr::from_bits(FIRST_IPV4.to_bits() + self.started);
        let ipv6 = Ipv6Addr::from_bits(FIRST_IPV6.to_bits() + u128::from(self.started));
        Operation::MergeStatus(json!({"status": {
            "phase": "Running", "conditions": all, "startTime": now, "podIP": ipv4, "podIPs": [{"ip": ipv4}, {"ip": ipv6}],
        }}))
    }
}

/// Returns what its node writes about a terminating pod, a volume or a snapshot.
fn serve(object: &Object) -> Option<Operation> {
    let meta = &object.metadata;
    if object.kind == "Pod" {
        let has_ended = is_finished(PodStatus::new(&object.field_value("status")).phase());
        if !has_ended && meta.finalizers.iter().any(|finalizer| finalizer == JOB_TRACKING) {
            return Some(Operation::MergeStatus(json!({"status": {"phase": "Failed"}})));
        }

        let has_grace = meta.deletion_grace_period_seconds.is_some_and(|seconds| seconds > 0);
        return has_grace.then(|| {
            Operation::Delete(Deletion {
                uid: meta.uid.clone(),
                final_: true,
                ..Deletion::default()
            })
        });
    }

    let data = if meta.deletion_timestamp.is_some() && meta.annotations.contains_key(storage::DELETE_DATA) {
        VolumeDataStatus::builder().deleted(true)
    } else {
        // A snapshot's status has `data`, too.
        let known = PersistentVolumeStatus::new(&object.field_value("status"))
            .data()
            .bytes();
        let known = known.and_then(|bytes| u64::try_from(bytes).ok());
        let wanted =
            storage::bytes(PersistentVolumeSpec::new(&object.field_value("spec")).capacity().json()).unwrap_or(1);
        known
            .is_none_or(|known| known < wanted)
            .then(|| VolumeDataStatus::builder().bytes(wanted))?
    };
    Some(Operation::MergeStatus(json!({"status": {"data": data.build()}})))
}

/// Returns the write that takes the deadline from a Job, or the schedule from a CronJob.
fn without_timer(object: &Object) -> Option<Operation> {
    let spec = object.field_value("spec");
    let patch = match object.kind.as_str() {
        "CronJob" => (!CronJobSpec::new(&spec).suspend()).then(|| json!({"suspend": true})),
        _ => spec
            .get(JobSpec::ACTIVE_DEADLINE_SECONDS.name)
            .map(|_| json!({"activeDeadlineSeconds": null})),
    };
    Some(Operation::Merge(json!({"spec": patch?})))
}
