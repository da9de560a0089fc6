//! Keeps NetworkPolicies in force when their plugin is deleted without force, in whichever way.
//!
//! The plan of the deletion also stores a copy as the slot's last good plugin, which nodes run while none is active.
use sampan_api::{
    ApiError, Key, Object, Operation, Reason, Write,
    plugin::{self, BUILTIN, KEPT_NETWORK_POLICY, Mode, NETWORK_POLICY, PluginSpec, PluginStatus, World},
};
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::Snapshot;

/// Adds the copy to the writes of a plan, if they delete the plugin that enforces NetworkPolicies. Returns a warning if so.
///
/// # Errors
/// `Conflict` if that plugin is the copy.
pub fn keep_policies(writes: &mut Vec<Write>, state: &Snapshot) -> Result<Option<String>, ApiError> {
    let is_deletion =
        |write: &Write| &*write.key.resource == plugin::RESOURCE && matches!(write.operation, Operation::Delete(_));
    if !writes.iter().any(is_deletion) {
        return Ok(None);
    }

    let slot = SlotPlugin::all(state, World::Network, NETWORK_POLICY);
    let has_active = SlotPlugin::active(&slot).is_some();
    let deciding_mode = if has_active { Mode::Active } else { Mode::LastGood };
    let mut deciding = None;
    let mut deletes_copy = false;
    for write in writes.iter_mut().filter(|write| is_deletion(write)) {
        let Some(deleted) = slot.iter().find(|plugin| plugin.key == write.key) else {
            continue;
        };
        if &*deleted.key.name == KEPT_NETWORK_POLICY {
            deletes_copy = true;
            // A concurrent deletion of the active plugin renews the copy, which must then stay.
            if write.expect == 0 {
                write.expect = deleted.object.metadata.resource_version;
            }
        }
        deciding = deciding.or((deleted.spec.mode == deciding_mode).then_some(deleted));
    }

    let Some(deciding) = deciding else { return Ok(None) };
    let advice = format!(
        "activate another plugin in the slot \"{NETWORK_POLICY}\", or lift all NetworkPolicies with `sampan plugin remove \
         {KEPT_NETWORK_POLICY} --force`"
    );
    if deletes_copy {
        let message = format!("\"{KEPT_NETWORK_POLICY}\" keeps NetworkPolicies in force: {advice}");
        return Err(ApiError::new(Reason::Conflict, message));
    }
    writes.extend(copy(deciding, state)?);
    Ok(Some(format!(
        "the copy \"{KEPT_NETWORK_POLICY}\" keeps NetworkPolicies in force: {advice}"
    )))
}

fn copy(deleted: &SlotPlugin, state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let spec = PluginSpec {
        mode: Mode::LastGood,
        image: String::new(),
        image_pull_secrets: Vec::new(),
        ..deleted.spec.clone()
    };
    let status: PluginStatus = deleted.object.field("status").unwrap_or_default();
    let mut copy = Object::new(deleted.object.kind_info()?, "", KEPT_NETWORK_POLICY)
        .with_field("spec", &spec)
        .with_field("status", &status);
    if let Some(digest) = deleted.object.metadata.annotations.get(BUILTIN) {
        copy.metadata.annotations.insert(BUILTIN.to_owned(), digest.clone());
    }
    // With the uid, a renewed copy gets a new revision even if nothing else differs.
    let original = deleted.object.metadata.uid.clone();
    copy.metadata
        .annotations
        .insert("sampan.dev/copy-of".to_owned(), original);

    let key = Key::new(plugin::RESOURCE, "", KEPT_NETWORK_POLICY);
    let operations = match state.get(&key) {
        Some(earlier) => {
            copy.metadata.uid.clone_from(&earlier.metadata.uid);
            copy.metadata.resource_version = earlier.metadata.resource_version;
            vec![Operation::Replace(copy.clone()), Operation::ReplaceStatus(copy)]
        }
        None => vec![Operation::Create(copy)],
    };
    Ok(Vec::from_iter(
        operations
            .into_iter()
            .map(|operation| Write::new(key.clone(), operation)),
    ))
}
