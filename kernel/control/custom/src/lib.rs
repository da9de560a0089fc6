//! Custom resources: checks of their definitions, their schemas, and the conversion between their versions. The state knows
//! which kinds exist; this crate finds them by the names in requests.
pub mod cleanup;
mod conversion;
mod converters;
pub mod definitions;
pub mod objects;
mod plugin;
pub mod schema;
mod webhook;

pub use converters::Converters;

use sampan_api::{
    ApiError, Object, Reason,
    definition::{self, Definition, ScalePaths, Version},
    views::{CustomResourceDefinitionSpec, CustomResourceDefinitionVersion},
};
use sampan_patch::field_manager::{CustomSchema, CustomVersion};
use sampan_state::{CustomKind, Snapshot};
use schema::SchemaNode;
use std::sync::{Arc, OnceLock};

/// A version of a custom kind, as one revision of its definition describes it.
#[derive(Clone)]
pub struct KindVersion {
    kind: Arc<CustomKind>,
    /// The CustomResourceDefinition.
    source: Arc<Object>,
    /// The position among the definition's versions.
    at: usize,
    schema: OnceLock<Arc<SchemaNode>>,
}

impl KindVersion {
    /// Returns the version of a kind with this name, served or not.
    pub fn of(state: &Snapshot, kind: &Arc<CustomKind>, name: &str) -> Option<Self> {
        Some(KindVersion {
            at: kind
                .definition
                .versions
                .iter()
                .position(|version| version.name == name)?,
            source: state.get(&kind.key())?,
            kind: kind.clone(),
            schema: OnceLock::new(),
        })
    }

    /// Returns the version that an object of a resource has, served or not.
    pub fn of_object(state: &Snapshot, resource: &str, object: &Object) -> Option<Self> {
        let kind = state.custom_kind(resource)?;
        Self::of(state, kind, &kind.definition.version(&object.api_version)?.name)
    }

    /// Returns the served version that a manifest names; `None` if no definition has its kind.
    ///
    /// # Errors
    /// `NotFound`, with the served versions, if the kind lacks this one.
    pub fn of_manifest(state: &Snapshot, object: &Object) -> Result<Option<Self>, ApiError> {
        let mut kinds = state.custom_kinds_in(definition::group_of(&object.api_version));
        let Some(kind) = kinds.find(|kind| kind.definition.names.kind == object.kind) else {
            return Ok(None);
        };
        Self::served(state, kind, object.api_version.rsplit('/').next()).map(Some)
    }

    /// Returns the served version that a request names by `PLURAL.VERSION.GROUP`, or the preferred one for `PLURAL.GROUP`.
    /// `None` if no definition has this resource.
    ///
    /// # Errors
    /// As [`KindVersion::of_manifest`].
    pub fn of_resource(state: &Snapshot, resource: &str) -> Result<Option<Self>, ApiError> {
        let Some((plural, rest)) = resource.split_once('.') else {
            return Ok(None);
        };
        let versioned = rest.split_once('.').and_then(|(version, group)| {
            let kind = state.custom_kind(&format!("{plural}.{group}"))?;
            Some((kind, Some(version)))
        });
        let has_version = |(kind, name): &(&Arc<CustomKind>, Option<&str>)| {
            kind.definition
                .versions
                .iter()
                .any(|version| Some(&*version.name) == *name)
        };
        let plain = || Some((state.custom_kind(resource)?, None));
        let found = versioned.filter(has_version).or_else(plain).or(versioned);
        found
            .map(|(kind, version)| Self::served(state, kind, version))
            .transpose()
    }

    /// Returns the preferred version of the first kind with this plural, singular or short name, with or without its group.
    ///
    /// # Errors
    /// As [`KindVersion::of_manifest`].
    pub fn of_name(state: &Snapshot, name: &str) -> Result<Option<Self>, ApiError> {
        let name = name.to_ascii_lowercase();
        let (name, group) = name.split_once('.').unwrap_or((&name, ""));
        let found = state.custom_kinds().find(|kind| {
            let Definition { names, .. } = &kind.definition;
            let mut own = [&names.plural, &names.singular].into_iter().chain(&names.short_names);
            (group.is_empty() || group == kind.definition.group) && own.any(|own| own == name)
        });
        found.map(|kind| Self::served(state, kind, None)).transpose()
    }

    fn served(state: &Snapshot, kind: &Arc<CustomKind>, wanted: Option<&str>) -> Result<Self, ApiError> {
        let served: Vec<&str> = kind.definition.served().iter().map(|version| &*version.name).collect();
        let name = served.iter().find(|name| wanted.is_none_or(|wanted| wanted == **name));
        name.and_then(|name| Self::of(state, kind, name)).ok_or_else(|| {
            let message = match wanted.filter(|_| !served.is_empty()) {
                Some(wanted) => format!("is not served in version \"{wanted}\": use {}", served.join(" or ")),
                None => "has no served version: set served in its definition".to_owned(),
            };
            ApiError::new(Reason::NotFound, format!("{} {message}", kind.resource))
        })
    }

    /// Returns the version of the same kind that has an apiVersion.
    ///
    /// # Errors
    /// `Internal` if the definition no longer has it.
    pub fn sibling(&self, api_version: &str) -> Result<Self, ApiError> {
        let spec = self.definition();
        let at = spec
            .versions
            .iter()
            .position(|one| spec.api_version(one) == api_version);
        let at = at.ok_or_else(|| {
            ApiError::internal(format!(
                "an object of {} is stored as {api_version}, which its definition lacks: add that version again",
                self.resource()
            ))
        })?;
        Ok(KindVersion {
            kind: self.kind.clone(),
            source: self.source.clone(),
            at,
            schema: OnceLock::new(),
        })
    }

    /// Returns the version in which objects of this kind are written.
    ///
    /// # Errors
    /// None that a user could cause.
    pub fn storage(&self) -> Result<Self, ApiError> {
        let spec = self.definition();
        self.sibling(&spec.api_version(spec.storage().unwrap_or(self.version())))
    }

    /// Returns this version as a later state describes it, or as it was if that state lacks it.
    pub fn renewed(&self, state: &Snapshot) -> Self {
        let kind = state.custom_kind(self.resource());
        let now = kind.and_then(|kind| Self::of(state, kind, &self.version().name));
        now.unwrap_or_else(|| self.clone())
    }

    /// Returns the resource without a version: `widgets.example.com`.
    pub fn resource(&self) -> &str {
        &self.kind.resource
    }

    pub fn definition(&self) -> &Definition {
        &self.kind.definition
    }

    pub fn version(&self) -> &Version {
        &self.definition().versions[self.at]
    }

    pub fn api_version(&self) -> String {
        self.definition().api_version(self.version())
    }

    /// Returns whether the version has the subresource `status`.
    pub fn has_status(&self) -> bool {
        self.version().subresources.status.is_some()
    }

    /// Returns the fields behind the subresource `scale`, if the version has it.
    pub fn scale(&self) -> Option<&ScalePaths> {
        self.version().subresources.scale.as_ref()
    }

    /// Returns the warning about a deprecated version.
    pub fn deprecation(&self) -> Option<String> {
        self.definition().deprecation(self.version())
    }

    pub fn schema(&self) -> &SchemaNode {
        self.schema.get_or_init(|| {
            let compile = || {
                let spec = self.source.field_value("spec");
                let version =
                    CustomResourceDefinitionVersion::new(&spec[CustomResourceDefinitionSpec::VERSIONS][self.at]);
                Arc::new(SchemaNode::root(version.schema().open_api_v3_schema()))
            };
            let shared = self
                .kind
                .compiled(|| vec![OnceLock::<Arc<SchemaNode>>::new(); self.definition().versions.len()]);
            match shared.and_then(|shared| shared.get(self.at)) {
                Some(shared) => shared.get_or_init(compile).clone(),
                None => compile(),
            }
        })
    }
}

impl CustomVersion for KindVersion {
    fn schema(&self) -> &dyn CustomSchema {
        self.schema()
    }

    fn has_status(&self) -> bool {
        self.has_status()
    }

    fn replicas_path(&self) -> Option<&str> {
        Some(&self.scale()?.spec_replicas_path)
    }
}
