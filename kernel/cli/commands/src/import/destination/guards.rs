//! Brings the cluster's guards in line with a plan, and closes the routes that it had before they were held back.
use super::write;
use crate::{
    any_object::{kind_of, metadata_of},
    import::{
        guard::{CAUSE, CLOSED, GATEWAY_API, Guard, LABEL},
        item::Item,
        plan::{ImportPlan, Section},
    },
};
use anyhow::{Context, Result};
use network_annotations::nginx::config_map::BLOCKED_BY;
use sampan_api::rpc::{DeleteRequest, Selection};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A binding comes first, so that none is left without its policy.
const RESOURCES: [&str; 3] = [
    "validatingadmissionpolicybindings.admissionregistration.k8s.io",
    "validatingadmissionpolicies.admissionregistration.k8s.io",
    "networkpolicies.networking.k8s.io",
];

/// Returns the objects of the guards that earlier imports have left.
pub async fn stored(session: &Session) -> Result<Vec<Doc>> {
    let mut all = Vec::new();
    for resource in RESOURCES {
        let selection = Selection::of(resource).with_labels(LABEL.to_owned());
        all.extend(session.list(&selection).await?.objects);
    }
    Ok(all)
}

pub fn cause(guard: &Doc) -> &str {
    metadata_of(&guard.value).annotations().get(CAUSE).unwrap_or_default()
}

fn identity(object: &Value) -> [String; 2] {
    [metadata_of(object).name(), kind_of(object)].map(str::to_owned)
}

/// Creates the guards of a plan, and then removes those whose cause is accepted or mended.
pub async fn update(plan: &mut ImportPlan, session: &Session) -> Result<()> {
    let wanted = plan.guards.iter().flat_map(Guard::manifests);
    let mut missing = BTreeMap::from_iter(wanted.map(|object| (identity(&object), object)));
    let mut surplus = stored(session).await?;
    surplus.retain(|guard| missing.remove(&identity(&guard.value)).is_none());

    for object in missing.values() {
        match session.create(object, WriteOptions::default()).await {
            // A namespace that does not exist has no pods to cut off.
            Err(error) if kind_of(object) == "NetworkPolicy" && failure::is_not_found(&error) => {}
            created => drop(created.context("cannot keep closed what is held back, so the import has stopped")?),
        }
    }
    for at in plan.select(|item| item.moves() && !item.held_by.is_empty()) {
        if close(&plan.items[at], session).await? {
            let message =
                "The cluster has these objects already, although they are held back. Routes among them are now closed.";
            plan.note(
                Section::Attention,
                at,
                message,
                "Stop the others, or accept their cause.",
            );
        }
    }

    for guard in surplus {
        if plan.is_accepted(cause(&guard)) || plan.knows(cause(&guard)) {
            let request = DeleteRequest {
                key: Some((&guard.key()).into()),
                uid: guard.uid().to_owned(),
                ..DeleteRequest::default()
            };
            session
                .delete(request)
                .await
                .context("cannot release what was held back")?;
        } else {
            let message = "An earlier import keeps something closed because of these, which this source lacks.";
            plan.tell(
                Section::Attention,
                cause(&guard),
                message,
                "To release that, give their names to --accept.",
            );
        }
    }
    Ok(())
}

/// Returns whether the cluster has a held object, and closes it if it is a route or a Gateway.
async fn close(item: &Item, session: &Session) -> Result<bool> {
    // The cluster has no object of a kind that it does not know.
    let Ok(key) = write::key(item) else { return Ok(false) };
    let Some(stored) = session.find(&key).await? else {
        return Ok(false);
    };

    let is_route = item.kind() == "Ingress" || (item.group() == GATEWAY_API && !item.namespace().is_empty());
    if is_route && metadata_of(&stored.value).annotations().json()[BLOCKED_BY].is_null() {
        let patch = json!({"metadata": {"annotations": {BLOCKED_BY: CLOSED}}});
        let closed = session.merge(&key, &patch, 0).await;
        closed.with_context(|| format!("cannot close {}, which is held back", item.id))?;
    }
    Ok(true)
}
