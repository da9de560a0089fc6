//! Tests scheduler policies without a cluster, natively or as a WebAssembly component. The kernel's side of the
//! contract is simulated.
//!
//! [`cluster`] is for tests of single cases. A [`Trace`] has nodes and pods that come and go, from a seed or a file;
//! [`run`] runs a policy on it and returns a report. [`fuzz`] finds answers that depend on the order in which the
//! policy received changes.
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::placing::{Native, Trace, fuzz, run}};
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
//! assert_eq!(fuzz(1, || Native::<Engine<Mine>>::new("{}")), Ok(()));
//! ```
//!
//! Nodes and pods are described by their shapes, in code or as the lines of a trace:
//!
//! ```
//! use sampan_sdk::testing::{node, placing::{Step, Trace}, pod};
//!
//! let gpu = node("gpu-1").milli_cpu(8000).label("zone", "a").taint("gpu", "", "NoSchedule");
//! assert_eq!((gpu.milli_cpu, gpu.pods, gpu.taints.len()), (8000, 110, 1));
//!
//! let training = pod().memory(8 << 30).node_selector("zone", "a").tolerates("gpu");
//! assert_eq!((training.milli_cpu, training.tolerations.len()), (100, 1));
//!
//! let trace = Trace::read(r#"{"node": {"name": "a"}}"#).unwrap();
//! assert_eq!(trace.steps, [Step::Node(node("a"))]);
//! assert_eq!(Trace::read(&trace.write()), Ok(trace));
//! ```
//!
//! With a [`Kernel`], a test makes each call itself:
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::{node, placing::{Kernel, Native, Subject}, pod}};
//! # #[derive(Default)]
//! # struct Mine;
//! # impl Scheduler for Mine {
//! #     fn describe() -> Description { description("mine", "1.0.0", "") }
//! #     fn score(&self, _: &Pod<'_>, _: &Node<'_>) -> i64 { 0 }
//! # }
//!
//! let mut kernel = Kernel::default();
//! let mut subject = Native::<Engine<Mine>>::new("{}").unwrap();
//! let a = kernel.put_node(&node("a"));
//! let pods = [kernel.waiting(1, &pod())];
//! kernel.sync(&mut subject).unwrap();
//! let problems = kernel.apply(&pods, &subject.place(&pods, &[]).unwrap(), 0);
//! assert!(problems.is_empty() && kernel.pods_on(a).count() == 1);
//! ```
mod cluster;

pub use cluster::{Cluster, cluster};
pub use scheduler_harness::{
    Finding, Kernel, NodeShape, PodShape, Report, Step, Subject, TaintShape, TolerationShape, Trace, fuzz, node, pod,
    run,
};

use crate::scheduler::{
    Policy,
    types::{Changes, Explanation, Placement, Pod, PodGroup},
};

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
