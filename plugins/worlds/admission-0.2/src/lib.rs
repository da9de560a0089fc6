//! The generated bindings of the additions to the world `admission` in 0.2: see `wit/admission/0.2`.
#![allow(clippy::all, missing_docs)]

wit_bindgen::generate!({
    path: "../../../wit/admission/0.2",
    world: "sampan:admission/additions@0.2.0",
    pub_export_macro: true,
    export_macro_name: "export_world",
    default_bindings_module: "world_admission_02",
    additional_derives: [PartialEq, Eq, Clone],
});

use sampan::admission::cluster::{Query, ReadError};

/// Selects all objects.
impl Default for Query {
    fn default() -> Self {
        Query {
            namespace: String::new(),
            label_selector: String::new(),
            field_selector: String::new(),
        }
    }
}

impl ReadError {
    pub fn message(&self) -> &str {
        let (Self::Forbidden(text) | Self::UnknownKind(text) | Self::Invalid(text) | Self::TooLarge(text)) = self;
        text
    }
}
