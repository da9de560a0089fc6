//! A scheduler that ignores all rules, to test that the committer enforces them. It traps on pods that request 113m, and
//! on pods that request 115m unless its instance is fresh. It finds no node for pods that request 114m.
use sampan_sdk::scheduler::{Description, Node, Pod, Rule, Scheduler, description};
use std::sync::atomic::{AtomicBool, Ordering};

/// Set once this instance has seen a pod that does not request 115m.
static IS_USED: AtomicBool = AtomicBool::new(false);

#[derive(Default)]
pub struct Careless;

impl Scheduler for Careless {
    fn describe() -> Description {
        description(
            "careless",
            env!("CARGO_PKG_VERSION"),
            "Sends every pod to the first node.",
        )
    }

    fn filter(&self, pod: &Pod<'_>, _node: &Node<'_>) -> Result<(), Rule> {
        match pod.requests().milli_cpu {
            113 => panic!("traps on 113m"),
            114 => return Err(Rule::Cpu),
            115 => assert!(!IS_USED.load(Ordering::Relaxed), "traps on 115m"),
            _ => IS_USED.store(true, Ordering::Relaxed),
        }
        Ok(())
    }

    fn score(&self, _pod: &Pod<'_>, node: &Node<'_>) -> i64 {
        -i64::from(node.id())
    }
}

sampan_sdk::export_scheduler!(Careless);
