//! The generated bindings of the world `admission`: see `wit/admission`.
#![allow(clippy::all, missing_docs)]

wit_bindgen::generate!({
    path: ["../../../wit/lifecycle", "../../../wit/admission"],
    world: "sampan:admission/admission",
    pub_export_macro: true,
    export_macro_name: "export_world",
    default_bindings_module: "world_admission",
    additional_derives: [PartialEq, Eq, Clone],
});
