//! Names the author of the commits of a task. The origin goes through the log with them, so each server learns it.
use sampan_api::rpc::Origin;
use sampan_state::Authored;
use std::sync::Arc;

tokio::task_local! {
    static ORIGIN: Arc<Origin>;
}

/// Runs a future whose commits have this origin. Tasks that it spawns do not inherit it.
pub fn scope<F: Future>(origin: Origin, work: F) -> impl Future<Output = F::Output> {
    ORIGIN.scope(Arc::new(origin), work)
}

/// As [`scope`], for a thread that blocks.
pub fn blocking_scope<T>(origin: Origin, work: impl FnOnce() -> T) -> T {
    ORIGIN.sync_scope(Arc::new(origin), work)
}

/// Returns the origin of a native loop.
pub fn of_component(name: &str) -> Origin {
    Origin {
        component: name.to_owned(),
        ..Origin::default()
    }
}

/// Attributes this many plans to the origin of the current task.
pub(crate) fn current(plans: usize) -> Vec<Authored> {
    let origin = ORIGIN.try_with(Arc::clone).ok();
    vec![Authored { plans, origin }]
}
