//! A conversion plugin for kinds whose versions have the same fields under different names.
//!
//! Its config has the path of each such field in every version: `{"fields": [{"v1": "spec.size", "v2": "spec.scale.replicas"}]}`.
use sampan_sdk::{
    Value, check_keys,
    conversion::{Conversion, Description, description, put, take},
    serde_json::from_value,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct RenameFields {
    /// The paths of each field, by version.
    fields: Vec<BTreeMap<String, String>>,
}

impl Conversion for RenameFields {
    fn describe() -> Description {
        let summary = "Converts custom objects by renaming their fields.";
        description("rename-fields", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        check_keys(config, &["fields"])?;
        let fields: Option<_> = from_value(config["fields"].clone()).map_err(|error| format!("fields: {error}"))?;
        self.fields = fields.unwrap_or_default();
        let mut paths = self.fields.iter().flat_map(BTreeMap::values);
        match paths.find(|path| path.split('.').any(str::is_empty)) {
            Some(path) => Err(format!("fields: \"{path}\" is not a path such as spec.size")),
            None => Ok(()),
        }
    }

    /// All fields are removed before any is set, so that two can swap their names.
    fn convert(&self, object: &mut Value, from: &str, to: &str) -> Result<(), String> {
        let mut moved = Vec::new();
        for (at, paths) in self.fields.iter().enumerate() {
            let missing = |version: &str| format!("fields[{at}] of the config has no path for {version}: add one");
            let old = paths.get(from).ok_or_else(|| missing(from))?;
            let new = paths.get(to).ok_or_else(|| missing(to))?;
            moved.extend(take(object, old).map(|value| (new, value)));
        }
        moved.into_iter().try_for_each(|(path, value)| put(object, path, value))
    }
}

sampan_sdk::export_conversion!(RenameFields);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{conversion::converted, serde_json::json};

    fn renaming(fields: &Value) -> Result<RenameFields, String> {
        let mut policy = RenameFields::default();
        policy.configure(&json!({"fields": fields})).map(|()| policy)
    }

    #[test]
    fn an_object_is_the_same_after_converting_there_and_back() {
        let fields = json!([
            {"v1": "spec.size", "v2": "spec.scale.replicas"},
            {"v1": "spec.a", "v2": "spec.b"},
            {"v1": "spec.b", "v2": "spec.a"},
            {"v1": "spec.unset", "v2": "status.unset"},
        ]);
        let policy = renaming(&fields).unwrap();
        let first = json!({"apiVersion": "example.com/v1", "spec": {"size": 3, "a": 1, "b": 2, "c": 4}});
        let second = converted(&policy, first.clone(), "example.com/v2").unwrap();
        let spec = json!({"scale": {"replicas": 3}, "a": 2, "b": 1, "c": 4});
        assert_eq!(second, json!({"apiVersion": "example.com/v2", "spec": spec}));
        assert_eq!(converted(&policy, second, "example.com/v1").unwrap(), first);
    }

    #[test]
    fn no_value_is_lost_silently() {
        let policy = renaming(&json!([{"v1": "spec.size", "v2": "spec.scale.replicas"}])).unwrap();
        let object = json!({"apiVersion": "example.com/v1", "spec": {"size": 3, "scale": "large"}});
        let error = |to: &str| converted(&policy, object.clone(), to).unwrap_err();
        assert!(error("example.com/v2").contains("is not a map"));
        assert!(error("example.com/v3").contains("no path for v3"));
        assert!(renaming(&json!([{"v1": ".spec.size"}])).is_err());
    }
}
