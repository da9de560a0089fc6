//! Reads all objects of a cluster through Kubernetes' API.
use crate::{
    any_object::{API_VERSION, KIND},
    kube_api::Client,
};
use anyhow::{Context, Result, ensure};
use federation_model::api_path;
use futures::{StreamExt, TryStreamExt, stream};
use sampan_api::views::{
    self, APIResourceList, APIService, APIServiceSpec, CustomResourceDefinition, CustomResourceDefinitionSpec, List,
};
use sampan_output::progress;
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};

/// The lists that are read at a time.
const CONCURRENT_LISTS: usize = 4;

/// Large or short-lived resources that no rule reads.
const SKIPPED: [&str; 6] = [
    "events",
    "leases",
    "componentstatuses",
    "controllerrevisions",
    "ciliumidentities",
    "ciliumendpoints",
];

views::declare! {
    /// The answer of `/apis`.
    ApiGroupList {
        groups: List<'a, ApiGroup<'a>>;
    }

    ApiGroup {
        name: &'a str;
        preferred_version: ApiVersion<'a> = "preferredVersion";
        versions: List<'a, ApiVersion<'a>>;
    }

    ApiVersion {
        group_version: &'a str = "groupVersion";
    }
}

/// The old cluster. It has no method that writes.
struct OldCluster(Client);

impl OldCluster {
    async fn get(&self, path: &str) -> Result<Value> {
        let found = self.0.find(path).await?;
        found.with_context(|| format!("{} has no {path}: is it a Kubernetes API?", self.0.endpoint.url))
    }

    async fn list(&self, resource: &Resource) -> Result<Vec<Value>> {
        let Resource {
            api_version,
            plural,
            kind,
        } = resource;
        let listed = self.0.list(&format!("{}/{plural}", api_path(api_version))).await;
        let mut objects = listed
            .with_context(|| format!("cannot list {plural} of {api_version}, and an import must see all objects"))?;
        objects.retain(Value::is_object);
        // The items of a list of a built-in kind lack these.
        for object in &mut objects {
            object[API_VERSION] = api_version.as_str().into();
            object[KIND] = kind.as_str().into();
        }
        Ok(objects)
    }

    /// Returns the resources that can be listed, in the preferred version of each group, apart from some groups.
    async fn discover(&self, all: ApiGroupList<'_>, skipped_groups: &HashSet<&str>) -> Result<Vec<Resource>> {
        let mut versions = vec!["v1"];
        for group in all.groups() {
            if !skipped_groups.contains(group.name()) {
                versions.push(group.preferred_version().group_version());
                versions.extend(group.versions().iter().map(ApiVersion::group_version));
            }
        }

        let mut resources = BTreeMap::new();
        let mut seen = HashSet::new();
        for version in versions.into_iter().filter(|version| seen.insert(*version)) {
            let group = sampan_api::definition::group_of(version);
            let served = self.get(&api_path(version)).await?;
            for resource in APIResourceList::new(&served).resources() {
                let plural = resource.name();
                let is_read =
                    ["customresourcedefinitions", "apiservices"].contains(&plural) || group == "metrics.k8s.io";
                if !plural.contains('/') && !is_read && resource.verbs().contains("list") {
                    let entry = resources.entry((group, plural.to_owned()));
                    entry.or_insert_with(|| Resource::new(version, plural, resource.kind()));
                }
            }
        }
        Ok(resources.into_values().collect())
    }
}

struct Resource {
    api_version: String,
    plural: String,
    kind: String,
}

impl Resource {
    fn new(api_version: &str, plural: &str, kind: &str) -> Self {
        Resource {
            api_version: api_version.to_owned(),
            plural: plural.to_owned(),
            kind: kind.to_owned(),
        }
    }

    /// Returns the version of a custom kind that is stored, since the others may need a webhook that does not run yet.
    fn of_definition(definition: CustomResourceDefinitionSpec<'_>) -> Option<Self> {
        let served = definition.versions().iter().filter(|version| version.served());
        let version = served.max_by_key(|version| version.storage())?;

        let api_version = format!("{}/{}", definition.group(), version.name());
        let names = definition.names();
        Some(Resource::new(&api_version, names.plural(), names.kind()))
    }

    fn is_skipped(&self) -> bool {
        let is_known_group = ["cilium.io/", "events.k8s.io/"]
            .iter()
            .any(|group| self.api_version.starts_with(group));
        let is_foreign = sampan_api::definition::is_custom_kind(&self.api_version, &self.kind) && !is_known_group;
        SKIPPED.contains(&self.plural.as_str()) && !is_foreign
    }
}

/// Returns the objects of a cluster, without those of extension servers, which keep their data elsewhere.
///
/// # Errors
/// If any resource cannot be listed: a restriction might be among its objects.
pub async fn read_cluster(client: Client) -> Result<Vec<Value>> {
    let source = OldCluster(client);
    let spinner = progress::spinner("reading the cluster");

    let groups = source.get("/apis").await?;
    let definitions = Resource::new(
        "apiextensions.k8s.io/v1",
        "customresourcedefinitions",
        "CustomResourceDefinition",
    );
    let definitions = source.list(&definitions).await?;
    let services = source
        .list(&Resource::new("apiregistration.k8s.io/v1", "apiservices", "APIService"))
        .await?;

    let extensions = services.iter().map(|service| APIService::new(service).spec());
    let extensions = extensions.filter(|extension| extension.service().json().is_object());
    let custom = definitions
        .iter()
        .map(|definition| CustomResourceDefinition::new(definition).spec());
    let custom_groups = custom.clone().map(CustomResourceDefinitionSpec::group);
    let other_groups = extensions.map(APIServiceSpec::group).chain(custom_groups).collect();

    let mut resources = source.discover(ApiGroupList::new(&groups), &other_groups).await?;
    resources.extend(custom.filter_map(Resource::of_definition));
    resources.retain(|resource| !resource.is_skipped());

    let lists = stream::iter(resources.iter().enumerate()).map(async |(at, resource)| {
        spinner.set_message(format!(
            "reading {} ({} of {})",
            resource.plural,
            at + 1,
            resources.len()
        ));
        source.list(resource).await
    });
    let objects = lists.buffered(CONCURRENT_LISTS).try_concat().await;
    spinner.finish_and_clear();

    let mut objects = objects?;
    objects.extend(definitions.into_iter().chain(services));
    ensure!(!objects.is_empty(), "{} has no objects", source.0.endpoint.url);
    Ok(objects)
}
