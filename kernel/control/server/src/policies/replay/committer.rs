//! The checks of the state machine on bindings, and those of the scheduling loop on victims, for simulations.
use super::cluster::{ClusterModel, NodeUsage};
use crate::policies::scheduling::mirror::nodes;
use sampan_api::pod_model::tolerations::Toleration;
use sampan_sandbox::scheduler::{Amount, Effect, Node, Pod, PodClass, Taint, Unplaced};

/// Checks a binding as the state machine does: the node exists, the pod tolerates its taints, and there is room. The
/// error is the reason for a refusal.
pub fn bind(world: &ClusterModel, class: &PodClass, node: u32, asked: &NodeUsage) -> Result<(), String> {
    let Some(node) = world.node(node) else {
        return Err("the node does not exist".to_owned());
    };
    if let Some(taint) = taints(world, node).find(|taint| !tolerates(class, taint)) {
        return Err(format!(
            "{} has the taint {}",
            world.text(node.name),
            world.text(taint.key)
        ));
    }
    let mut after = asked.clone();
    after.add(class);
    let all = node.allocatable;
    let extended = |name: u32| {
        node.extended
            .iter()
            .find(|one| one.name == name)
            .map_or(0, |one| one.amount)
    };
    let short = [
        ("cpu", after.milli_cpu > all.milli_cpu && class.requests.milli_cpu > 0),
        ("memory", after.memory > all.memory && class.requests.memory > 0),
        (
            "ephemeral-storage",
            after.ephemeral_storage > all.ephemeral_storage && class.requests.ephemeral_storage > 0,
        ),
        ("pods", after.pods > node.pods),
    ];
    if let Some((what, _)) = short.into_iter().find(|(_, short)| *short) {
        return Err(format!("{} has too little {what}", world.text(node.name)));
    }
    let lacks = |one: &&Amount| after.extended.get(&one.name).copied().unwrap_or_default() > extended(one.name);
    match class.extended.iter().filter(|one| one.amount > 0).find(lacks) {
        Some(one) => Err(format!(
            "{} has too little {}",
            world.text(node.name),
            world.text(one.name)
        )),
        None => Ok(()),
    }
}

/// Returns the taints that exclude pods, including those implied for cordoned nodes and for nodes that are not ready.
fn taints(world: &ClusterModel, node: &Node) -> impl Iterator<Item = Taint> {
    let own = node
        .taints
        .iter()
        .filter(|taint| taint.effect != Effect::PreferNoSchedule);
    let implied = [(node.unschedulable, nodes::CORDON), (!node.ready, nodes::NOT_READY)];
    let implied = implied.into_iter().filter(|(has, _)| *has).map(|(_, key)| Taint {
        key: world.symbol(key).unwrap_or(u32::MAX),
        value: 0,
        effect: Effect::NoSchedule,
    });
    own.copied().chain(implied)
}

fn tolerates(class: &PodClass, taint: &Taint) -> bool {
    class.tolerations.iter().any(|one| {
        let (key, value, effect) = (one.key, one.value, one.effect);
        Toleration { key, value, effect }.tolerates(taint.key, taint.value, taint.effect)
    })
}

/// Checks that victims are on the nominated node, and have a lower priority than the pod that preempts them.
pub fn victims(world: &ClusterModel, pod: &Pod, decision: &Unplaced) -> Result<(), String> {
    if decision.nominated != 0 && world.node(decision.nominated).is_none() {
        return Err(format!(
            "it chose node number {}, which does not exist",
            decision.nominated
        ));
    }
    let Some(class) = world.class(pod.class) else {
        return Ok(());
    };
    if !class.may_preempt && !decision.victims.is_empty() {
        return Err(format!(
            "it preempts others for pod number {}, which must not preempt",
            pod.id
        ));
    }
    for id in &decision.victims {
        let Some(victim) = world.bound(*id).filter(|victim| victim.node == decision.nominated) else {
            return Err(format!("it preempts pod number {id}, which is not on that node"));
        };
        let priority = world.class(victim.class).map_or(0, |class| class.priority);
        if priority >= class.priority {
            return Err(format!("it preempts pod number {id}, which has no lower priority"));
        }
    }
    Ok(())
}
