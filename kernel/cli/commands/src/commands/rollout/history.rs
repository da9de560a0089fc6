//! `rollout history` and `rollout undo`. Each replica set of a deployment has the pod template of one revision, as has
//! each ControllerRevision of a stateful set or daemon set.
use super::{WriteArgs, is_paused};
use crate::any_object::{SPEC, TEMPLATE_PATH, below, metadata_of};
use anyhow::{Context, Result, anyhow, bail};
use rollout_model::Trial;
use sampan_api::{
    pod_model::well_known::{CHANGE_CAUSE, REVISION},
    rpc,
    views::{ControllerRevision, ObjectMeta, PodTemplateSpec},
};
use sampan_manifests::doc::Doc;
use sampan_output::Table;
use sampan_patch::difference;
use sampan_session::{Session, owner_pods};
use serde_json::{Value, json};

const TEMPLATE_HASH: &str = "pod-template-hash";

/// Returns the revision of a deployment, replica set or ControllerRevision, or 0.
pub fn revision(object: &Value) -> i64 {
    let annotated = metadata_of(object).annotations().get(REVISION);
    annotated
        .and_then(|text| text.parse().ok())
        .unwrap_or(ControllerRevision::new(object).revision())
}

/// Returns the revisions of an object, oldest first, each with its `spec.template`.
async fn past(doc: &Doc, session: &Session) -> Result<Vec<Doc>> {
    let resource = match doc.kind.kind {
        "Deployment" => "replicasets.apps",
        _ => "controllerrevisions.apps",
    };
    let selection = rpc::Selection::within(resource, doc.namespace()).with_labels(owner_pods::selector_of(doc)?);
    let mut sets = session.list(&selection).await?.objects;
    sets.retain(|set| set.is_owned_by(doc));

    for set in &mut sets {
        let saved = below(ControllerRevision::new(&set.value).data(), TEMPLATE_PATH);
        if let Some(mut template) = saved.as_object().cloned() {
            template.remove("$patch");
            set.value[SPEC] = json!({"template": template});
        }
    }
    sets.sort_by_key(|set| revision(&set.value));
    Ok(sets)
}

/// Prints the revisions, or one of them.
pub async fn show(doc: &Doc, wanted: i64, session: &Session) -> Result<()> {
    let sets = past(doc, session).await?;
    if wanted > 0 {
        let set = sets.iter().find(|set| revision(&set.value) == wanted);
        let set =
            set.with_context(|| format!("unable to find the specified revision {wanted} of {}", doc.full_name()))?;
        println!("{} with revision #{wanted}", doc.full_name());
        print!("{}", sampan_output::describe::template(set));
        return Ok(());
    }
    println!("{} ", doc.full_name());
    print!("{}", table(&sets));
    println!();
    Ok(())
}

fn table(sets: &[Doc]) -> String {
    let mut table = Table::new(["REVISION", "CHANGE-CAUSE"]);
    for set in sets {
        let cause = metadata_of(&set.value).annotations().get(CHANGE_CAUSE);
        let cause = cause.filter(|cause| !cause.is_empty()).unwrap_or("<none>");
        table.row([revision(&set.value).to_string(), cause.to_owned()]);
    }
    table.to_text(true)
}

/// Rolls an object back to the pod template of a previous revision.
pub async fn undo(doc: &Doc, wanted: i64, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    match undo_patch(doc, wanted, session).await? {
        (_, Some(patch)) => write_flags.merge(doc, &patch, 0, "rolled back", session).await,
        (found, None) => {
            let message = format!("skipped rollback (current template already matches revision {found})");
            write_flags.print_result(doc, &message)
        }
    }
}

/// Returns the revision that an undo goes back to, and its merge patch unless the object has that template already.
pub async fn undo_patch(doc: &Doc, wanted: i64, session: &Session) -> Result<(i64, Option<Value>)> {
    if is_paused(doc) {
        bail!(
            "cannot roll back a paused deployment: resume it first with `sampan rollout resume {}`",
            doc.full_name()
        );
    }

    let sets = past(doc, session).await?;
    let set = choose(&sets, revision(&doc.value), wanted).ok_or_else(|| match wanted {
        0 => anyhow!(
            "no rollout history found for {}: it has no previous revision",
            doc.full_name()
        ),
        _ => anyhow!(
            "unable to find the specified revision {wanted} of {} in its history",
            doc.full_name()
        ),
    })?;

    let found = revision(&set.value);
    let template = template(set);
    let current = below(&doc.value, TEMPLATE_PATH);
    if template == *current {
        return Ok((found, None));
    }

    // Fields that the older template lacks must be removed, so the patch sets them to null.
    let cause = json!({CHANGE_CAUSE: metadata_of(&set.value).annotations().get(CHANGE_CAUSE)});
    let patched = difference(current, &template);
    let patch = json!({"metadata": {"annotations": cause}, "spec": {"template": patched}});
    Ok((found, Some(patch)))
}

/// Returns the replica set of the wanted revision. For 0 that is the one which serves in place of a stopped release, or else the
/// newest before the current one.
fn choose(sets: &[Doc], current: i64, wanted: i64) -> Option<&Doc> {
    let wanted = fallback(sets, current).filter(|_| wanted == 0).unwrap_or(wanted);
    match wanted {
        0 => sets.iter().rfind(|set| {
            revision(&set.value) < current || (current == 0 && Some(set.uid()) != sets.last().map(Doc::uid))
        }),
        wanted => sets.iter().find(|set| revision(&set.value) == wanted),
    }
}

fn fallback(sets: &[Doc], current: i64) -> Option<i64> {
    let labels = sets
        .iter()
        .find(|set| revision(&set.value) == current)?
        .metadata()
        .labels();
    i64::try_from(Trial::read(|key| labels.get(key))?.fallback?).ok()
}

/// Returns the pod template of a replica set without the hash label.
fn template(set: &Doc) -> Value {
    let mut template = below(&set.value, TEMPLATE_PATH).clone();
    if let Some(labels) = template[PodTemplateSpec::METADATA][ObjectMeta::LABELS].as_object_mut() {
        labels.remove(TEMPLATE_HASH);
    }
    template
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, revision: &str, cause: Option<&str>) -> Doc {
        Doc::new(
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": name, "uid": name,
            "annotations": {REVISION: revision, CHANGE_CAUSE: cause}},
            "spec": {"template": {"metadata": {"labels": {"app": "web", TEMPLATE_HASH: name}}}}}),
        )
        .unwrap()
    }

    #[test]
    fn the_way_back() {
        let sets = [set("a", "1", None), set("b", "2", Some("two")), set("c", "3", None)];
        assert_eq!(choose(&sets, 3, 0).map(Doc::name), Some("b"));
        assert_eq!(choose(&sets, 3, 1).map(Doc::name), Some("a"));
        assert_eq!(choose(&sets, 3, 7).map(Doc::name), None);
        assert_eq!(choose(&sets[..1], 1, 0).map(Doc::name), None);
        assert_eq!(
            table(&sets),
            "REVISION   CHANGE-CAUSE\n1          <none>\n2          two\n3          <none>\n"
        );
        assert_eq!(template(&sets[0]), json!({"metadata": {"labels": {"app": "web"}}}));
    }

    #[test]
    fn the_way_back_from_a_stopped_release_leads_to_the_one_that_serves() {
        let stopped = Trial {
            fallback: Some(1),
            ..Trial::default()
        };
        let mut sets = [set("a", "1", None), set("b", "2", None), set("c", "3", None)];
        sets[2].value["metadata"]["labels"] = Value::from_iter(Trial::labels(Some(stopped)));
        assert_eq!(choose(&sets, 3, 0).map(Doc::name), Some("a"));
        assert_eq!(choose(&sets, 3, 2).map(Doc::name), Some("b"));
    }

    #[test]
    fn fields_that_the_older_template_lacks_are_removed() {
        let before =
            json!({"spec": {"hostname": "x", "containers": [{"name": "a"}]}, "metadata": {"labels": {"app": "web"}}});
        let after = json!({"spec": {"containers": [{"name": "b"}]}, "metadata": {"labels": {"app": "web"}}});
        assert_eq!(
            difference(&before, &after),
            json!({"spec": {"hostname": null, "containers": [{"name": "b"}]}})
        );
    }
}
