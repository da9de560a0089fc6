//! The objects of each kind. `kinds.json` has the cases; `$N` stands for an object's number, the name `$ADDRESS` for an
//! address with that number, and other texts with `$` for the values in `parts.json`.
use anyhow::{Context, Result};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{DEFAULT_NAMESPACE, Key, KindInfo, kinds};
use serde_json::{Value, json};
use std::{net::Ipv6Addr, time::Duration};

/// The built-in plugin whose component the Plugin objects name.
pub const PLUGIN: &str = "event-expiry";

/// The custom kind that [`definition`] adds.
const CUSTOM_KIND: &str = "Widget";
const CUSTOM_RESOURCE: &str = "widgets.example.org";

/// The objects of one kind.
pub struct Case {
    /// The kind, followed by the variant if there is one.
    pub title: String,
    /// The time for which the node gathers changes of this kind before it does their work.
    pub delay: Duration,
    /// `None` for the custom kind.
    kind: Option<&'static KindInfo>,
    name: String,
    object: Value,
    change: Value,
}

/// Replaces the names of parts by their values.
fn expand(value: &mut Value, parts: &Value) {
    if let Some(part) = value.as_str().and_then(|name| parts.get(name)) {
        *value = part.clone();
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| expand(item, parts)),
        Value::Object(fields) => fields.values_mut().for_each(|field| expand(field, parts)),
        _ => {}
    }
}

fn numbered(value: &Value, number: usize) -> Result<Value> {
    Ok(serde_json::from_str(
        &value.to_string().replace("$N", &number.to_string()),
    )?)
}

/// Returns the CustomResourceDefinition of the custom kind.
pub fn definition() -> Value {
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": CUSTOM_RESOURCE},
        "spec": {"group": "example.org", "scope": "Namespaced", "names": {"plural": "widgets", "kind": CUSTOM_KIND},
            "versions": [version]}})
}

/// Returns the built-in kind with a name; `None` for the custom kind.
pub fn kind_named(name: &str) -> Result<Option<&'static KindInfo>> {
    let is_built_in = !name.eq_ignore_ascii_case(CUSTOM_KIND);
    Ok(is_built_in.then(|| kinds::of_name(name)).transpose()?)
}

pub fn all() -> Result<Vec<Case>> {
    let mut cases: Value = serde_json::from_str(include_str!("kinds.json"))?;
    let mut parts: Value = serde_json::from_str(include_str!("parts.json"))?;
    parts["$REQUEST"] = STANDARD.encode(sampan_tls::Request::new()?.csr_pem).into();
    let component =
        sampan_builtin::component(sampan_builtin::PLUGINS, PLUGIN).context("a built-in plugin is missing")?;
    parts["$DIGEST"] = sampan_images::Digest::of(component).to_string().into();
    expand(&mut cases, &parts);
    cases.as_array().into_iter().flatten().map(Case::of).collect()
}

impl Case {
    fn of(case: &Value) -> Result<Self> {
        let kind = case["kind"].as_str().context("a case has no kind")?;
        let variant = case["variant"].as_str();
        let relabel = || json!({"metadata": {"labels": {"changed": "true"}}});
        Ok(Case {
            title: variant.map_or_else(|| kind.to_owned(), |variant| format!("{kind} ({variant})")),
            delay: Duration::from_millis(case["delayMs"].as_u64().unwrap_or(0)),
            kind: kind_named(kind)?,
            name: case["name"].as_str().unwrap_or("o$N").to_owned(),
            object: case["object"].clone(),
            change: case.get("change").cloned().unwrap_or_else(relabel),
        })
    }

    pub fn is_of(&self, kind: Option<&KindInfo>) -> bool {
        self.kind == kind
    }

    fn name(&self, number: usize) -> String {
        match self.name.as_str() {
            "$ADDRESS" => Ipv6Addr::from_bits((0x2001_0db8 << 96) + number as u128).to_string(),
            name => name.replace("$N", &number.to_string()),
        }
    }

    pub fn key(&self, number: usize) -> Key {
        let namespace = if self.kind.is_none_or(|kind| kind.namespaced) {
            DEFAULT_NAMESPACE
        } else {
            ""
        };
        Key::new(
            self.kind.map_or(CUSTOM_RESOURCE, |kind| kind.resource),
            namespace,
            &self.name(number),
        )
    }

    pub fn object(&self, number: usize) -> Result<Value> {
        let mut object = self.object.clone();
        object["apiVersion"] = self.kind.map_or("example.org/v1", |kind| kind.api_version).into();
        object["kind"] = self.kind.map_or(CUSTOM_KIND, |kind| kind.kind).into();
        object["metadata"]["name"] = self.name(number).into();
        numbered(&object, number)
    }

    /// Returns a merge patch.
    pub fn change(&self, number: usize) -> Result<Value> {
        numbered(&self.change, number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_kind_has_a_case() {
        let cases = all().unwrap();
        // A Member is a running server.
        let is_stored = |kind: &&KindInfo| kind.verbs().contains(&"delete") && kind.kind != "Member";
        let has_many = |kind: &&KindInfo| {
            ![
                "PodSecurityConfiguration",
                "NetworkConfiguration",
                "EvictionConfiguration",
                "Maintenance",
                "AcmeConfiguration",
                // The leader deletes the record of a Secret that nothing names.
                "AcmeCertificate",
            ]
            .contains(&kind.kind)
        };
        for kind in kinds::all().iter().filter(is_stored).filter(has_many) {
            assert!(cases.iter().any(|case| case.is_of(Some(kind))), "{}", kind.kind);
        }
    }
}
