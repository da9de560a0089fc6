//! Keeps the runtime responsive while a request runs plugins or expressions.
use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that may take long, such as expressions or plugins. Another thread takes over the tasks of this worker.
pub fn computing<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
