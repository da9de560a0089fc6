//! Plugins of the world `scheduler`, with the types of contract 0.2. Plugins of 0.1 run through an adapter.
mod adapter;
mod check;
mod ids;
mod v0_1;
mod v0_2;

pub use ids::{ClassId, NodeId, PodId};
pub use v0_2::types::{
    Amount, Bound, Budget, Changes, Effect, Explanation, HostPort, Image, Inclusion, Label, Named, Namespace, Node,
    NodeTerm, Nomination, Operator, Placement, Pod, PodClass, PodGroup, PodTerm, PreferredNode, PreferredPod, Protocol,
    Refusal, Requirement, Resources, Rule, Score, Scorer, SpreadConstraint, Taint, Toleration, TurnedDown, Unplaced,
    Unsatisfiable, Verdict,
};

pub(crate) use v0_1::SchedulerWorld as FormerWorld;
pub(crate) use v0_2::SchedulerWorld;

use crate::{CallError, Figures, instance::Instance};
use adapter::Adapter;

/// Limit of changes in one call.
pub const MAX_CHANGES: usize = 16_384;

/// Limit of pods in one call.
pub const MAX_PODS: usize = 4096;

/// Limits of the numbers that identify nodes, pods and classes.
pub const NODE_NUMBERS: u32 = 1 << 20;
pub const POD_NUMBERS: u32 = 1 << 23;
pub const CLASS_NUMBERS: u32 = 1 << 18;

/// Limits of labels, taints, images and values of a requirement; of constraints; and of terms of each kind.
pub const MAX_LABELS: usize = 64;
pub const MAX_SPREAD: usize = 16;
pub const MAX_TERMS: usize = 32;

/// An instance of a scheduler.
pub struct SchedulerPlugin(ContractVersion);

enum ContractVersion {
    First(Box<Adapter>),
    Second(Box<Instance<SchedulerWorld>>),
}

impl SchedulerPlugin {
    pub(crate) fn first(instance: Instance<FormerWorld>) -> Self {
        SchedulerPlugin(ContractVersion::First(Box::new(Adapter::new(instance))))
    }

    pub(crate) fn second(instance: Instance<SchedulerWorld>) -> Self {
        SchedulerPlugin(ContractVersion::Second(Box::new(instance)))
    }

    /// Updates the plugin's mirror from revision `base` to `next`; `base` 0 starts from an empty mirror. Takes at most
    /// [`MAX_CHANGES`].
    ///
    /// # Errors
    /// If the call fails; `Refused` if the mirror is not at `base`, or a change does not fit it.
    pub fn sync(&mut self, base: u64, next: u64, changes: &Changes) -> Result<(), CallError> {
        match &mut self.0 {
            ContractVersion::First(adapter) => adapter.sync(base, next, changes),
            ContractVersion::Second(instance) => {
                let policy = instance.world.sampan_scheduler_policy();
                instance
                    .guarded
                    .call(|store| policy.call_sync(store, base, next, changes))?
                    .map_err(CallError::refused)
            }
        }
    }

    /// Places up to [`MAX_PODS`] pods, the pods of a group together or not at all. The answer may cover only the first
    /// pods, at least one. It fits the question, but whether its nodes and victims exist is not checked.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if the answer does not fit the question.
    pub fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, CallError> {
        match &mut self.0 {
            ContractVersion::First(adapter) => adapter.place(pods, groups),
            ContractVersion::Second(instance) => {
                let policy = instance.world.sampan_scheduler_policy();
                let placed = instance.guarded.call(|store| policy.call_place(store, pods, groups))?;
                match check::placement(pods, groups, &placed) {
                    Ok(()) => Ok(placed),
                    Err(what) => Err(instance.guarded.invalid(what)),
                }
            }
        }
    }

    /// Returns the plugin's verdicts on a pod, at most `most`. Changes nothing.
    ///
    /// # Errors
    /// If the call fails; `Refused` if the plugin's contract has no explanations.
    pub fn explain(&mut self, pod: &Pod, most: u32) -> Result<Explanation, CallError> {
        match &mut self.0 {
            ContractVersion::First(_) => {
                let words = "a scheduler of contract 0.1 does not explain its decisions: build it for contract 0.2";
                Err(CallError::Refused(words.to_owned()))
            }
            ContractVersion::Second(instance) => {
                let policy = instance.world.sampan_scheduler_policy();
                let explained = instance.guarded.call(|store| policy.call_explain(store, *pod, most))?;
                match check::explanation(&explained, most) {
                    Ok(()) => Ok(explained),
                    Err(what) => Err(instance.guarded.invalid(what)),
                }
            }
        }
    }

    /// Returns true if the plugin's contract has explanations.
    pub fn explains(&self) -> bool {
        matches!(self.0, ContractVersion::Second(_))
    }

    /// Returns true if the plugin's contract has extended resources.
    pub fn receives_extended_resources(&self) -> bool {
        matches!(self.0, ContractVersion::Second(_))
    }

    pub fn figures(&self) -> Figures {
        match &self.0 {
            ContractVersion::First(adapter) => adapter.figures(),
            ContractVersion::Second(instance) => instance.guarded.figures(),
        }
    }
}
