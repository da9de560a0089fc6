//! The members as one policy sees them: which it selects, and which have been silent for too long.
use crate::{
    CLUSTERS,
    policy::{Affinity, Policy},
    problem::Problem,
    rollout::Rollout,
    templates::has_labels,
    works::work_key,
};
use federation_model::{
    NAMESPACE,
    views::{ManagedClusterSpec, WorkSpec, WorkStatus},
    worker_name,
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    time,
    views::{Condition, DeploymentStatus},
};
use serde_json::Value;

/// The default of `tolerationSeconds` and of `returnSeconds`.
const DEFAULT_SECONDS: u64 = 60;

/// An evicted member gets its replicas back in this many steps, one after each `returnSeconds`.
pub const RETURN_STEPS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Ready,
    /// Not ready. Its replicas still count, and it gets no further ones.
    Silent,
    /// Was silent for too long, and has not been ready for long enough since. Its replicas do not count.
    Evicted,
    /// Not selected, or leaving the federation.
    Excluded,
}

pub struct MemberCluster {
    pub cluster: Object,
    pub work: Option<Object>,
    pub state: State,
    /// The steps of its return that are done: none while it is evicted, and all if it never was.
    pub steps: u64,
    /// The Works of other policies with workloads that this policy is about to take over.
    pub predecessors: Vec<Object>,
    /// The Work cannot be brought up to date.
    pub is_outdated: bool,
    /// The names of all selected members. They are in each Work, so that no copy is removed on a report from before the change.
    pub selected: Value,
    is_worker_down: bool,
}

impl MemberCluster {
    /// Returns whether the policy relies on this member.
    pub fn counts(&self) -> bool {
        matches!(self.state, State::Ready | State::Silent)
    }

    /// Returns why the reports about a reachable member may be stale. A worker that is held up says so in the message of `Ready`.
    pub fn why_stale(&self) -> Option<&str> {
        if self.is_worker_down {
            return Some("its worker does not run");
        }
        let message = Condition::new(self.cluster.condition("Ready")?).message();
        (self.is_reachable() && !message.is_empty()).then_some(message)
    }

    pub fn rollout(&self, id: &str) -> Rollout<'_> {
        let report = self.status().report(id);
        Rollout {
            member: self.cluster.name(),
            manifest: self.spec().manifest(id),
            report,
            is_current: !self.is_outdated && self.is_observed() && report.current(),
        }
    }

    /// Returns the spec of the Work, and then those of its predecessors.
    pub fn specs(&self) -> impl Iterator<Item = WorkSpec<'_>> {
        self.work
            .iter()
            .chain(&self.predecessors)
            .map(|work| WorkSpec::new(work.spec()))
    }

    /// Returns whether the Work has an object that the policy no longer gives to the member.
    pub fn retains(&self, id: &str) -> bool {
        self.spec().objects().retained().contains(id)
    }

    pub fn is_reachable(&self) -> bool {
        self.cluster.has_condition("Ready", "True")
    }

    /// Returns how long a silent member can still seem ready: a period until its worker asks, one until the request times
    /// out, a second for the report, and one because conditions have whole seconds.
    fn seconds_to_notice_silence(&self) -> u64 {
        period_seconds(&self.cluster).saturating_mul(2).saturating_add(2)
    }

    /// Returns the spec of the Work, which is not set without one.
    pub fn spec(&self) -> WorkSpec<'_> {
        WorkSpec::new(self.work.as_ref().map_or(&Value::Null, Object::spec))
    }

    /// Returns the status of the Work, which is not set without one, or if the member cannot be asked.
    pub fn status(&self) -> WorkStatus<'_> {
        let work = self
            .work
            .as_ref()
            .filter(|_| self.is_reachable() && self.why_stale().is_none());
        WorkStatus::new(work.map_or(&Value::Null, Object::status))
    }

    /// Returns whether the worker has reported on the current spec of the Work.
    pub fn is_observed(&self) -> bool {
        let Some(work) = &self.work else { return false };
        *self.spec().selected_members().json() == self.selected
            && self.status().observed_generation() == Some(work.generation())
    }
}

/// Returns how often a member's worker asks it.
pub fn period_seconds(cluster: &Object) -> u64 {
    u64::try_from(ManagedClusterSpec::new(cluster.spec()).period_seconds()).unwrap_or(0)
}

/// Returns whether a `clusterAffinity` or `targetCluster` matches a member. An empty one matches all.
pub fn matches(affinity: &Affinity, cluster: &Object) -> bool {
    let is_among = |names: &[String]| names.contains(&cluster.key.name);
    (affinity.cluster_names.is_empty() || is_among(&affinity.cluster_names))
        && !is_among(&affinity.exclude)
        && has_labels(cluster, &affinity.label_selector)
}

fn is_wanted(policy: &Policy, cluster: &Object) -> bool {
    matches(&policy.spec.placement.cluster_affinity, cluster)
}

fn is_selected(policy: &Policy, cluster: &Object) -> bool {
    is_wanted(policy, cluster) && ManagedClusterSpec::new(cluster.spec()).is_joined_for(&policy.key.namespace)
}

/// Returns a problem for each member that matches a policy, but is not joined for its namespace.
pub fn not_joined(policy: &Policy, snapshot: &dyn Snapshot) -> Vec<Problem> {
    let problem = |cluster: &Object| {
        let name = cluster.name();
        let namespace = &policy.key.namespace;
        Problem::new(
            "NamespaceNotJoined",
            &format!("{name}: it is not joined for the namespace {namespace}"),
        )
    };
    let clusters = snapshot.list(&Query::all(CLUSTERS));
    clusters
        .iter()
        .filter(|one| is_wanted(policy, one) && !is_selected(policy, one))
        .map(problem)
        .collect()
}

pub fn any_ready(members: &[MemberCluster]) -> bool {
    members.iter().any(|member| member.state == State::Ready)
}

/// Returns whether an object is a DaemonSet that matches no node in any of the members that count.
pub fn have_no_nodes(members: &[MemberCluster], id: &str) -> bool {
    let mut counted = members.iter().filter(|member| member.counts());
    any_ready(members) && counted.all(|member| member.rollout(id).has_no_nodes())
}

/// Returns the members that a policy selects, as `Ready`, and the others that it has a Work for. A member whose Work is being
/// deleted is left out until that is gone.
pub fn read(policy: &Key, selects: impl Fn(&Object) -> bool, snapshot: &dyn Snapshot) -> Vec<MemberCluster> {
    let workers = snapshot.list(&Query::in_namespace("deployments.apps", NAMESPACE).only(&["status.readyReplicas"]));
    let clusters = snapshot.list(&Query::all(CLUSTERS));
    let selects = |cluster: &Object| !cluster.is_deleting() && selects(cluster);
    let selected: Value = clusters.iter().filter(|one| selects(one)).map(Object::name).collect();

    let member = |cluster: Object| {
        let work = snapshot.get(&work_key(cluster.name(), policy));
        let is_selected = selects(&cluster);
        let takes_part = work.as_ref().map_or(is_selected, |work| !work.is_deleting());
        let name = worker_name(cluster.name());
        let is_down =
            |worker: &Object| worker.name() == name && DeploymentStatus::new(worker.status()).ready_replicas() == 0;
        takes_part.then(|| MemberCluster {
            cluster,
            work,
            state: if is_selected { State::Ready } else { State::Excluded },
            steps: RETURN_STEPS,
            predecessors: Vec::new(),
            is_outdated: false,
            selected: selected.clone(),
            is_worker_down: workers.iter().any(is_down),
        })
    };
    clusters.into_iter().filter_map(member).collect()
}

/// Returns a problem for each selected member that answers, but is left out until its former Work is gone.
pub fn awaited(policy: &Policy, snapshot: &dyn Snapshot) -> Vec<Problem> {
    let is_awaited = |cluster: &&Object| {
        let key = work_key(cluster.name(), &policy.key);
        !cluster.is_deleting()
            && cluster.has_condition("Ready", "True")
            && is_selected(policy, cluster)
            && snapshot.get(&key).is_some_and(|work| work.is_deleting())
    };
    let problem = |cluster: &Object| {
        let message = format!("{}: its former objects are still being deleted", cluster.name());
        Problem::new("Terminating", &message)
    };
    let clusters = snapshot.list(&Query::all(CLUSTERS));
    clusters.iter().filter(is_awaited).map(problem).collect()
}

/// Returns the members of a policy with their states, and requeues it for the next change of one.
pub fn classify(policy: &Policy, snapshot: &dyn Snapshot, now_ms: u64, plan: &mut Plan) -> Vec<MemberCluster> {
    let mut members = read(&policy.key, |cluster| is_selected(policy, cluster), snapshot);
    let since = |member: &MemberCluster| {
        time::parse(Condition::new(member.cluster.condition("Ready")?).last_transition_time()?)
    };

    // Silence counts only while another member answers: otherwise the hub may be the one that is cut off.
    let answering = members
        .iter()
        .filter(|one| one.state == State::Ready && one.is_reachable());
    let toleration = policy.spec.failover.toleration_seconds.unwrap_or(DEFAULT_SECONDS);
    // The others may have fallen silent at the same moment, without their workers knowing yet.
    let least = answering.clone().map(MemberCluster::seconds_to_notice_silence).min();
    let toleration = toleration.max(least.unwrap_or(0));
    let return_step = policy.spec.failover.return_seconds.unwrap_or(DEFAULT_SECONDS);
    let any_ready_since = answering.filter_map(since).min();

    let mut has_lasted = |seconds: u64, times: u64, since: Option<u64>| {
        let end = since.map(|since| since.saturating_add(seconds.saturating_mul(times * 1000)));
        if let Some(end) = end.filter(|end| *end > now_ms) {
            plan.requeue_after(&policy.key, end - now_ms);
        }
        end.is_some_and(|end| end <= now_ms)
    };
    for member in members.iter_mut().filter(|member| member.state == State::Ready) {
        let silent_since = since(member).zip(any_ready_since).map(|(own, other)| own.max(other));
        let is_reachable = member.is_reachable();
        let own_since = since(member);
        member.steps = match (is_reachable, member.spec().evicted()) {
            (true, false) => RETURN_STEPS,
            (true, true) => (0..RETURN_STEPS)
                .find(|done| !has_lasted(return_step, done + 1, own_since))
                .unwrap_or(RETURN_STEPS),
            (false, false) if !has_lasted(toleration, 1, silent_since) => RETURN_STEPS,
            (false, _) => 0,
        };
        member.state = match (member.steps, is_reachable) {
            (0, _) => State::Evicted,
            (_, true) => State::Ready,
            (_, false) => State::Silent,
        };
    }
    members
}
