//! CustomResourceDefinitions, without their schemas: the names and versions of a custom kind.
use crate::{Object, is_name, kinds, rpc};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The resource of the definitions. A definition's name is the resource of its objects.
pub const RESOURCE: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// Keeps a deleted definition until its objects are gone.
pub const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// The spec of a definition.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Definition {
    pub group: String,
    pub names: Names,
    pub scope: String,
    pub versions: Vec<Version>,
    pub conversion: Conversion,
}

/// The names of a custom kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Names {
    pub plural: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub singular: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub short_names: Vec<String>,
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub list_kind: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub categories: Vec<String>,
}

/// A version of a custom kind.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Version {
    pub name: String,
    pub served: bool,
    pub storage: bool,
    pub deprecated: bool,
    pub deprecation_warning: Option<String>,
    pub subresources: Subresources,
    pub selectable_fields: Vec<SelectableField>,
    pub additional_printer_columns: Vec<PrinterColumn>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Subresources {
    pub status: Option<Value>,
    pub scale: Option<ScalePaths>,
}

/// The fields behind the subresource `scale`, as in `.spec.replicas`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScalePaths {
    pub spec_replicas_path: String,
    pub status_replicas_path: String,
    pub label_selector_path: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SelectableField {
    pub json_path: String,
}

/// A column of the table that `get` prints.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PrinterColumn {
    pub name: String,
    pub r#type: String,
    pub format: String,
    pub description: String,
    pub priority: i32,
    pub json_path: String,
}

/// The way in which objects change their version.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Conversion {
    pub strategy: String,
    pub webhook: Value,
}

impl Version {
    pub fn subresource_names(&self) -> Vec<&'static str> {
        let Subresources { status, scale } = &self.subresources;
        let names = [scale.as_ref().map(|_| "scale"), status.as_ref().map(|_| "status")];
        names.into_iter().flatten().collect()
    }
}

impl Definition {
    /// Reads the spec of a CustomResourceDefinition; `None` if it is malformed.
    pub fn of(object: &Object) -> Option<Self> {
        serde_json::from_str(object.fields.get("spec")?.get()).ok()
    }

    pub fn is_namespaced(&self) -> bool {
        self.scope == "Namespaced"
    }

    /// Returns the version that an apiVersion such as `example.com/v1` names, served or not.
    pub fn version(&self, api_version: &str) -> Option<&Version> {
        let name = api_version.strip_prefix(&self.group)?.strip_prefix('/')?;
        self.versions.iter().find(|version| version.name == name)
    }

    pub fn api_version(&self, version: &Version) -> String {
        format!("{}/{}", self.group, version.name)
    }

    /// Returns the version in which objects are written.
    pub fn storage(&self) -> Option<&Version> {
        self.versions.iter().find(|version| version.storage)
    }

    /// Returns the served versions, the preferred one first.
    pub fn served(&self) -> Vec<&Version> {
        let mut served: Vec<&Version> = self.versions.iter().filter(|version| version.served).collect();
        served.sort_by_key(|version| rank(&version.name));
        served
    }

    /// Returns the warning about a deprecated version.
    pub fn deprecation(&self, version: &Version) -> Option<String> {
        let standard = || {
            let kind = &self.names.kind;
            let mut served = self.served().into_iter();
            let better = served.find(|one| !one.deprecated && rank(&one.name) < rank(&version.name));
            let advice = better.map(|better| format!("; use {} {kind}", self.api_version(better)));
            let advice = advice.unwrap_or_default();
            format!("{} {kind} is deprecated{advice}", self.api_version(version))
        };
        let warning = || version.deprecation_warning.clone().unwrap_or_else(standard);
        version.deprecated.then(warning)
    }

    /// Returns a version as `Discover` lists it, without its schema.
    pub fn describe(&self, version: &Version) -> rpc::Kind {
        let names = self.names.clone();
        let column = |column: PrinterColumn| rpc::PrinterColumn {
            name: column.name,
            r#type: column.r#type,
            format: column.format,
            description: column.description,
            priority: column.priority,
            json_path: column.json_path,
        };

        rpc::Kind {
            api_version: self.api_version(version),
            resource: format!("{}.{}.{}", names.plural, version.name, self.group),
            kind: names.kind,
            list_kind: names.list_kind,
            plural: names.plural,
            singular: names.singular,
            short_names: names.short_names,
            categories: names.categories,
            namespaced: self.is_namespaced(),
            verbs: kinds::STORED_VERBS.iter().map(ToString::to_string).collect(),
            subresources: version.subresource_names().into_iter().map(str::to_owned).collect(),
            custom: true,
            columns: version.additional_printer_columns.iter().cloned().map(column).collect(),
            storage_version: self
                .storage()
                .map(|stored| self.api_version(stored))
                .unwrap_or_default(),
            deprecation_warning: self.deprecation(version),
            ..rpc::Kind::default()
        }
    }
}

/// Returns a key that sorts versions as Kubernetes does: `v2`, `v1`, `v2beta1`, `v1beta2`, `v1alpha1`, then others by name.
pub fn rank(version: &str) -> (u8, i64, i64, &str) {
    let number = |text: &str| text.parse::<u32>().ok().map(|number| -i64::from(number));
    let numbered = || {
        let rest = version.strip_prefix('v')?;
        let (stage, (major, minor)) = match (rest.split_once("beta"), rest.split_once("alpha")) {
            (Some(parts), _) => (1, parts),
            (_, Some(parts)) => (2, parts),
            _ => (0, (rest, "0")),
        };
        Some((stage, number(major)?, number(minor)?, version))
    };
    numbered().unwrap_or((3, 0, 0, version))
}

/// Returns the group of an apiVersion; empty for `v1`.
pub fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Returns whether only a definition can provide a kind: its group has a dot, and no built-in kind of this name.
pub fn is_custom_kind(api_version: &str, kind: &str) -> bool {
    let group = group_of(api_version);
    let is_it = |known: &kinds::KindInfo| known.kind == kind && group_of(known.api_version) == group;
    group.contains('.') && !kinds::all().iter().any(is_it)
}

impl Object {
    /// Returns whether only a CustomResourceDefinition can provide the object's kind. A custom kind may have the name of a
    /// built-in one.
    pub fn is_custom(&self) -> bool {
        is_custom_kind(&self.api_version, &self.kind)
    }
}

/// Returns whether only a definition can provide a resource, such as `widgets.example.com`.
pub fn is_custom_resource(resource: &str) -> bool {
    let group = resource.split_once('.').map_or("", |(_, group)| group);
    group.contains('.') && !is_reserved_group(group) && is_name(resource) && kinds::of_resource(resource).is_none()
}

/// Returns whether a group belongs to the servers, so that no definition may have it.
pub fn is_reserved_group(group: &str) -> bool {
    let is_within = |domain: &str| {
        group
            .strip_suffix(domain)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    is_within("sampan.dev") || is_within("metrics.k8s.io")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_sort_as_in_kubernetes() {
        let sorted = "v10 v2 v1 v11beta2 v10beta3 v3beta1 v12alpha1 v11alpha2 foo1 foo10";
        let mut versions: Vec<&str> = sorted.split(' ').rev().collect();
        versions.sort_by_key(|version| rank(version));
        assert_eq!(versions.join(" "), sorted);
    }
}
