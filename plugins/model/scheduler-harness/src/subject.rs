//! The calls with which the harness reaches a policy.
use crate::types::{Changes, Explanation, Placement, Pod, PodGroup};
use std::time::Duration;

/// A policy under test: native, or a component that may fail.
pub trait Subject {
    /// # Errors
    /// Returns the error of the policy, or how it failed.
    fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String>;

    /// # Errors
    /// Returns how the policy failed.
    fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, String>;

    /// # Errors
    /// Returns how the policy failed.
    fn explain(&mut self, pod: &Pod, most: u32) -> Result<Explanation, String>;

    /// Returns how long the last call of `place` took, if the policy measures that itself.
    fn took(&self) -> Option<Duration> {
        None
    }
}

/// Returns an empty set of changes.
pub fn no_changes() -> Changes {
    Changes {
        symbols: Vec::new(),
        namespaces: Vec::new(),
        namespaces_gone: Vec::new(),
        budgets: Vec::new(),
        budgets_gone: Vec::new(),
        classes: Vec::new(),
        nodes_gone: Vec::new(),
        nodes: Vec::new(),
        released: Vec::new(),
        bound: Vec::new(),
        ending: Vec::new(),
        nominated: Vec::new(),
        nominated_no_more: Vec::new(),
        classes_gone: Vec::new(),
    }
}
