//! The plugin `policy-name`.
use sampan_sdk::{
    Value,
    conversion::{Conversion, Description, description, put, take},
};

/// Converts a kind whose field `spec.size` of v1 is `spec.replicas` in v2.
#[derive(Default)]
pub struct PolicyName;

impl Conversion for PolicyName {
    fn describe() -> Description {
        description("policy-name", env!("CARGO_PKG_VERSION"), "Converts between v1 and v2.")
    }

    fn convert(&self, object: &mut Value, from: &str, to: &str) -> Result<(), String> {
        let (old, new) = match (from, to) {
            ("v1", "v2") => ("spec.size", "spec.replicas"),
            ("v2", "v1") => ("spec.replicas", "spec.size"),
            _ => return Err(format!("there is no conversion from {from} to {to}")),
        };
        take(object, old).map_or(Ok(()), |value| put(object, new, value))
    }
}

sampan_sdk::export_conversion!(PolicyName);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{conversion::converted, serde_json::json};

    #[test]
    fn an_object_is_the_same_after_converting_there_and_back() {
        let first = json!({"apiVersion": "example.com/v1", "spec": {"size": 3}});
        let second = converted(&PolicyName, first.clone(), "example.com/v2").unwrap();
        assert_eq!(second["spec"], json!({"replicas": 3}));
        assert_eq!(converted(&PolicyName, second, "example.com/v1").unwrap(), first);
    }
}
