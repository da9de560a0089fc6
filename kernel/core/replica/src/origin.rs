//! Names the author of the commits of a task. The origin goes through the log with them, so each server learns it.
use parking_lot::Mutex;
use sampan_api::rpc::Origin;
use sampan_state::Authored;
use std::{collections::BTreeMap, sync::Arc};

/// The number of users whose origins are kept for their next calls.
const MAX_USERS: usize = 256;

tokio::task_local! {
    static ORIGIN: Arc<Origin>;
}

/// Runs a future whose commits have this origin. Tasks that it spawns do not inherit it.
pub fn scope<F: Future>(origin: impl Into<Arc<Origin>>, work: F) -> impl Future<Output = F::Output> {
    ORIGIN.scope(origin.into(), work)
}

/// As [`scope`], for a thread that blocks.
pub fn blocking_scope<T>(origin: Origin, work: impl FnOnce() -> T) -> T {
    ORIGIN.sync_scope(Arc::new(origin), work)
}

/// Returns the origin of a user's call. Calls of one user share it, so that their plans need only one in a log entry.
pub fn of_user(user: &str, impersonator: Option<&str>) -> Arc<Origin> {
    static RECENT: Mutex<BTreeMap<String, Arc<Origin>>> = Mutex::new(BTreeMap::new());
    let new = || {
        let user = user.to_owned();
        let impersonator = impersonator.unwrap_or_default().to_owned();
        Arc::new(Origin {
            user,
            impersonator,
            ..Origin::default()
        })
    };
    if impersonator.is_some() {
        return new();
    }
    let mut recent = RECENT.lock();
    if let Some(origin) = recent.get(user) {
        return origin.clone();
    }
    if recent.len() >= MAX_USERS {
        recent.clear();
    }
    recent.entry(user.to_owned()).or_insert_with(new).clone()
}

/// Returns the origin of a native loop.
pub fn of_component(name: &str) -> Origin {
    Origin {
        component: name.to_owned(),
        ..Origin::default()
    }
}

/// Returns the origin of the current task; an empty one if it has none.
pub fn of_task() -> Origin {
    ORIGIN.try_with(|origin| Origin::clone(origin)).unwrap_or_default()
}

/// Attributes this many plans to the origin of the current task.
pub(crate) fn current(plans: usize) -> Vec<Authored> {
    let origin = ORIGIN.try_with(Arc::clone).ok();
    vec![Authored { plans, origin }]
}
