//! The documents that tell clients the version and the served kinds: the aggregated form, and the older one for each level.
use crate::{
    backend::Backend,
    extensions,
    gateway_kinds::with_translated,
    output::MediaRange,
    response::{self, Response},
    status::Failure,
    target::kind_of_subresource,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, StatusCode};
use sampan_api::{rpc, version};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{cmp::Reverse, collections::HashMap};

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// An API group with its versions, the preferred one first.
struct Group {
    name: String,
    versions: Vec<Version>,
}

struct Version {
    name: String,
    kinds: Vec<rpc::Kind>,
    service: rpc::ApiService,
}

pub fn version() -> Value {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    json!({
        "major": "1", "minor": version::KUBERNETES_MINOR, "gitVersion": version::kubernetes(),
        "gitCommit": version::commit(), "gitTreeState": "", "buildDate": "", "goVersion": "", "compiler": "rustc",
        "platform": format!("linux/{architecture}"),
    })
}

/// Returns the groups and their versions in the order of their APIServices' priorities, and the server's address.
async fn groups(api: &Backend) -> Result<(Vec<Group>, String), Failure> {
    let served = api.discover("", "").await?;
    let services: HashMap<&str, &rpc::ApiService> = served
        .api_services
        .iter()
        .map(|service| (service.api_version.as_str(), service))
        .collect();

    let mut groups = Vec::<Group>::new();
    let mut places = HashMap::new();
    let mut add = |api_version: &str, kind: Option<rpc::Kind>| {
        let (group, name) = api_version.split_once('/').unwrap_or(("", api_version));
        let at = *places.entry(group.to_owned()).or_insert_with(|| {
            groups.push(Group {
                name: group.to_owned(),
                versions: Vec::new(),
            });
            groups.len() - 1
        });
        let versions = &mut groups[at].versions;
        match versions.iter_mut().find(|known| known.name == name) {
            Some(known) => known.kinds.extend(kind),
            None => versions.push(Version {
                name: name.to_owned(),
                kinds: Vec::from_iter(kind),
                service: services.get(api_version).copied().cloned().unwrap_or_else(unregistered),
            }),
        }
    };

    for kind in with_translated(served.kinds) {
        let api_version = kind.api_version.clone();
        add(&api_version, Some(kind));
    }
    for service in served.api_services.iter().filter(|service| service.is_extension) {
        add(&service.api_version, None);
    }

    for group in &mut groups {
        let order = |one: &Version| {
            (
                Reverse((one.service.version_priority, priority(&one.name))),
                one.name.clone(),
            )
        };
        group.versions.sort_by_key(order);
    }
    groups.sort_by_key(|group| Reverse(group.versions.iter().map(|one| one.service.group_priority).max()));
    Ok((groups, served.kube_api))
}

/// Returns the priorities of a version that has no APIService yet: those that the leader gives to custom kinds.
fn unregistered() -> rpc::ApiService {
    rpc::ApiService {
        group_priority: 1000,
        version_priority: 100,
        ..Default::default()
    }
}

/// Orders versions as Kubernetes does: stable before beta before alpha, then by their numbers. Other names come last.
fn priority(version: &str) -> Option<(u8, u32, u32)> {
    let number = version.strip_prefix('v')?;
    for (stability, word) in [(1, "beta"), (0, "alpha")] {
        if let Some((major, minor)) = number.split_once(word) {
            return Some((stability, major.parse().ok()?, minor.parse().ok()?));
        }
    }
    Some((2, number.parse().ok()?, 0))
}

/// Answers `/api`, which has the group without a name, or `/apis`, which has all others.
pub async fn root(api: &Backend, is_legacy: bool, headers: &HeaderMap) -> Result<Response, Failure> {
    let (mut groups, address) = groups(api).await?;
    groups.retain(|group| group.name.is_empty() == is_legacy);
    let is_aggregated =
        |range: &MediaRange<'_>| (range.parameter("as"), range.parameter("v")) == ("APIGroupDiscoveryList", "v2");
    let accepted = MediaRange::accepted(headers);
    let mut json = accepted.iter().filter(|range| range.is_json());
    if json
        .find(|range| is_aggregated(range) || range.parameter("as").is_empty())
        .is_some_and(is_aggregated)
    {
        let items: Vec<Value> = groups.iter().map(Group::aggregated).collect();
        let list = json!({"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {},
            "items": items});
        return Ok(response::bytes(StatusCode::OK, AGGREGATED, list.to_string()));
    }
    let document = if is_legacy {
        json!({"kind": "APIVersions", "versions": ["v1"],
            "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}]})
    } else {
        json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": Vec::from_iter(groups.iter().map(Group::summary))})
    };
    Ok(response::json(StatusCode::OK, &document))
}

/// The paths about the server itself.
pub const OWN_PATHS: [&str; 8] = [
    "/flagz",
    "/healthz",
    "/livez",
    "/metrics",
    "/metrics/slis",
    "/readyz",
    "/statusz",
    "/version",
];

/// Answers `/` with the paths below it.
pub async fn paths(api: &Backend) -> Result<Response, Failure> {
    let fixed = ["/api", "/api/v1", "/apis", "/openapi/v2", "/openapi/v3"];
    let mut paths = Vec::from_iter(fixed.into_iter().chain(OWN_PATHS).map(str::to_owned));
    let (groups, _) = groups(api).await?;
    for Group { name, versions } in groups.iter().filter(|group| !group.name.is_empty()) {
        paths.push(format!("/apis/{name}"));
        paths.extend(versions.iter().map(|version| format!("/apis/{name}/{}", version.name)));
    }
    paths.sort_unstable();
    Ok(response::json(StatusCode::OK, &json!({"paths": paths})))
}

/// Answers `/apis/GROUP`.
pub async fn group(api: &Backend, name: &str) -> Result<Response, Failure> {
    let (groups, _) = groups(api).await?;
    let group = groups.iter().find(|group| group.name == name);
    let mut document = group.ok_or_else(Failure::no_such_path)?.summary();
    (document["kind"], document["apiVersion"]) = ("APIGroup".into(), "v1".into());
    Ok(response::json(StatusCode::OK, &document))
}

/// Answers `/api/v1` and `/apis/GROUP/VERSION`.
pub async fn resources(api: &Backend, api_version: &str) -> Result<Response, Failure> {
    let kinds = with_translated(api.discover(api_version, "").await?.kinds);
    let mut resources = Vec::new();
    for kind in kinds.iter().filter(|kind| kind.api_version == api_version) {
        let mut resource = json!({"name": kind.plural, "singularName": kind.singular, "namespaced": kind.namespaced,
            "kind": kind.kind, "verbs": kind.verbs, "shortNames": kind.short_names, "categories": kind.categories});
        if !kind.storage_version.is_empty() {
            resource["storageVersionHash"] = storage_version_hash(kind).into();
        }
        resources.push(resource);
        for name in &kind.subresources {
            let mut entry = json!({"name": format!("{}/{name}", kind.plural), "singularName": "",
                "namespaced": kind.namespaced, "kind": kind.kind, "verbs": verbs_of(name)});
            if let Some((api_version, own_kind)) = kind_of_subresource(name) {
                entry["kind"] = own_kind.into();
                if let Some((group, version)) = api_version.split_once('/') {
                    (entry["group"], entry["version"]) = (group.into(), version.into());
                }
            }
            resources.push(entry);
        }
    }
    if resources.is_empty() {
        return Err(Failure::no_such_path());
    }
    let list =
        json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": api_version, "resources": resources});
    Ok(response::json(StatusCode::OK, &list))
}

/// Returns the value by which a migration of stored objects sees that their version has changed, as Kubernetes computes it.
fn storage_version_hash(kind: &rpc::Kind) -> String {
    let (group, version) = kind
        .storage_version
        .split_once('/')
        .unwrap_or(("", &kind.storage_version));
    BASE64_STANDARD.encode(&Sha256::digest(format!("{group}/{version}/{}", kind.kind))[..8])
}

/// Returns the verbs of a subresource.
pub fn verbs_of(subresource: &str) -> &'static [&'static str] {
    match subresource {
        "binding" | "eviction" | "token" => &["create"],
        "attach" | "exec" | "portforward" => &["create", "get"],
        "proxy" => &["create", "delete", "get", "patch", "update"],
        "log" => &["get"],
        "finalize" => &["update"],
        _ => &["get", "patch", "update"],
    }
}

impl Group {
    fn summary(&self) -> Value {
        let version =
            |Version { name, .. }: &Version| json!({"groupVersion": format!("{}/{name}", self.name), "version": name});
        let versions: Vec<Value> = self.versions.iter().map(version).collect();
        json!({"name": self.name, "preferredVersion": versions.first(), "versions": versions})
    }

    fn aggregated(&self) -> Value {
        let versions = self.versions.iter().map(|Version { name, kinds, service }| {
            if service.is_extension {
                return extensions::aggregated(name, service);
            }
            json!({"version": name, "freshness": "Current", "resources": Vec::from_iter(kinds.iter().map(aggregated))})
        });
        json!({"metadata": {"name": self.name}, "versions": Vec::from_iter(versions)})
    }
}

fn aggregated(kind: &rpc::Kind) -> Value {
    let response_kind = |api_version: &str, kind: &str| {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        json!({"group": group, "version": version, "kind": kind})
    };
    let subresources = kind.subresources.iter().map(|name| {
        let (api_version, own_kind) = kind_of_subresource(name).unwrap_or((&kind.api_version, &kind.kind));
        json!({"subresource": name, "responseKind": response_kind(api_version, own_kind), "verbs": verbs_of(name)})
    });
    json!({
        "resource": kind.plural, "responseKind": response_kind(&kind.api_version, &kind.kind),
        "scope": if kind.namespaced { "Namespaced" } else { "Cluster" }, "singularResource": kind.singular,
        "verbs": kind.verbs, "shortNames": kind.short_names, "categories": kind.categories,
        "subresources": Vec::from_iter(subresources),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stable_and_higher_versions_come_first() {
        let ordered = [
            "v10",
            "v2",
            "v1",
            "v11beta2",
            "v10beta3",
            "v3beta1",
            "v12alpha1",
            "v11alpha2",
            "foo1",
        ];
        assert!(ordered.is_sorted_by(|one, next| priority(one) > priority(next)));
    }
}
