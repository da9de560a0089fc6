//! Plugins of the world `admission`, which change, accept or refuse writes. The admission chain and `sampan plugin test` call
//! them, each with its own [`Cluster`].
mod cluster;
mod declaration;
mod imports;
mod plugin;
mod world;

pub use cluster::{Cluster, ServedKind, json_text};
pub use declaration::{needs_context, rules};
pub use imports::Context;
pub use plugin::{AdmissionCall, AdmissionPlugin, AdmissionResponse};
pub use world::CONTRACT;

pub use bindings::sampan::admission::types::{Operation, Request, Rule};

mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/admission"],
        world: "sampan:admission/admission",
        additional_derives: [PartialEq, Eq, Clone],
    });
}

/// The additions of contract 0.2, which a plugin of 0.1 may use.
mod additions {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: "../../../wit/admission/0.2",
        world: "sampan:admission/additions@0.2.0",
        imports: { default: trappable },
    });
}
