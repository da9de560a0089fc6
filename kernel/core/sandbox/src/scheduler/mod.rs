//! Plugins of the world `scheduler`.
mod check;
mod ids;
mod world;

pub use ids::{ClassId, NodeId, PodId};
pub use world::types::{
    Amount, Bound, Budget, Changes, Effect, Explanation, HostPort, Image, Inclusion, Label, Named, Namespace, Node,
    NodeTerm, Nomination, Operator, Placement, Pod, PodClass, PodGroup, PodTerm, PreferredNode, PreferredPod, Protocol,
    Refusal, Requirement, Resources, Rule, Score, Scorer, SpreadConstraint, Taint, Toleration, TurnedDown, Unplaced,
    Unsatisfiable, Verdict,
};

pub(crate) use world::SchedulerWorld;

use crate::{CallError, Figures, instance::Instance};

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
pub struct SchedulerPlugin(pub(crate) Instance<SchedulerWorld>);

impl SchedulerPlugin {
    /// Updates the plugin's mirror from revision `base` to `next`; `base` 0 starts from an empty mirror. Takes at most
    /// [`MAX_CHANGES`].
    ///
    /// # Errors
    /// If the call fails; `Refused` if the mirror is not at `base`, or a change does not fit it.
    pub fn sync(&mut self, base: u64, next: u64, changes: &Changes) -> Result<(), CallError> {
        let policy = self.0.world.sampan_scheduler_policy();
        let synced = self
            .0
            .guarded
            .call(|store| policy.call_sync(store, base, next, changes))?;
        synced.map_err(CallError::refused)
    }

    /// Places up to [`MAX_PODS`] pods, the pods of a group together or not at all. The answer may cover only the first
    /// pods, at least one. It fits the question, but whether its nodes and victims exist is not checked.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if the answer does not fit the question.
    pub fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, CallError> {
        let policy = self.0.world.sampan_scheduler_policy();
        let placed = self.0.guarded.call(|store| policy.call_place(store, pods, groups))?;
        check::placement(pods, groups, &placed).map_err(|what| self.0.guarded.invalid(what))?;
        Ok(placed)
    }

    /// Returns the plugin's verdicts on a pod, at most `most`. Changes nothing.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if the answer has more verdicts.
    pub fn explain(&mut self, pod: &Pod, most: u32) -> Result<Explanation, CallError> {
        let policy = self.0.world.sampan_scheduler_policy();
        let explained = self.0.guarded.call(|store| policy.call_explain(store, *pod, most))?;
        check::explanation(&explained, most).map_err(|what| self.0.guarded.invalid(what))?;
        Ok(explained)
    }

    pub fn figures(&self) -> Figures {
        self.0.guarded.figures()
    }
}
