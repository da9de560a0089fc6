//! The generated bindings of the world `storage`: see `wit/storage`.
#![allow(clippy::all, missing_docs)]

wit_bindgen::generate!({
    path: ["../../../wit/lifecycle", "../../../wit/storage"],
    world: "sampan:storage/storage",
    pub_export_macro: true,
    export_macro_name: "export_world",
    default_bindings_module: "world_storage",
    additional_derives: [PartialEq, Eq, Clone],
});
