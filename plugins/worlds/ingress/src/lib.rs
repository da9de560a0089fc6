//! The generated bindings of the world `ingress` 0.2: see `wit/ingress/0.2`. Types that it shares with the world `network` are
//! the same Rust types.
#![allow(clippy::all, missing_docs)]

use sampan::ingress::types;

ingress_model::constructors!(types);

wit_bindgen::generate!({
    path: ["../../../wit/lifecycle", "../../../wit/network", "../../../wit/ingress/0.2"],
    world: "sampan:ingress/ingress",
    pub_export_macro: true,
    export_macro_name: "export_world",
    default_bindings_module: "world_ingress",
    additional_derives: [PartialEq, Eq, PartialOrd, Ord, Hash, Clone],
    with: { "sampan:network/types@0.1.0": world_network::sampan::network::types },
});
