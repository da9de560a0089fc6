//! Tests scheduler policies without a cluster, natively or as a WebAssembly component. The kernel's side of the
//! contract is simulated.
//!
//! [`cluster`] is for tests of single cases. A [`Trace`] has nodes and pods that come and go, from a seed or a file;
//! [`run`] runs a policy on it and returns a report. [`fuzz`] finds answers that depend on the order in which the
//! policy received changes.
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::placing::{Native, Trace, run}};
//! # #[derive(Default)]
//! # struct Mine;
//! # impl Scheduler for Mine {
//! #     fn describe() -> Description { description("mine", "1.0.0", "") }
//! #     fn score(&self, _: &Pod<'_>, _: &Node<'_>) -> i64 { 0 }
//! # }
//!
//! // `Mine` is a `Scheduler`.
//! let mut subject = Native::<Engine<Mine>>::new("{}").unwrap();
//! let report = run(&Trace::generate(1, 10, 50), &mut subject).unwrap();
//! assert!(report.placed > 0 && report.problems.is_empty());
//! ```
mod cluster;
mod fuzz;
mod generate;
mod kernel;
mod run;
mod shapes;
mod trace;

pub use cluster::{Cluster, cluster};
pub use fuzz::{Finding, fuzz};
pub use kernel::Kernel;
pub use run::{Report, run};
pub use shapes::{NodeShape, PodShape, TaintShape, TolerationShape, node, pod};
pub use trace::{Step, Trace};

use std::time::Duration;

use crate::scheduler::{
    Policy,
    types::{Changes, Explanation, Placement, Pod, PodGroup},
};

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

/// A policy that runs natively.
pub struct Native<P>(pub P);

impl<P: Policy> Native<P> {
    /// Creates a policy with a config.
    ///
    /// # Errors
    /// Fails if the policy refuses the config.
    pub fn new(config: &str) -> Result<Self, String> {
        let mut policy = P::default();
        policy.configure(config)?;
        Ok(Native(policy))
    }
}

impl<P: Policy> Subject for Native<P> {
    fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String> {
        self.0.sync(base, next, changes)
    }

    fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, String> {
        Ok(self.0.place(pods, groups))
    }

    fn explain(&mut self, pod: &Pod, most: u32) -> Result<Explanation, String> {
        Ok(self.0.explain(pod, most))
    }
}
