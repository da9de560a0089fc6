//! The policy `scheduler`: all of Kubernetes' scheduling rules.
//!
//! - `engine` implements the contract.
//! - The SDK's `cluster` applies changes. It keeps the `mirror` of the cluster and the `counts` (pods per topology
//!   domain) consistent.
//! - `rules` holds what a class requires of nodes, with all symbols resolved.
//! - `index` finds the best node without evaluating all of them, `full_scan` evaluates all, and `single_node` evaluates
//!   one.
//! - `preempt` chooses victims, and `score` computes Kubernetes' scores.
//!
//! The rules, and the tests of each, are listed in `docs/reference/scheduling.md`.
mod config;
mod counts;
mod engine;
mod full_scan;
mod index;
mod preempt;
mod rules;
mod score;
mod single_node;

pub use engine::Engine;
pub use sampan_sdk::scheduler::types;
use sampan_sdk::scheduler::{Description, Policy, description, hashing, mirror, names, select};

type Cluster = sampan_sdk::scheduler::cluster::Cluster<counts::Counts>;

impl Policy for Engine {
    fn describe() -> Description {
        let summary = "Places pods by all of Kubernetes' rules.";
        description("scheduler", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &str) -> Result<(), String> {
        Engine::configure(self, config)
    }

    fn sync(&mut self, base: u64, next: u64, changes: types::Changes) -> Result<(), String> {
        Engine::sync(self, base, next, changes)
    }

    fn place(&mut self, pods: &[types::Pod], groups: &[types::PodGroup]) -> types::Placement {
        Engine::place(self, pods, groups)
    }

    fn explain(&mut self, pod: &types::Pod, most: u32) -> types::Explanation {
        Engine::explain(self, pod, most)
    }
}

sampan_sdk::export_policy!(Engine);
