//! Places the pods of a call one after the other, and assembles the answer.
//!
//! ```
//! use sampan_sdk::scheduler::{batch::{self, SchedulePod, ScheduleResult}, cluster::Cluster, names::Names, no_changes, types::*};
//! use sampan_sdk::testing::{node, placing::Kernel, pod};
//!
//! /// Takes the first node that has room.
//! struct FirstFit(Cluster<()>);
//!
//! impl SchedulePod for FirstFit {
//!     type Counts = ();
//!
//!     fn cluster(&mut self) -> &mut Cluster<()> {
//!         &mut self.0
//!     }
//!     fn choose(&mut self, pod: &Pod, _nominated: u32, _may_preempt: bool) -> ScheduleResult {
//!         let mirror = &self.0.mirror;
//!         let class = mirror.class(pod.class);
//!         let found = mirror.nodes().find(|node| class.is_some_and(|class| node.room.fits(&class.demand)));
//!         found.map(|node| node.id).ok_or_else(|| batch::refusal(mirror.node_count(), Vec::new()).into())
//!     }
//!     fn has_enough(&self) -> bool {
//!         false
//!     }
//! }
//!
//! # let mut kernel = Kernel::default();
//! # let (a, web) = (kernel.put_node(&node("a")), kernel.class(&pod().milli_cpu(3000)));
//! # let changes = Changes { nodes: vec![kernel.nodes[&a].clone()], classes: vec![kernel.classes[&web].clone()], ..no_changes() };
//! # let mut policy = FirstFit(Cluster::new(Names::all(), ()));
//! # policy.0.apply(changes).unwrap();
//! // The node `a` has room for one pod of the class `web`.
//! let pods = [1, 2].map(|id| Pod { id, class: web, pinned: 0 });
//! assert_eq!(batch::place(&mut policy, &pods, &[]).nodes, [a, 0]);
//! ```
use super::{
    cluster::{Cluster, EventHandler, PODS},
    hashing::Map,
    types::{Nomination, Placement, Pod, PodGroup, Refusal, Rule, TurnedDown, Unplaced},
};

/// The reasons why a pod is not placed, and the pods that are preempted for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    pub refusal: Refusal,
    /// The node that the victims are preempted on; 0 if there is none.
    pub nominated: u32,
    pub victims: Vec<u32>,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Refused {
            refusal,
            nominated: 0,
            victims: Vec::new(),
        }
    }
}

/// The result for one pod: its node, or the reasons why it has none.
pub type ScheduleResult = Result<u32, Refused>;

/// Chooses nodes for single pods. [`place`] does the rest of a call.
pub trait SchedulePod {
    /// State that is derived from the mirror.
    type Counts: EventHandler;

    fn cluster(&mut self) -> &mut Cluster<Self::Counts>;

    /// Chooses a node for a pod that is not counted anywhere. `nominated` is the node that it was nominated to, or 0.
    fn choose(&mut self, pod: &Pod, nominated: u32, may_preempt: bool) -> ScheduleResult;

    /// Returns whether this call has evaluated so many nodes that the remaining pods should wait for the next one.
    fn has_enough(&self) -> bool;
}

/// Assembles the answer of a call.
///
/// `known` maps each refusal in `placement.refusals` to its position there.
struct BatchResults {
    placement: Placement,
    known: Map<Refusal, u32>,
}

impl BatchResults {
    fn record(&mut self, said: ScheduleResult) {
        let placement = &mut self.placement;
        match said {
            Ok(node) => placement.nodes.push(node),
            Err(refused) => {
                let next = placement.refusals.len() as u32;
                let number = *self.known.entry(refused.refusal.clone()).or_insert(next);
                if number == next {
                    placement.refusals.push(refused.refusal);
                }
                placement.unplaced.push(Unplaced {
                    pod: placement.nodes.len() as u32,
                    refusal: number,
                    nominated: refused.nominated,
                    victims: refused.victims,
                });
                placement.nodes.push(0);
            }
        }
    }
}

/// Places pods in order, and counts each on its node immediately. The pods of a group are placed together or not at
/// all.
pub fn place(policy: &mut impl SchedulePod, pods: &[Pod], groups: &[PodGroup]) -> Placement {
    let mut answers = BatchResults {
        placement: Placement {
            nodes: Vec::with_capacity(pods.len()),
            unplaced: Vec::new(),
            refusals: Vec::new(),
        },
        known: Map::default(),
    };

    let mut groups: Vec<&PodGroup> = groups.iter().collect();
    groups.sort_unstable_by_key(|group| group.first);
    let mut groups = groups.into_iter().peekable();

    let mut place = 0;
    while place < pods.len() && (place == 0 || !policy.has_enough()) {
        let group = groups.next_if(|group| group.first as usize <= place);
        let size = group.map_or(0, |group| group.count as usize);
        match group {
            Some(group) if group.first as usize == place && size > 0 => {
                let members = &pods[place..pods.len().min(place.saturating_add(size))];
                let said = place_group(policy, members, group.least);
                said.into_iter().for_each(|said| answers.record(said));
                place += members.len();
            }
            Some(_) => {}
            None => {
                answers.record(place_one(policy, &pods[place], true));
                place += 1;
            }
        }
    }
    answers.placement
}

/// Places at least `least` of the pods, or none.
fn place_group(policy: &mut impl SchedulePod, pods: &[Pod], least: u32) -> Vec<ScheduleResult> {
    let mirror = &policy.cluster().mirror;
    let nomination = |pod: &Pod| mirror.nominations.get(&pod.id).cloned();
    let nominations: Vec<Nomination> = pods.iter().filter_map(nomination).collect();
    let mut said: Vec<ScheduleResult> = pods.iter().map(|pod| place_one(policy, pod, false)).collect();
    if said.iter().filter(|said| said.is_ok()).count() >= least as usize {
        return said;
    }
    let cluster = policy.cluster();
    for (pod, said) in pods.iter().zip(&mut said) {
        if said.is_ok() {
            cluster.release(pod.id);
            let alone = Refusal {
                for_its_group: true,
                ..refusal(cluster.mirror.node_count(), Vec::new())
            };
            *said = Err(alone.into());
        }
    }
    nominations
        .into_iter()
        .for_each(|nomination| cluster.mirror.nominate(nomination));
    said
}

fn place_one(policy: &mut impl SchedulePod, pod: &Pod, may_preempt: bool) -> ScheduleResult {
    let cluster = policy.cluster();
    if cluster.mirror.pod(pod.id).is_some() {
        cluster.release(pod.id);
    }
    let nominated = if cluster.mirror.nominations.is_empty() {
        None
    } else {
        cluster.mirror.drop_nomination(pod.id)
    };
    if pod.id == 0 || pod.id >= PODS || cluster.mirror.class(pod.class).is_none() {
        return Err(refusal(cluster.mirror.node_count(), Vec::new()).into());
    }
    let nominated = nominated.map_or(0, |nomination| nomination.node);
    let node = policy.choose(pod, nominated, may_preempt)?;
    policy.cluster().bind(pod.id, node, pod.class, 0);
    Ok(node)
}

/// Creates a refusal from rules and how many nodes they excluded, in any order.
pub fn refusal(nodes: usize, mut all: Vec<(Rule, u32)>) -> Refusal {
    all.sort_unstable();
    let mut turned_down: Vec<TurnedDown> = Vec::new();
    for (rule, nodes) in all {
        match turned_down.last_mut() {
            Some(last) if last.rule == rule => last.nodes += nodes,
            _ => turned_down.push(TurnedDown { rule, nodes }),
        }
    }
    Refusal {
        nodes: nodes as u32,
        turned_down,
        for_its_group: false,
    }
}
