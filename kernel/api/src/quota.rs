//! The names in a ResourceQuota's `spec.hard`, and the amounts that they stand for.
use crate::{definition, kinds};

/// An amount that objects add to a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure<'a> {
    /// The number of objects of a resource.
    Objects(&'a str),
    /// The number of pods that have not ended.
    Pods,
    /// The `requests` or `limits` of those pods.
    Compute {
        list: &'a str,
        name: &'a str,
    },
    /// The number of claims of a StorageClass.
    Claims {
        class: &'a str,
    },
    /// The requested size of all claims, or of those of a StorageClass.
    Storage {
        class: Option<&'a str>,
    },
    LoadBalancers,
    NodePorts,
}

impl<'a> Measure<'a> {
    /// Returns the measure with a name; `None` if nothing is counted under it.
    pub fn named(name: &'a str) -> Option<Self> {
        if let Some((class, rest)) = name.split_once(".storageclass.storage.k8s.io/") {
            return match rest {
                "requests.storage" => Some(Measure::Storage { class: Some(class) }),
                "persistentvolumeclaims" => Some(Measure::Claims { class }),
                _ => None,
            };
        }
        match (name, name.split_once('.')) {
            ("pods", _) => Some(Measure::Pods),
            ("requests.storage", _) => Some(Measure::Storage { class: None }),
            ("services.loadbalancers", _) => Some(Measure::LoadBalancers),
            ("services.nodeports", _) => Some(Measure::NodePorts),
            (_, Some((list @ ("requests" | "limits"), name))) => {
                is_of_containers(name).then_some(Measure::Compute { list, name })
            }
            _ if is_of_containers(name) && !name.contains('/') => Some(Measure::Compute { list: "requests", name }),
            _ => {
                let counted = name.strip_prefix("count/");
                if let Some(resource) = counted.filter(|resource| definition::is_custom_resource(resource)) {
                    return Some(Measure::Objects(resource));
                }
                let kind = kinds::of_resource(name.strip_prefix("count/").unwrap_or(name))?;
                // Events cannot have a quota, since they report that a quota is exceeded.
                (kind.namespaced && kind.kind != "Event").then_some(Measure::Objects(kind.resource))
            }
        }
    }

    /// Returns the resource whose objects are measured.
    pub fn resource(self) -> &'a str {
        match self {
            Measure::Objects(resource) => resource,
            Measure::Pods | Measure::Compute { .. } => "pods",
            Measure::Claims { .. } | Measure::Storage { .. } => "persistentvolumeclaims",
            Measure::LoadBalancers | Measure::NodePorts => "services",
        }
    }
}

/// Returns whether containers can request a resource of this name.
pub fn is_of_containers(name: &str) -> bool {
    matches!(name, "cpu" | "memory" | "ephemeral-storage") || name.starts_with("hugepages-") || name.contains('/')
}
