//! The versions in which a rule may name a resource, and then sees its objects.
use sampan_api::{ApiError, definition::group_of};
use sampan_kinds::{event::events_api, horizontal_pod_autoscaler::v1};
use sampan_state::Snapshot;
use serde_json::Value;

/// A version of a built-in kind that is not stored. The REST API converts its requests before the chain sees them.
pub struct Translation {
    resource: &'static str,
    pub api_version: &'static str,
    pub from_stored: fn(&mut Value),
    pub to_stored: fn(&mut Value) -> Result<(), ApiError>,
}

static TRANSLATIONS: [Translation; 2] = [
    Translation {
        resource: "horizontalpodautoscalers.autoscaling",
        api_version: v1::API_VERSION,
        from_stored: v1::from_stored,
        to_stored: v1::to_stored,
    },
    Translation {
        resource: "events",
        api_version: events_api::API_VERSION,
        from_stored: events_api::from_stored,
        to_stored: |event| {
            events_api::to_stored(event);
            Ok(())
        },
    },
];

impl Translation {
    pub fn of(resource: &str) -> Option<&'static Self> {
        TRANSLATIONS.iter().find(|known| known.resource == resource)
    }

    pub fn group(&self) -> &'static str {
        group_of(self.api_version)
    }
}

/// Returns the values of `apiVersion` in which a custom resource is served.
pub fn of_custom(state: &Snapshot, resource: &str) -> Vec<String> {
    let Some(custom) = state.custom_kind(resource) else {
        return Vec::new();
    };
    let served = custom.definition.served().into_iter();
    served.map(|version| custom.definition.api_version(version)).collect()
}

pub fn group_and_version(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}
