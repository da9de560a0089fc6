//! A command's access to a cluster: the contexts, the flags that select one, the gRPC calls, and the report of their errors.
pub mod advice;
pub mod atomic_file;
mod context_selection;
pub mod context_thread;
pub mod contexts;
pub mod discovery;
pub mod dormant;
pub mod failure;
mod global;
pub mod heartbeat;
pub mod owner_pods;
pub mod plugin_upload;
pub mod remote;
mod session;
pub mod targets;

pub use context_selection::ContextSelection;
pub use global::Global;
pub use session::{
    Connection, ContextCertificate, Impersonation, Listing, LogStream, PAGE, Pages, Session, WatchEvent, Watcher,
    WriteOptions, Writer, Written, channel, credentials,
};
