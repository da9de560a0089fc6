//! Plugins of the world `ingress`.
mod bounds;
mod check;
mod routing;

pub use bounds::Bounds;
pub use check::{MAX_ROUTES, check};
pub use routing::Routing;

use crate::tables::planner;
use sampan_sandbox::world;

pub(crate) mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/network", "../../../wit/ingress"],
        world: "sampan:ingress/ingress",
        additional_derives: [PartialEq, Eq, PartialOrd, Ord, Hash, Clone, serde::Serialize, serde::Deserialize],
        with: { "sampan:network/types": crate::network::bindings::sampan::network::types },
    });
}

pub use bindings::sampan::ingress::types::{
    Backend, Certificate, Entry, EntryKey, HostName, Op, Path, Pool, Protocol, Route, Secret, Table, VirtualHost,
};

pub(crate) use bindings::Ingress as IngressWorld;

world!(
    Ingress,
    IngressPre,
    policy: "sampan:ingress/policy@0.1.0",
    imports: ["sampan:ingress/types@0.1.0", "sampan:network/types@0.1.0"],
    deadline_ms: 1000
);

planner!(
    /// An instance of an ingress plugin; its operations add up to a [`Routing`].
    IngressPlugin,
    Ingress,
    sampan_ingress_policy,
    ingress,
    [Hosts, Pools, Certificates]
);
