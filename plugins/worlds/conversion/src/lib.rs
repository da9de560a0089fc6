//! The generated bindings of the world `conversion`: see `wit/conversion`.
#![allow(clippy::all, missing_docs)]

wit_bindgen::generate!({
    path: ["../../../wit/lifecycle", "../../../wit/conversion"],
    world: "sampan:conversion/conversion",
    pub_export_macro: true,
    export_macro_name: "export_world",
    default_bindings_module: "world_conversion",
    additional_derives: [PartialEq, Eq, Clone],
});
