//! Plugins. The server also loads one whose bytes or configuration change, in `plugins/writes.rs`.
use crate::{Causes, Document, FieldValue, Request, Strategy};
use sampan_api::{
    ApiError, Cause, is_name,
    plugin::{self, Mode, PluginSpec, PullSecret, World, access},
    views::{self, Plugin, PluginCondition},
};
use sampan_printers::columns::{AGE, NAME, or_else, or_none, short_digest, standard, wide};
use sampan_state::{Snapshot, features};
use serde_json::json;

const MAX_PULL_SECRETS: usize = 16;

pub(crate) const PLUGIN: Strategy = Strategy {
    kinds: &["Plugin"],
    normalize: default_slot,
    admit,
    lacks_effect: rollback_warning,
    columns: &[
        NAME,
        standard("WORLD", |o, _| {
            o[Plugin::SPEC][views::PluginSpec::WORLD].text().to_owned()
        }),
        standard("SLOT", |o, _| Plugin::new(o).spec().slot().to_owned()),
        standard("MODE", |o, _| shown_mode(Plugin::new(o).spec()).to_owned()),
        standard("PHASE", |o, _| or_else(Plugin::new(o).status().phase(), "Pending")),
        standard("DIGEST", |o, _| short_digest(Plugin::new(o).spec().digest())),
        AGE,
        wide("VERSION", |o, _| or_none(Plugin::new(o).status().version())),
        wide("SIZE", |o, _| {
            let size = Plugin::new(o).status().size().unwrap_or(0);
            sampan_printers::size(size.try_into().unwrap_or(0))
        }),
        wide("SUMMARY", |o, _| or_none(Plugin::new(o).status().summary())),
    ],
    ..Strategy::DEFAULT
};

fn shown_mode(spec: views::PluginSpec<'_>) -> &str {
    if spec.rolled_back() == Some(true) {
        plugin::ROLLED_BACK
    } else {
        spec.json()[views::PluginSpec::MODE].text()
    }
}

fn default_slot(plugin: &mut Document) {
    let spec = plugin.get(Plugin::SPEC);
    if spec.slot().is_empty() && spec.json().is_object() {
        let known = World::named(spec.world());
        let slot = known.unwrap_or_default().slot_of(&plugin.metadata.name).into();
        plugin.set_in_spec(views::PluginSpec::SLOT.name, slot);
    }
}

/// Returns the reason of the condition `RolledBack`, if a plugin has it.
fn rollback_reason(plugin: &Document) -> Option<&str> {
    let mut conditions = plugin.get(Plugin::STATUS).conditions().iter();
    let condition = conditions.find(|condition| condition.type_() == plugin::ROLLED_BACK)?;
    condition.json()[PluginCondition::REASON].as_str()
}

fn rollback_warning(plugin: &Document) -> Option<String> {
    let name = &plugin.metadata.name;
    let warning = format!("the plugin {name} was rolled back: change it, or use `sampan plugin activate {name}`");

    let spec = plugin.get(Plugin::SPEC);
    let stays_on_standby = spec.json()[views::PluginSpec::MODE] == "Standby" && rollback_reason(plugin).is_some();
    (spec.rolled_back() == Some(true) || stays_on_standby).then_some(warning)
}

/// Sets the fields that the cluster owns: the digest of an image, and the effect of a rollback, which lasts while the manifest
/// asks for the same version in the same mode. Returns the resulting spec.
///
/// # Errors
/// `Invalid` for a digest beside an image, unless it is the stored one, which an edit or a patch carries along.
fn keep_cluster_fields(stored: Option<&Document>, object: &mut Document) -> Result<PluginSpec, ApiError> {
    let mut spec: PluginSpec = object.to_object().field("spec")?;
    let before = stored.and_then(|stored| stored.to_object().field::<PluginSpec>("spec").ok());
    let before = before.unwrap_or_default();

    if !spec.image.is_empty() {
        if !spec.digest.is_empty() && spec.digest != before.digest {
            let message = "the cluster sets it from spec.image: leave it out, and pin the image with NAME@sha256:…";
            let title = format!("Plugin \"{}\" is invalid", object.metadata.name);
            return Err(ApiError::invalid(title, vec![Cause::new("spec.digest", message)]));
        }

        // Only a pull checks the world of a component that is not in the state yet.
        let is_pulled = (&before.image, before.world) == (&spec.image, spec.world);
        spec.digest = if is_pulled {
            before.digest.clone()
        } else {
            String::new()
        };
        object.set_in_spec(
            views::PluginSpec::DIGEST.name,
            json!((!spec.digest.is_empty()).then_some(&spec.digest)),
        );
    }

    let is_same = before.is_same_version(&spec);
    spec.rolled_back = before.rolled_back && is_same && before.mode == spec.mode;
    object.set_in_spec(
        views::PluginSpec::ROLLED_BACK.name,
        json!(spec.rolled_back.then_some(true)),
    );

    let reason = stored
        .and_then(rollback_reason)
        .filter(|_| before.mode == Mode::Standby);
    if is_same && spec.image.is_empty() && reason.is_some() && reason == spec.mode.rollback_reason() {
        spec.mode = Mode::Standby;
        object.set_in_spec(views::PluginSpec::MODE.name, json!(spec.mode));
    }
    Ok(spec)
}

fn check_source(spec: &PluginSpec, state: &Snapshot, causes: &mut Causes) {
    if spec.image.is_empty() && spec.digest.is_empty() {
        causes.add(
            "spec.image",
            "name an image, or the digest of a plugin that was uploaded",
        );
    } else if spec.image.is_empty() && state.blob(&spec.digest).is_none() {
        let message = format!(
            "no plugin with the digest \"{}\" was uploaded: use `sampan plugin load`, or name an image",
            spec.digest
        );
        causes.add("spec.digest", message);
    }

    let secrets = &spec.image_pull_secrets;
    if !secrets.is_empty() && spec.image.is_empty() {
        causes.add("spec.imagePullSecrets", "they have no effect without spec.image");
    }
    let is_named = |secret: &PullSecret| is_name(&secret.namespace) && is_name(&secret.name);
    if secrets.len() > MAX_PULL_SECRETS || !secrets.iter().all(is_named) {
        let message = format!("expected at most {MAX_PULL_SECRETS} Secrets, each with its namespace and name");
        causes.add("spec.imagePullSecrets", message);
    }
}

/// Returns why a plugin of this world cannot use one of these grants to write.
pub fn wrong_write_grant<'a>(world: World, grants: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let grant = grants.into_iter().find(|grant| grant.starts_with("write:"))?;
    (world == World::Admission).then(|| format!("\"{grant}\" cannot be granted: an admission plugin can only read"))
}

/// Returns whether a write leaves a controller without grants, where a server of a lower level would allow it everything.
fn is_open_to_older_servers(request: &Request<'_>, spec: &PluginSpec) -> bool {
    let had_none = |stored: &Document| {
        let spec = stored.get(Plugin::SPEC);
        spec.world() == "controller" && spec.grants().is_empty()
    };
    let stays_as_stored = spec.image.is_empty() && request.stored.is_some_and(had_none);
    spec.world == World::Controller
        && spec.grants.is_empty()
        && features::in_force(request.state) < access::EXPLICIT_GRANTS_LEVEL
        && !stays_as_stored
}

/// Validates a Plugin object: it must name an image or uploaded bytes.
///
/// # Errors
/// `Invalid` with the wrong fields; `Conflict` if the feature level is too low for the plugin.
fn admit(request: &Request<'_>, object: &mut Document) -> Result<(), ApiError> {
    let state = request.state;
    let spec = keep_cluster_fields(request.stored, object)?;
    features::require_world(state, spec.world)?;

    let mut causes = Causes::default();
    check_source(&spec, state, &mut causes);
    if let Some(wrong) = spec.wrong_grant() {
        causes.add("spec.grants", wrong);
    }

    // Earlier builds have stored such grants, and these objects must stay writable.
    let stored = request.stored.map(|stored| stored.get(Plugin::SPEC).grants());
    let is_stored = |grant: &str| stored.is_some_and(|stored| stored.contains(grant));
    if let Some(wrong) = wrong_write_grant(spec.world, spec.grants.iter().filter(|grant| !is_stored(grant))) {
        causes.add("spec.grants", wrong);
    }

    if is_open_to_older_servers(request, &spec) {
        causes.add(
            "spec.grants",
            "list what the controller may do, or upgrade all servers first",
        );
    }
    if let Some(wrong) = spec.wrong_slot() {
        causes.add("spec.slot", wrong);
    }

    if causes.0.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(
        format!("Plugin \"{}\" is invalid", object.metadata.name),
        causes.0,
    ))
}
