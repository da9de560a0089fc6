//! A scheduler that never returns, to test the deadline of calls.
use sampan_sdk::scheduler::{Description, Node, Pod, Scheduler, description};

#[derive(Default)]
pub struct Loop;

impl Scheduler for Loop {
    fn describe() -> Description {
        description("loop", env!("CARGO_PKG_VERSION"), "Never returns.")
    }

    fn score(&self, _pod: &Pod<'_>, _node: &Node<'_>) -> i64 {
        loop {
            std::hint::black_box(0);
        }
    }
}

sampan_sdk::export_scheduler!(Loop);
