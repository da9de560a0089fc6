//! Edits of an object's YAML: a dry run with its diff, and the write.
//!
//! An edit names the text that it began with in place of a revision, so that a new status is no conflict.
use crate::{
    Commands,
    objects::{self, Target},
};
use anyhow::{Context, Result, bail, ensure};
use sampan_api::{Reason, rpc, views::ObjectMeta};
use sampan_manifests::{
    doc::{AnyObject, Doc},
    manifest::{self, Manifest},
    yaml,
};
use sampan_session::{Session, WriteOptions, failure};
use serde::Deserialize;
use serde_json::{Value, json};

/// The fields of the metadata that change with each write.
const BOOKKEEPING: [&str; 3] = [
    ObjectMeta::MANAGED_FIELDS.name,
    ObjectMeta::RESOURCE_VERSION.name,
    ObjectMeta::GENERATION.name,
];

/// Repetitions of an edit whose object is written between its read and its write.
const RETRIES: u32 = 5;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Edit {
    target: Target,
    uid: String,
    /// The result of [`text`] that the user has changed.
    base: String,
    text: String,
    dry_run: bool,
}

fn without_bookkeeping(doc: &Doc) -> Value {
    let mut value = doc.value.clone();
    if let Some(Value::Object(metadata)) = value.get_mut(AnyObject::METADATA) {
        metadata.retain(|name, _| !BOOKKEEPING.contains(&name.as_str()));
    }
    value
}

/// Returns the YAML for the editor, which has no status.
pub fn text(doc: &Doc) -> Result<String> {
    let mut value = without_bookkeeping(doc);
    if let Value::Object(fields) = &mut value {
        fields.retain(|name, _| name != AnyObject::STATUS);
    }
    Ok(yaml::to_text(&value)?)
}

/// Returns the `diff` and `warnings` of a dry run, or the `message` of a write. If the object has changed since the edit began,
/// nothing is written, and the result has its `current` text and the `diff` to that.
pub async fn run<C: Commands>(edit: &Edit, session: &Session) -> Result<Value> {
    let mut manifests = Vec::new();
    manifest::take("YAML", &edit.text, &mut manifests)?;
    let [manifest] = manifests.as_slice() else {
        bail!("the text must have one object, and has {}", manifests.len());
    };
    let mut retries = 0..RETRIES;
    loop {
        match attempt::<C>(edit, manifest, session).await {
            Err(error) if failure::reason(&error) == Some(Reason::Conflict) && retries.next().is_some() => {}
            result => return result,
        }
    }
}

async fn attempt<C: Commands>(edit: &Edit, manifest: &Manifest, session: &Session) -> Result<Value> {
    let stored = edit.target.get_shown(&edit.uid, session).await?;
    let current = text(&stored)?;
    if current != edit.base {
        return Ok(json!({"diff": C::diff(&edit.base, &current), "current": current}));
    }

    let mut edited = manifest.doc()?;
    ensure!(
        edited.key() == stored.key(),
        "an edit cannot change the kind, the name or the namespace of {}",
        stored.full_name()
    );

    edited.value[AnyObject::METADATA][ObjectMeta::RESOURCE_VERSION] = stored.metadata().resource_version().into();
    // A custom kind without the subresource would lose its status.
    if edited.value.get(AnyObject::STATUS).is_none()
        && let Some(status) = stored.value.get(AnyObject::STATUS)
    {
        edited.value[AnyObject::STATUS] = status.clone();
    }

    let options = WriteOptions {
        dry_run: edit.dry_run,
        unknown: rpc::FieldValidation::Strict,
    };
    let written = C::replace(&stored, &edited, options, session).await;
    let written = written.map_err(|error| failure::locate(manifest, error))?;
    if !edit.dry_run {
        return Ok(json!({"message": objects::message(&stored, "edited", written)}));
    }

    let result = written.object.context("the server's dry run has returned no object")?;
    let [old, new] = [&stored, &result].map(|doc| yaml::to_text(&without_bookkeeping(doc)));
    Ok(json!({"diff": C::diff(&old?, &new?), "warnings": written.warnings}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_status_leaves_the_text_as_it_is() {
        let of = |revision: &str, replicas: u32, ready: u32| {
            let metadata = json!({"name": "web", "resourceVersion": revision});
            let value = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
                "spec": {"replicas": replicas}, "status": {"readyReplicas": ready}});
            text(&Doc::new(value).unwrap()).unwrap()
        };
        assert_eq!(of("1", 1, 0), of("2", 1, 1));
        assert_ne!(of("1", 1, 0), of("2", 2, 0));
    }
}
