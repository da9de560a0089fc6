//! The subresource `scale`: the Scale of an object, and the changes that a write of a Scale could make.
use sampan_api::{Key, LabelSelector, Object, definition::ScalePaths, kinds};
use sampan_custom::{
    KindVersion,
    objects::{set_value_at, value_at},
};
use sampan_state::Snapshot;
use serde_json::json;

const REPLICAS: &str = ".spec.replicas";

/// Returns the Scale of an object. `paths` are those of a custom kind.
pub fn of(stored: &Object, paths: Option<&ScalePaths>) -> Object {
    let replicas = |path: &str| value_at(stored, path).as_i64();
    let (wanted, found, selector) = match paths {
        Some(paths) => (
            replicas(&paths.spec_replicas_path).unwrap_or(0),
            replicas(&paths.status_replicas_path),
            value_at(stored, &paths.label_selector_path).as_str().map(str::to_owned),
        ),
        None => (
            replicas(REPLICAS).unwrap_or(1),
            replicas(".status.replicas"),
            LabelSelector::of(stored).map(|selector| selector.to_string()),
        ),
    };
    let status = json!({"replicas": found.unwrap_or(0), "selector": selector.unwrap_or_default()});

    let scale = Object {
        api_version: "autoscaling/v1".to_owned(),
        kind: "Scale".to_owned(),
        metadata: stored.metadata.identity(),
        ..Object::default()
    };
    scale
        .with_field("spec", &json!({"replicas": wanted}))
        .with_field("status", &status)
}

/// A change of the replicas of an object.
pub(super) struct Scaling {
    pub old: Object,
    pub next: Object,
    /// True if the object changes in nothing else.
    pub is_whole_change: bool,
}

impl Scaling {
    /// Returns `None` if the replicas stay, or the resource has no Scale.
    pub fn of(key: &Key, old: &Object, next: &Object, state: &Snapshot) -> Option<Self> {
        let custom = KindVersion::of_object(state, &key.resource, old);
        let paths = custom.as_ref().and_then(KindVersion::scale);
        let path = match paths {
            Some(paths) => paths.spec_replicas_path.as_str(),
            None if kinds::of_resource(&key.resource)?.subresources.contains(&"scale") => REPLICAS,
            None => return None,
        };
        let replicas = value_at(next, path);
        if replicas == value_at(old, path) {
            return None;
        }

        let mut scaled = old.clone();
        set_value_at(&mut scaled, path, replicas);
        scaled.metadata.managed_fields.clone_from(&next.metadata.managed_fields);
        scaled.metadata.generation = next.metadata.generation;
        Some(Scaling {
            old: of(old, paths),
            next: of(next, paths),
            is_whole_change: scaled.to_value() == next.to_value(),
        })
    }
}
