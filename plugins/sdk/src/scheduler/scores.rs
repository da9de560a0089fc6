//! Building blocks of scores. They use integers, so results are the same natively and in WebAssembly.
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
//! # #[derive(Default)]
//! # struct Mine;
//! # impl Scheduler for Mine {
//! #     fn describe() -> Description { description("mine", "1.0.0", "") }
//!
//! fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
//!     let preference = scores::preferred_nodes(pod, node) - scores::untolerated_preferences(pod, node);
//!     preference * scores::WHOLE + scores::used_share(pod, node)
//! }
//! # }
//!
//! let mut cluster = testing::cluster::<Mine>([node("a").taint("old", "", "PreferNoSchedule"), node("b")]);
//! assert_eq!(cluster.place(&pod()).unwrap(), "b");
//! assert_eq!(scores::share(100, 400, 1000), 500_000);
//! ```
use super::{Node, Pod, select};

/// The value of [`used_share`] for a fully used node. It is large enough for one small pod on a large node to make a
/// difference.
pub const WHOLE: i64 = 1_000_000;

/// Returns the mean share of CPU and memory that is in use with the pod on the node, in parts of [`WHOLE`].
pub fn used_share(pod: &Pod<'_>, node: &Node<'_>) -> i64 {
    let asked = pod.requests();
    let used = node.requested();
    let all = node.allocatable();
    let cpu = share(asked.milli_cpu, used.milli_cpu, all.milli_cpu);
    // In KiB, so that the sums do not saturate.
    let kib = |bytes: u64| bytes >> 10;
    let memory = share(kib(asked.memory), kib(used.memory), kib(all.memory));
    i64::try_from(cpu.midpoint(memory)).unwrap_or(WHOLE)
}

/// Returns the share in use after adding a request, in parts of [`WHOLE`].
pub fn share(asked: u64, used: u64, all: u64) -> u64 {
    let whole = WHOLE.unsigned_abs();
    // With 64 bits, since wider divisions are slow in WebAssembly.
    let sum = used.saturating_add(asked).saturating_mul(whole);
    sum.checked_div(all).unwrap_or(whole).min(whole)
}

/// Returns the sum of the weights of the preferred node affinity terms that match the node.
pub fn preferred_nodes(pod: &Pod<'_>, node: &Node<'_>) -> i64 {
    select::preferred_weight(&pod.class().preferred_nodes, node.node, pod.names)
}

/// Returns the number of `PreferNoSchedule` taints that the pod does not tolerate.
pub fn untolerated_preferences(pod: &Pod<'_>, node: &Node<'_>) -> i64 {
    select::untolerated_preferences(&pod.class().tolerations, node.node)
}
