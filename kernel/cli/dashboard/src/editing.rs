//! Edits of an object's YAML: a dry run with its diff, and the write.
//!
//! An edit names the text that it began with in place of a revision, so that it can be merged with the changes of others.
use crate::{
    Commands,
    objects::{self, Target},
};
use anyhow::{Context, Result, ensure};
use sampan_api::{Reason, rpc, views::ObjectMeta};
use sampan_manifests::{
    doc::{AnyObject, Doc},
    manifest::{self, Manifest},
    yaml,
};
use sampan_patch::{Lists, concurrent};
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

fn parse(text: &str) -> Result<Manifest> {
    let mut manifests = Vec::new();
    manifest::take("YAML", text, &mut manifests)?;
    ensure!(
        manifests.len() == 1,
        "the text must have one object, and has {}",
        manifests.len()
    );
    Ok(manifests.remove(0))
}

/// Returns the `diff` and `warnings` of a dry run, or the `message` of a write. If another has changed the same fields since the edit
/// began, nothing is written. The result then has the `conflicts`, the `current` text, and the merged texts with `yours` or `theirs`.
pub async fn run<C: Commands>(edit: &Edit, session: &Session) -> Result<Value> {
    let manifest = &parse(&edit.text)?;
    let mut retries = 0..RETRIES;
    loop {
        match attempt::<C>(edit, manifest, session).await {
            Err(error) if failure::reason(&error) == Some(Reason::Conflict) && retries.next().is_some() => {}
            result => return result,
        }
    }
}

async fn attempt<C: Commands>(edit: &Edit, manifest: &Manifest, session: &Session) -> Result<Value> {
    let stored = edit.target.get(session).await?;
    let mut edited = manifest.doc()?;
    ensure!(
        edited.key() == stored.key(),
        "an edit cannot change the kind, the name or the namespace of {}",
        stored.full_name()
    );

    let current = text(&stored)?;
    if current != edit.base {
        let lists = Lists::of(stored.kind);
        let base = parse(&edit.base)?.doc()?.value;
        let theirs = parse(&current)?.doc()?.value;
        let (merged, conflicts) = concurrent::merge(lists, &base, &edited.value, &theirs);
        if !conflicts.is_empty() {
            let (with_theirs, _) = concurrent::merge(lists, &base, &theirs, &edited.value);
            return Ok(
                json!({"conflicts": Value::from_iter(conflicts.iter().map(describe)), "current": current,
                "yours": yaml::to_text(&merged)?, "theirs": yaml::to_text(&with_theirs)?}),
            );
        }
        edited.value = merged;
    }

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

fn describe(conflict: &concurrent::Conflict) -> Value {
    let [yours, theirs] = [&conflict.ours, &conflict.theirs].map(|value| value.as_ref().map(Value::to_string));
    json!({"path": conflict.path, "yours": yours, "theirs": theirs})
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
