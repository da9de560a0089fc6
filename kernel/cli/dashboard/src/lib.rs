//! The web page of `sampan dashboard`, and its server on loopback.
//!
//! The page is the folder `page`. It posts calls in JSON to `/api`, and each call names its context. The server makes them with
//! that context's session, so the cluster checks the user's own rights.
mod calls;
mod capacity;
mod cluster;
mod draining;
mod editing;
mod files;
mod guard;
mod logs;
mod objects;
mod plugins;
mod problems;
mod response;
mod routing;
mod rows;
mod search;
mod server;
mod streams;
mod summaries;
mod trials;
mod volumes;

pub use plugins::runs_on_nodes;
pub use server::PageServer;

use anyhow::Result;
use sampan_api::rpc::{self, history_request::About};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, WriteOptions, Written};
use serde_json::Value;

/// A change of a node.
#[derive(Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(tag = "verb")]
pub enum Maintenance {
    Cordon,
    Uncordon,
    /// `force` also evicts pods without a controller or with `emptyDir` volumes.
    Drain {
        force: bool,
    },
}

/// The progress of a drain.
#[derive(Clone, Copy)]
pub enum DrainStep<'a> {
    /// The checks have passed, and nothing is changed yet.
    Cordoning,
    Cordoned,
    Selected(&'a Doc),
    /// A request is under way.
    Evicting(&'a Doc),
    /// A disruption budget has refused the request.
    Blocked(&'a Doc, &'a anyhow::Error),
    Terminating(&'a Doc),
    Gone(&'a Doc),
}

/// The parts of the command line's commands that the page shares.
pub trait Commands: 'static {
    /// Returns the text of `describe`, without events.
    fn describe(doc: &Doc, session: &Session) -> impl Future<Output = Result<String>>;

    /// Returns the merge patch of `rollout restart`.
    fn restart(doc: &Doc) -> Result<Value>;

    /// Returns the merge patch of `rollout promote`.
    fn promote(doc: &Doc) -> Result<Value>;

    /// Returns the revision that `rollout undo --to-revision` goes back to, and its merge patch unless the workload has that
    /// template already. 0 stands for the previous revision.
    fn roll_back(doc: &Doc, revision: i64, session: &Session) -> impl Future<Output = Result<(i64, Option<Value>)>>;

    /// Writes an object as `edit` does.
    fn replace(
        original: &Doc,
        edited: &Doc,
        options: WriteOptions,
        session: &Session,
    ) -> impl Future<Output = Result<Written>>;

    /// Returns what `--plan -o json` prints for this change of a node, or else for the deletion of the object.
    fn plan(doc: &Doc, maintenance: Option<Maintenance>, session: &Session) -> impl Future<Output = Result<Value>>;

    /// Cordons or uncordons a node, and returns the word for the result.
    fn cordon(node: &Doc, cordoned: bool, session: &Session) -> impl Future<Output = Result<&'static str>>;

    /// Drains a node, with `force` as in [`Maintenance::Drain`].
    fn drain(
        node: &Doc,
        force: bool,
        tell: &impl AsyncFn(DrainStep<'_>),
        session: &Session,
    ) -> impl Future<Output = Result<()>>;

    /// Returns what `history -o json` prints.
    fn history(about: About, limit: u32, session: &Session) -> impl Future<Output = Result<Value>>;

    /// Returns what `undo -o json` prints.
    fn undo(request: rpc::UndoRequest, session: &Session) -> impl Future<Output = Result<Value>>;

    /// Returns the changes from one text to another, as `diff` prints them.
    fn diff(old: &str, new: &str) -> String;

    /// Returns what `plugin diff -o json` prints.
    fn plugin_diff(diff: &rpc::PluginDiff) -> Value;
}
