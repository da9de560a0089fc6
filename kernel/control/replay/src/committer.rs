//! The checks of the state machine on bindings, and those of the scheduling loop on victims, for simulations.
use super::cluster::Cluster;
use sampan_api::pod_model::tolerations::Toleration;
use sampan_sandbox::scheduler::{Amount, Effect, Node, Pod, PodClass, Taint, Unplaced};
use sampan_scheduling::{CORDON, NOT_READY, PlacementError};

/// Returns whether the state machine would accept a binding: the node exists, the pod tolerates its taints, and there is
/// room.
pub fn may_bind(world: &Cluster, class: &PodClass, node: u32) -> bool {
    let Some(node) = world.node(node) else {
        return false;
    };
    if taints(world, node).any(|taint| !tolerates(class, &taint)) {
        return false;
    }
    let mut after = world.asked_of(node.id);
    after.count(class, true);
    let all = node.allocatable;
    let extended = |name: u32| {
        node.extended
            .iter()
            .find(|one| one.name == name)
            .map_or(0, |one| one.amount)
    };
    let is_short = (after.milli_cpu > all.milli_cpu && class.requests.milli_cpu > 0)
        || (after.memory > all.memory && class.requests.memory > 0)
        || (after.ephemeral_storage > all.ephemeral_storage && class.requests.ephemeral_storage > 0)
        || after.pods > node.pods;
    let lacks = |one: &Amount| after.extended.get(&one.name).copied().unwrap_or_default() > extended(one.name);
    !is_short && !class.extended.iter().any(|one| one.amount > 0 && lacks(one))
}

/// Returns the taints that exclude pods, including those implied for cordoned nodes and for nodes that are not ready.
fn taints(world: &Cluster, node: &Node) -> impl Iterator<Item = Taint> {
    let own = node
        .taints
        .iter()
        .filter(|taint| taint.effect != Effect::PreferNoSchedule);
    let implied = [(node.unschedulable, CORDON), (!node.ready, NOT_READY)];
    let implied = implied.into_iter().filter(|(has, _)| *has).map(|(_, key)| Taint {
        key: world.symbol(key).unwrap_or(u32::MAX),
        value: 0,
        effect: Effect::NoSchedule,
    });
    own.copied().chain(implied)
}

fn tolerates(class: &PodClass, taint: &Taint) -> bool {
    class.tolerations.iter().any(|one| {
        let key = one.key;
        let value = one.value;
        let effect = one.effect;
        Toleration { key, value, effect }.tolerates(taint.key, taint.value, taint.effect)
    })
}

/// Checks that victims are on the nominated node, and have a lower priority than the pod that preempts them.
pub fn victims(world: &Cluster, pod: &Pod, decision: &Unplaced) -> Result<(), PlacementError> {
    if decision.nominated != 0 && world.node(decision.nominated).is_none() {
        return Err(PlacementError::UnknownNode(decision.nominated()));
    }
    let Some(class) = world.class(pod.class) else {
        return Ok(());
    };
    if !class.may_preempt && !decision.victims.is_empty() {
        return Err(PlacementError::MustNotPreempt(pod.id()));
    }
    for id in decision.victims() {
        let Some(victim) = world.bound(id.0).filter(|victim| victim.node == decision.nominated) else {
            return Err(PlacementError::VictimElsewhere(id));
        };
        let priority = world.class(victim.class).map_or(0, |class| class.priority);
        if priority >= class.priority {
            return Err(PlacementError::VictimNotLower(id));
        }
    }
    Ok(())
}
