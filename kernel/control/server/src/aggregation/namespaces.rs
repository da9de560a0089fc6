//! Deletes the objects that an extension server keeps in deleted namespaces. The deletion of a namespace does not wait for
//! this, so a server that is gone blocks nothing.
use super::{
    ApiServiceSpec,
    proxy::{self, Extensions},
};
use http::StatusCode;
use sampan_api::{Key, Object, Selection, is_name, json::FieldValue};
use sampan_state::{Event, Snapshot};
use sampan_webhooks::WebhookError;
use serde_json::Value;
use std::{collections::BTreeSet, sync::Arc};

/// Limit of the namespaces that are remembered for a server that does not answer.
const MAX_PENDING: usize = 10_000;

/// The namespaces that one extension server has yet to empty.
pub struct DeletedNamespaces(BTreeSet<Arc<str>>);

fn is_terminating(namespace: &Object) -> bool {
    namespace.metadata.deletion_timestamp.is_some()
}

impl DeletedNamespaces {
    pub fn terminating(state: &Snapshot) -> Self {
        let all = Selection::of("namespaces");
        let terminating = state.list(&all).filter(|(_, namespace)| is_terminating(namespace));
        DeletedNamespaces(terminating.map(|(key, _)| key.name).collect())
    }

    /// Remembers a namespace whose deletion an event begins. Returns false for other events.
    pub fn note(&mut self, event: &Event) -> bool {
        event.key.resource == "namespaces"
            && is_terminating(&event.object)
            && !event.previous.as_deref().is_some_and(is_terminating)
            && self.0.len() < MAX_PENDING
            && self.0.insert(event.key.name.clone())
    }

    /// Forgets the namespaces that are gone. A follower leaves those to the leader.
    pub fn forget_removed(&mut self, state: &Snapshot) {
        self.0
            .retain(|name| state.get(&Key::new("namespaces", "", name)).is_some());
    }

    /// Deletes the collections of an APIResourceList in each namespace. It stops at the first error.
    pub async fn empty(
        &mut self,
        extensions: &Extensions,
        spec: &ApiServiceSpec,
        list: &[u8],
    ) -> Result<(), WebhookError> {
        let collections = collections(list);
        while let Some(name) = self.0.first() {
            // The objects of a new namespace with the same name must stay.
            let namespace = extensions.replica.snapshot().get(&Key::new("namespaces", "", name));
            if namespace.as_deref().is_none_or(is_terminating) {
                for plural in &collections {
                    let path = format!("/apis/{}/namespaces/{name}/{plural}", spec.api_version());
                    match proxy::ask(extensions, spec, "DELETE", path).await {
                        Ok(_) | Err(WebhookError::Status(StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED)) => {}
                        Err(error) => {
                            tracing::warn!(namespace = &**name, plural, %error, "an extension server has not emptied a namespace");
                            return Err(error);
                        }
                    }
                }
            }
            self.0.pop_first();
        }
        Ok(())
    }
}

/// Returns the plurals of the resources that have namespaces and the verb `deletecollection`.
fn collections(list: &[u8]) -> Vec<String> {
    let list: Value = serde_json::from_slice(list).unwrap_or_default();
    let is_deletable = |resource: &&Value| {
        let mut verbs = resource["verbs"].items().iter();
        resource["namespaced"] == true && verbs.any(|verb| verb == "deletecollection")
    };
    let resources = list["resources"].items().iter().filter(is_deletable);
    let plurals = resources.filter_map(|resource| resource["name"].as_str());
    plurals.filter(|plural| is_name(plural)).map(str::to_owned).collect()
}
