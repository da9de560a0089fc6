//! The fields of a ConstraintTemplate from which its definition is made, and those of its status that are read again.
use serde_json::Value;

sampan_sdk::views::declare! {
    TemplateSpec {
        crd: Definition<'a>;
    }

    Definition {
        spec: DefinitionSpec<'a>;
    }

    DefinitionSpec {
        names: Names<'a>;
        validation: Validation<'a>;
    }

    /// These are copied as they are, so that the server refuses a wrong type.
    Names {
        kind: &'a Value;
        short_names: &'a Value = "shortNames";
    }

    Validation {
        is_legacy: bool = "legacySchema";
        schema: &'a Value = "openAPIV3Schema";
    }

    TemplateStatus {
        is_created: bool = "created";
        /// The time at which a deleted definition returns.
        recreate_at: Option<&'a str> = "recreateAt";
    }
}
