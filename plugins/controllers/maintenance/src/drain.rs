//! Evicts the pods of a node, by the rules of the Eviction API. Unlike `kubectl drain`, it also spares a workload without a budget.
//!
//! Keeps the invariant M2 of `docs/internals/maintenance.md`.
use crate::{
    cordon,
    status::Workload,
    workloads::{self, Count},
};
use sampan_sdk::{
    controller::{Object, Plan, Query, Snapshot},
    pod_model::eviction::{self, BUDGETS, Budget},
    time,
    views::{MaintenanceTask, PodSpec, Volume},
};
use std::collections::BTreeSet;
use workload::{budgets::protects, pods::is_ready};

/// Returns the pods of a node that have not ended.
pub fn pods_on(node: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut pods = snapshot.list(&Query::on_node(node.name()));
    pods.retain(|pod| !pod.is_finished());
    pods
}

/// Checks that no workload with data lacks a member already. One that has a budget says itself how many may be away.
pub fn check_members(pods: &[Object], snapshot: &dyn Snapshot) -> Result<(), String> {
    let is_unprotected = |pod: &&Object| is_ready(pod) && has_claim(pod) && budgets_of(pod, snapshot).is_empty();
    let members = Vec::from_iter(pods.iter().filter(is_unprotected).cloned());
    for workload in workloads::of_pods(&members, snapshot) {
        let count = Count::of(&workload, snapshot);
        if !count.is_complete() {
            return Err(format!("{}, and no PodDisruptionBudget", count.describe(&workload)));
        }
    }
    Ok(())
}

pub struct Drain<'a> {
    pub node: &'a Object,
    pub task: MaintenanceTask<'a>,
    pub workloads: &'a [Workload],
    /// The start of the drain.
    pub since_ms: u64,
    pub now_ms: u64,
    pub snapshot: &'a dyn Snapshot,
}

impl Drain<'_> {
    /// Adds the evictions that are possible now. Returns what the drain waits for as an error, until it is complete.
    pub fn advance(&self, plan: &mut Plan) -> Result<(), String> {
        let mut pods = pods_on(self.node, self.snapshot);
        pods.retain(|pod| pod.controller_ref().is_none_or(|owner| owner.kind() != "DaemonSet"));
        let (staying, leaving): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| self.stays(pod));

        // The counts of a workload or a budget are outdated after its first eviction in this plan.
        let mut touched = BTreeSet::new();
        let mut obstacle = None;
        for pod in leaving.iter().filter(|pod| !pod.is_deleting()) {
            if let Err(why) = self.evict(pod, &mut touched, plan) {
                obstacle.get_or_insert(format!("pod {} waits: {why}", path(pod)));
            }
        }
        if let Some(pod) = leaving.first() {
            return Err(obstacle.unwrap_or_else(|| format!("pod {} is stopping", path(pod))));
        }

        for workload in self.workloads.iter().filter(|workload| workload.kind != "DaemonSet") {
            let count = Count::of(workload, self.snapshot);
            if !count.is_settled() {
                return Err(count.describe(workload));
            }
        }
        self.check_staying(&staying)
    }

    /// Returns whether an eviction would lose the pod, or gain nothing.
    fn stays(&self, pod: &Object) -> bool {
        let has_come_back = pod.created_ms() > self.since_ms;
        let could_not_return = has_claim(pod) && cordon::is_of_operator(self.node);
        pod.controller().is_none() || has_come_back || could_not_return
    }

    /// Checks that the budgets of the pods that stay allow a reboot, which stops them all.
    fn check_staying(&self, pods: &[&Object]) -> Result<(), String> {
        let stopped = pods
            .iter()
            .filter(|pod| self.task.reboot() == Some(true) && is_ready(pod));
        for pod in stopped.clone() {
            for budget in budgets_of(pod, self.snapshot) {
                let count = stopped.clone().filter(|pod| protects(&budget, pod)).count();
                check_allows(&budget, count).map_err(|why| format!("pod {} would stop: {why}", path(pod)))?;
            }
        }
        Ok(())
    }

    fn evict(&self, pod: &Object, touched: &mut BTreeSet<String>, plan: &mut Plan) -> Result<(), String> {
        if has_volume(pod, Volume::EMPTY_DIR.name) && self.task.delete_empty_dir_data() != Some(true) {
            return Err("it has an emptyDir: delete the pod, or start again with --delete-emptydir-data".to_owned());
        }
        let workload = self.workloads.iter().find(|one| pod.controller() == Some(&one.uid));
        let workload = workload.filter(|_| is_ready(pod));
        let budget = self.budget_to_charge(pod)?;
        let uids = [workload.map(|one| one.uid.as_str()), budget.as_ref().map(Object::uid)];
        if uids.iter().flatten().any(|uid| touched.contains(*uid)) {
            return Ok(());
        }

        if let Some(workload) = workload {
            let count = Count::of(workload, self.snapshot);
            let has_spare = count.has_spare() && !has_claim(pod);
            if !count.is_settled() && !has_spare {
                return Err(count.describe(workload));
            }
        }
        if let Some(budget) = &budget {
            check_allows(budget, 1)?;
            plan.patch_status(budget, rules(budget).charged());
        }

        touched.extend(uids.into_iter().flatten().map(str::to_owned));
        let message = format!("Evicted for the maintenance of node {}", self.node.name());
        let now = time::format(self.now_ms);
        plan.patch_status(pod, eviction::disrupted(pod.status(), &message, &now));
        plan.delete(pod);
        Ok(())
    }

    /// Returns the budget that the eviction of a pod uses up.
    fn budget_to_charge(&self, pod: &Object) -> Result<Option<Object>, String> {
        let mut budgets = budgets_of(pod, self.snapshot);
        let Some(budget) = budgets.pop().filter(|_| eviction::is_protected(pod.phase())) else {
            return Ok(None);
        };
        if !budgets.is_empty() {
            return Err("it has more than one PodDisruptionBudget: delete all but one".to_owned());
        }

        let is_free = !is_ready(pod) && rules(&budget).exempts_unready();
        Ok((!is_free).then_some(budget))
    }
}

fn rules(budget: &Object) -> Budget<'_> {
    Budget::new(budget.generation(), budget.spec(), budget.status())
}

fn check_allows(budget: &Object, pods: usize) -> Result<(), String> {
    let rules = rules(budget);
    if rules.allows(pods) {
        return Ok(());
    }
    Err(format!(
        "the disruption budget {} needs {} healthy pods and has {}",
        budget.name(),
        rules.status.desired_healthy(),
        rules.status.current_healthy()
    ))
}

fn budgets_of(pod: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut budgets = snapshot.list(&Query::in_namespace(BUDGETS, &pod.key.namespace));
    budgets.retain(|budget| protects(budget, pod));
    budgets
}

fn has_claim(pod: &Object) -> bool {
    has_volume(pod, Volume::PERSISTENT_VOLUME_CLAIM.name)
}

fn has_volume(pod: &Object, source: &str) -> bool {
    let mut volumes = PodSpec::new(pod.spec()).volumes().iter();
    volumes.any(|volume| !volume.json()[source].is_null())
}

fn path(pod: &Object) -> String {
    format!("{}/{}", pod.key.namespace, pod.name())
}
