//! Tests scheduler policies without a cluster. The kernel's side of the contract is simulated.
//!
//! The SDK offers the harness for native policies, and has its examples in `sampan_sdk::testing::placing`.
//! `sampan plugin test` runs components in it.
mod fuzz;
mod generate;
mod kernel;
mod run;
mod shapes;
mod subject;
mod trace;

pub use fuzz::{Finding, fuzz};
pub use kernel::{Kernel, check::form as check_form};
pub use run::{Report, in_words, run};
pub use shapes::{NodeShape, PodShape, TaintShape, TolerationShape, node, pod};
pub use subject::{Subject, no_changes};
pub use trace::{Step, Trace};
pub use world_scheduler::sampan::scheduler::types;
