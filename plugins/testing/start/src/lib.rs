//! A scheduler that traps in `configure`.
use sampan_sdk::{
    Value,
    scheduler::{Description, Node, Pod, Scheduler, description},
};

#[derive(Default)]
pub struct Start;

impl Scheduler for Start {
    fn describe() -> Description {
        description("start", env!("CARGO_PKG_VERSION"), "Traps in configure.")
    }

    fn configure(&mut self, _config: &Value) -> Result<(), String> {
        panic!("as intended")
    }

    fn score(&self, _pod: &Pod<'_>, _node: &Node<'_>) -> i64 {
        0
    }
}

sampan_sdk::export_scheduler!(Start);
