//! Network namespaces for processes and pods.
use super::error::{ErrorContext, InterfaceError};
use sampan_netlink::enter_new_namespace;
use std::{fs::File, io};

/// Starts to create a network namespace that contains only a loopback. The future returns its handle.
pub fn create_namespace() -> impl Future<Output = Result<File, InterfaceError>> {
    on_own_thread("namespace", || {
        enter_new_namespace().context("create its namespace")?;
        File::open("/proc/thread-self/ns/net").context("open its namespace")
    })
}

/// Starts work that changes its thread's namespace, after which the thread cannot be used for anything else.
pub(super) fn on_own_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, InterfaceError> + Send + 'static,
) -> impl Future<Output = Result<T, InterfaceError>> {
    let (done, wait) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    let spawned = thread.spawn(move || drop(done.send(work())));
    async move {
        spawned.context("start a thread")?;
        wait.await.map_err(io::Error::other).context("finish")?
    }
}
