//! Calls an ingress plugin.
//!
//! Keeps the invariant I8 of `docs/internals/networking.md`.
use super::planner;
use crate::ingress::{Action, Bounds, Entry, Op, Route, Routing, Table, bindings, check};

planner!(
    /// An instance of an ingress plugin; its operations add up to a [`Routing`].
    IngressPlugin,
    Ingress,
    sampan_ingress_policy,
    ingress,
    [Listeners, Hosts, Routes, Pools],
    // Another plugin would not know the restrictions of this one, and its stored routes would miss new ones.
    fn closing(sum: &Routing) -> Option<Vec<Op>> {
        Some(sum.entries().filter_map(close).collect())
    }
);

/// Returns the operation that makes a route answer 503. `None` for other entries, and if the route does so already.
fn close(entry: &Entry) -> Option<Op> {
    let Entry::Route(route) = entry else { return None };
    let action = Action::respond(
        503,
        "the plugin that routes this request cannot be loaded: see `sampan status`",
    );
    let is_open = route.action != action;
    is_open.then(|| {
        Op::Set(Entry::Route(Route {
            action,
            ..route.clone()
        }))
    })
}
