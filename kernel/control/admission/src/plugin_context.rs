//! The context of a plugin of contract 0.2: the whole request, and the state that the request is reviewed on.
use super::{long_calls::release_worker, review::Review};
use sampan_api::{
    ApiError, Key, Object, Selection,
    definition::{Version, group_of},
    plugin,
    rbac::Action,
};
use sampan_auth::{authorization, pki::Identity};
use sampan_custom::KindVersion;
use sampan_sandbox::Loaded;
use sampan_state::{CustomKind, Snapshot};
use sampan_worlds::admission::{Cluster, Context, ServedKind, needs_context};
use serde::Deserialize;
use std::sync::Arc;

/// A list takes some milliseconds for this many objects, and no tick interrupts the host.
const LONG_LIST: usize = 1000;

/// Returns the context for a call of the plugin `name`, if it needs one.
pub fn context(name: &str, plugin: &Loaded, review: &Review<'_>) -> Option<Context> {
    needs_context(plugin).then(|| Context {
        attributes: review.attributes_json().clone(),
        namespace: review.namespace.clone(),
        is_audit: false,
        time_ms: review.time_ms,
        cluster: Arc::new(State(review.state.clone())),
        grants: grants(name, review.state).unwrap_or_default(),
    })
}

/// Reads the grants for each call, so that a change needs no new instance.
fn grants(name: &str, state: &Snapshot) -> Option<Vec<String>> {
    /// A `PluginSpec` without its config, which may be large.
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Spec {
        grants: Vec<String>,
    }
    let object = state.get(&Key::new(plugin::RESOURCE, "", name))?;
    Some(object.field::<Spec>("spec").ok()?.grants)
}

struct State(Snapshot);

impl Cluster for State {
    fn custom_kinds(&self, api_version: Option<&str>) -> Vec<ServedKind> {
        let Some(wanted) = api_version else {
            let all = self.0.custom_kinds();
            return all
                .filter_map(|kind| served(kind, kind.definition.served().first()?))
                .collect();
        };
        let of_group = self.0.custom_kinds_in(group_of(wanted));
        of_group
            .filter_map(|kind| served(kind, kind.definition.version(wanted)?))
            .collect()
    }

    fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.0.get(key)
    }

    fn list<'a>(&'a self, selection: &'a Selection) -> Box<dyn Iterator<Item = Arc<Object>> + 'a> {
        Box::new(self.0.list(selection).zip(1_usize..).map(|((_, object), count)| {
            if count.is_multiple_of(LONG_LIST) {
                release_worker();
            }
            object
        }))
    }

    fn convert(&self, object: &mut Object, kind: &ServedKind) -> Result<(), ApiError> {
        match KindVersion::of_object(&self.0, &kind.resource, object) {
            Some(stored) => stored.sibling(&kind.api_version)?.view_in_place(object),
            None => Ok(()),
        }
    }

    fn changed_at(&self, resource: &str) -> u64 {
        self.0.changed_at(resource)
    }

    fn allows(&self, user: &str, groups: Vec<String>, action: &Action<'_>) -> bool {
        authorization::decide(&Identity::new(user.to_owned(), groups), action, &self.0).is_allowed()
    }
}

fn served(kind: &CustomKind, version: &Version) -> Option<ServedKind> {
    version.served.then(|| ServedKind {
        resource: kind.resource.to_string(),
        api_version: kind.definition.api_version(version),
        kind: kind.definition.names.kind.clone(),
        is_namespaced: kind.definition.is_namespaced(),
    })
}
