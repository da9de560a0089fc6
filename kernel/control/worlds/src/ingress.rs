//! Plugins of the world `ingress`.
mod bounds;
mod check;
mod routing;

pub use bounds::Bounds;
pub(crate) use check::check;
pub use network_annotations::{
    backends::{ServiceName, is_public_port},
    ingress::may_be_backend,
};
pub use routing::Routing;

use bindings::sampan::ingress::types;
use sampan_sandbox::world;

pub(crate) mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/network", "../../../wit/ingress/0.2"],
        world: "sampan:ingress/ingress",
        additional_derives: [PartialEq, Eq, PartialOrd, Ord, Hash, Clone, serde::Serialize, serde::Deserialize],
        with: { "sampan:network/types": crate::network::bindings::sampan::network::types },
    });
}

pub use types::*;

ingress_model::constructors!(types);

pub(crate) use bindings::Ingress as IngressWorld;

/// Limits of one call. The first plan has all routes of the cluster, each of more than a kilobyte.
const DEADLINE_MS: u64 = 5000;
pub const MAX_ANSWER_BYTES: usize = 128 << 20;

world!(
    Ingress,
    IngressPre,
    policy: sampan_api::plugin::INGRESS_POLICY,
    imports: ["sampan:ingress/types@0.2.0", "sampan:network/types@0.1.0"],
    deadline_ms: DEADLINE_MS
);
