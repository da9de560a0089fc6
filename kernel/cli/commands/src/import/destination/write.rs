//! Writes one object of an import, unless the cluster has it already.
use crate::{
    any_object::{METADATA, STATUS, metadata_of},
    import::{
        compare,
        item::{Item, Mode, Outcome},
    },
};
use anyhow::{Context, Result};
use network_annotations::nginx::config_map::BLOCKED_BY;
use sampan_api::{
    Key, Reason, rpc,
    views::{Condition, JobStatus, List, ObjectMeta, OwnerReference},
};
use sampan_manifests::{custom_kinds, doc::Doc};
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};

/// The manager of a new object's fields, until it gets the old ones.
const MANAGER: &str = "sampan-import";

pub struct Written {
    pub outcome: Outcome,
    /// It is empty if the object does not exist.
    pub uid: String,
    /// Whether the object was there before, without some of its owners.
    pub lacks_owners: bool,
    pub warnings: Vec<String>,
}

pub fn key(item: &Item) -> Result<Key> {
    let kind = custom_kinds::of_manifest(item.api_version(), item.any_kind())?;
    Ok(Key::new(kind.resource, item.namespace(), item.name()))
}

fn lacked(owners: Vec<Value>, stored: &Doc) -> Vec<Value> {
    let known = metadata_of(&stored.value).owner_references();
    let is_known = |owner: OwnerReference<'_>| known.iter().any(|one| one.uid() == owner.uid());
    owners
        .into_iter()
        .filter(|owner| !is_known(OwnerReference::new(owner)))
        .collect()
}

/// Writes an item. A dry run creates and overwrites nothing.
pub async fn item(
    item: &Item,
    owners: Vec<Value>,
    is_dry: bool,
    overwrites: bool,
    session: &Session,
) -> Result<Written> {
    let key = key(item)?;
    let mut stored = session.find(&key).await?;
    let mut written = Written {
        outcome: Outcome::Waits,
        uid: String::new(),
        lacks_owners: false,
        warnings: Vec::new(),
    };
    if stored.is_none() && is_dry {
        return Ok(written);
    }

    if stored.is_none() && item.mode != Mode::Patch {
        let manager = managers(item).map_or("", |_| MANAGER);
        match session
            .create_as(manager, &whole(item, &owners), WriteOptions::default())
            .await
        {
            // A controller was faster.
            Err(error) if failure::reason(&error) == Some(Reason::AlreadyExists) => stored = session.find(&key).await?,
            Err(error) => return Err(error),
            Ok(created) => {
                stored = created.object;
                written.outcome = Outcome::Created;
                written.warnings = created.warnings;
            }
        }
    }

    let stored = stored.context("the cluster does not have it")?;
    if written.outcome != Outcome::Created {
        (written.outcome, written.warnings) = update(item, &stored, overwrites && !is_dry, session).await?;
    }
    if written.outcome != Outcome::Differs {
        copy_status(item, &stored, session).await?;
        copy_managers(item, &stored, session).await?;
    }

    stored.uid().clone_into(&mut written.uid);
    written.lacks_owners = !lacked(owners, &stored).is_empty();
    Ok(written)
}

fn whole(item: &Item, owners: &[Value]) -> Value {
    let mut object = item.manifest();
    if !owners.is_empty() {
        object[METADATA][ObjectMeta::OWNER_REFERENCES] = owners.into();
    }
    object
}

/// Returns the field managers of an object, if any of them uses server-side apply.
fn managers(item: &Item) -> Option<Vec<&Value>> {
    let all = List::<&Value>::new(item.metadata().managed_fields()).iter();
    let all = Vec::from_iter(all.filter(|entry| entry["subresource"] != "status"));
    all.iter().any(|entry| entry["operation"] == "Apply").then_some(all)
}

/// Gives the fields back to their managers, so that Helm and others go on without conflicts. A creation cannot name them.
async fn copy_managers(item: &Item, stored: &Doc, session: &Session) -> Result<()> {
    let entries = List::<&Value>::new(metadata_of(&stored.value).managed_fields());
    let is_new = entries.iter().any(|entry| entry["manager"] == MANAGER);
    if let Some(managers) = managers(item).filter(|_| is_new) {
        let patch = json!({"metadata": {"managedFields": managers}});
        session
            .merge(&stored.key(), &patch, 0)
            .await
            .context("cannot copy its field managers")?;
    }
    Ok(())
}

/// Returns the outcome for an object that the cluster has, and what the user must know about it.
async fn update(item: &Item, stored: &Doc, overwrites: bool, session: &Session) -> Result<(Outcome, Vec<String>)> {
    let patch = match item.mode {
        Mode::Patch => item.manifest(),
        Mode::Complete => compare::missing(&item.manifest(), &stored.value),
        Mode::Create | Mode::BeforeOwner => Value::Null,
    };

    let mut outcome = Outcome::Existed;
    let mut stored = stored.clone();
    if !patch.is_null() {
        let merged = session.merge(&stored.key(), &patch, 0).await?;
        if merged.outcome != rpc::write_response::Outcome::Unchanged {
            outcome = Outcome::Changed;
        }
        stored = merged.object.unwrap_or(stored);
    }

    if matches!(item.mode, Mode::Patch | Mode::BeforeOwner) {
        return Ok((outcome, Vec::new()));
    }
    if item.kind().starts_with("PersistentVolume") {
        let is_same = compare::is_same_volume(item, &stored.value);
        return Ok((if is_same { outcome } else { Outcome::Differs }, Vec::new()));
    }
    loop {
        match replace(item, &stored, overwrites, session).await {
            // A controller has written the object meanwhile.
            Err(error) if failure::reason(&error) == Some(Reason::Conflict) => {
                stored = session.get(&stored.key()).await?
            }
            Ok((Outcome::Existed, notes)) => return Ok((outcome, notes)),
            replaced => return replaced,
        }
    }
}

/// Gives a stored object the state of an item, if the user has asked for it. It opens a route that an import has closed, once
/// that has the restrictions of the item.
async fn replace(item: &Item, stored: &Doc, overwrites: bool, session: &Session) -> Result<(Outcome, Vec<String>)> {
    let mut next = compare::replacement(item, &stored.value);
    let is_same = compare::is_same(&next, &stored.value) || would_stay(&next, stored, session).await?;
    if overwrites && !is_same {
        let (differs, notes) = compare::keep_restrictions(&mut next, &stored.value);
        session.replace(&next, WriteOptions::default()).await?;
        return Ok((if differs { Outcome::Differs } else { Outcome::Changed }, notes));
    }

    let is_closed = compare::is_closed(&stored.value);
    if is_closed && let Some(name) = compare::lacked_restriction(&next, &stored.value) {
        let note = format!("The route stays closed, since it lacks the source's {name}. Set that, or use --overwrite.");
        return Ok((Outcome::Differs, vec![note]));
    }
    if is_closed {
        let patch = json!({"metadata": {"annotations": {BLOCKED_BY: null}}});
        session.merge(&stored.key(), &patch, stored.revision()).await?;
    }
    let outcome = match (is_same, is_closed) {
        (false, _) => Outcome::Differs,
        (true, true) => Outcome::Changed,
        (true, false) => Outcome::Existed,
    };
    Ok((outcome, Vec::new()))
}

/// Asks the cluster whether a replacement would change an object, since only it knows its defaults and mutations.
async fn would_stay(next: &Value, stored: &Doc, session: &Session) -> Result<bool> {
    let dry_run = WriteOptions {
        dry_run: true,
        ..WriteOptions::default()
    };
    match session.replace(next, dry_run).await {
        Ok(written) => Ok(written
            .object
            .is_some_and(|result| compare::is_same(&result.value, &stored.value))),
        Err(error) if failure::is_unreachable(&error) || failure::reason(&error) == Some(Reason::Conflict) => {
            Err(error)
        }
        Err(_) => Ok(false),
    }
}

/// Returns whether the cluster has an item that was written to it. A Job may have ended and be gone.
pub async fn has_arrived(item: &Item, session: &Session) -> Result<bool> {
    let stored = session.find(&key(item)?).await?;
    Ok(stored.map_or(item.kind() == "Job", |stored| compare::has_arrived(item, &stored.value)))
}

/// Copies a status that is a record, and cannot be observed again: that of a finished Job, or of an operator's object.
async fn copy_status(item: &Item, stored: &Doc, session: &Session) -> Result<()> {
    let is_wanted = match item.kind() {
        "Job" => item.is_finished() && !Item::new(stored.value.clone()).is_finished(),
        "" => item.group() != "gateway.networking.k8s.io" && stored.value[STATUS].is_null(),
        _ => false,
    };
    let mut status = item.object[STATUS].clone();
    if !is_wanted || !status.is_object() {
        return Ok(());
    }

    renumber_generations(&mut status, item.metadata(), metadata_of(&stored.value));

    let mut request = rpc::PatchRequest {
        key: Some((&stored.key()).into()),
        r#type: rpc::PatchType::Merge.into(),
        patch: json!({"status": status}).to_string().into(),
        status: true,
        ..rpc::PatchRequest::default()
    };
    match session.patch(request.clone()).await {
        // The kind has no subresource for its status.
        Err(error) if failure::is_not_found(&error) => {
            request.status = false;
            session.patch(request).await
        }
        patched => patched,
    }
    .map(drop)
    .context("cannot copy its status")
}

/// Generations begin anew in the new cluster. A status that was behind its object stays so.
fn renumber_generations(status: &mut Value, old: ObjectMeta<'_>, new: ObjectMeta<'_>) {
    let renumber = |holder: &mut Value| {
        let observed = holder.get_mut(Condition::OBSERVED_GENERATION.name);
        if let Some(observed) = observed.filter(|observed| observed.is_number()) {
            let is_current = *observed == old.json()[ObjectMeta::GENERATION];
            *observed = if is_current { new.generation() } else { 0 }.into();
        }
    };

    renumber(status);
    let conditions = status.get_mut(JobStatus::CONDITIONS.name).and_then(Value::as_array_mut);
    conditions.into_iter().flatten().for_each(renumber);
}

/// Adds the owners that an existing object lacks.
pub async fn owners(item: &Item, owners: Vec<Value>, session: &Session) -> Result<()> {
    let key = key(item)?;
    loop {
        let stored = session.get(&key).await?;
        let lacked = lacked(owners.clone(), &stored);
        if lacked.is_empty() {
            return Ok(());
        }

        let all = [metadata_of(&stored.value).owner_references().as_slice(), &lacked].concat();
        match session
            .merge(&key, &json!({"metadata": {"ownerReferences": all}}), stored.revision())
            .await
        {
            Err(error) if failure::reason(&error) == Some(Reason::Conflict) => {}
            merged => return merged.map(drop),
        }
    }
}
