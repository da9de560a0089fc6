//! Loads plugins: receives or pulls the bytes within a limit, tests them in a thread of its own, and stores them with a
//! Plugin object on standby.
use super::{
    Plugins, grants, tables,
    transitions::{ready_status, slot_writes},
    upload::{Sent, gather, spec_of},
};
use crate::{RegistryCredentials, new_object};
use bytes::Bytes;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Write,
    plugin::{self, Mode, PluginSpec, PluginStatus, World},
    rpc, views,
};
use sampan_kinds::plugin::wrong_write_grant;
use sampan_objects::plugins::invalid;
use sampan_plugin_host::modes::active_condition;
use sampan_sandbox::LoadError;
use sampan_state::features;
use sampan_worlds::adapters::AdaptError;
use serde_json::{Value, json};
use std::sync::Arc;
use tonic::Streaming;

/// A tested plugin: its spec and its status.
struct CheckedPlugin {
    spec: PluginSpec,
    status: PluginStatus,
}

/// Returns the field that an error belongs to.
fn field_of(error: &LoadError) -> &'static str {
    match error {
        LoadError::Configuration { .. } => "spec.config",
        _ => "spec",
    }
}

/// Keeps a version that was rolled back out of its slot when it is loaded again.
fn keep_rollback(stored: &PluginSpec, next: &mut PluginSpec) {
    if !stored.rolled_back || !stored.is_same_version(next) {
        return;
    }
    if next.image.is_empty() {
        next.mode = Mode::Standby;
    } else {
        next.rolled_back = true;
    }
}

impl Plugins {
    /// Receives an upload, or pulls the image that its header names.
    async fn receive(&self, chunks: Streaming<rpc::PluginChunk>) -> Result<Sent, ApiError> {
        let sent = gather(chunks).await?;
        let rpc::PluginHeader { name, image, auth, .. } = &sent.header;
        if image.is_empty() {
            return Ok(sent);
        }
        if !sent.bytes.is_empty() {
            return Err(ApiError::bad_request("a plugin has either an image or bytes"));
        }
        let credentials = Vec::from_iter((!auth.is_empty()).then(|| RegistryCredentials::Entry(auth.clone())));
        let pulled = self.pull(image, &credentials).await;
        let pulled = pulled.map_err(|error| invalid(name, "image", error.to_string()))?;
        Ok(Sent {
            digest: sampan_state::digest_of(&pulled.bytes),
            bytes: pulled.bytes.into(),
            image_digest: pulled.image_digest,
            header: sent.header,
        })
    }

    /// Refuses uploaded bytes if plugins must be signed, unless they are those of a built-in plugin.
    fn check_origin(&self, sent: &Sent) -> Result<(), ApiError> {
        let needs_signature = self
            .source()
            .is_ok_and(|source| source.requires_signatures() && !source.is_built_in(&sent.bytes));
        let is_built_in = self.engine.precompiled().wasm(&sent.digest).is_some();
        if !needs_signature || is_built_in || !sent.header.image.is_empty() {
            return Ok(());
        }
        let message = "this cluster takes only signed plugins (--plugin-key): publish it with `sampan plugin push`, sign it with \
            cosign, and load oci://IMAGE";
        Err(ApiError::new(Reason::Forbidden, message))
    }

    /// Makes a component of a policy for Kubewarden or OPA. Other bytes stay as they are.
    pub(super) async fn adapt(&self, bytes: Bytes) -> Result<Result<Bytes, AdaptError>, ApiError> {
        let adapter = self.policy_adapter;
        let adapt =
            move || sampan_worlds::adapters::adapt(&bytes, adapter).map(|adapted| adapted.map_or(bytes, Bytes::from));
        self.aside(adapt).await
    }

    pub(super) async fn inspect_stream(
        &self,
        chunks: Streaming<rpc::PluginChunk>,
    ) -> Result<rpc::InspectResponse, ApiError> {
        let Sent { header, bytes, .. } = self.receive(chunks).await?;
        let adapted = self.adapt(bytes).await?;
        let bytes = adapted.map_err(|error| ApiError::bad_request(error.to_string()))?;

        let engine = self.engine.clone();
        // The load reports a config that is not JSON.
        let config: Value = serde_json::from_str(&header.config).unwrap_or_default();
        let state = self.replica.snapshot();
        let inspect = move || {
            let found = engine.inspect_configured(&bytes, &config);
            let slots = found
                .world
                .map(|world| tables::slots_of_tables(&engine, &state, world, &bytes, &config));
            (found, slots.unwrap_or_default())
        };
        let (found, slots_of_tables) = self.aside(inspect).await?;

        let access = found.access_request.unwrap_or_default();
        let former = self
            .replica
            .snapshot()
            .get(&Key::new(plugin::RESOURCE, "", &header.name));
        let agreed = grants::of_former(former.as_deref());
        let mut grants_to_confirm = access.granted(&agreed).err().unwrap_or_default();
        if !header.image.is_empty() {
            grants_to_confirm.extend(grants::widened(&agreed, &grants_to_confirm, &access.grants));
        }

        Ok(rpc::InspectResponse {
            digest: found.digest,
            world: found.world.map(|world| world.to_string()).unwrap_or_default(),
            imports: found.imports,
            exports: found.exports,
            size: found.size as u64,
            name: found.description.name,
            version: found.description.version,
            summary: found.description.summary,
            problems: found.problems,
            grants_to_confirm,
            slots_of_tables,
            grants: access.grants,
        })
    }

    pub(super) async fn load_stream(&self, chunks: Streaming<rpc::PluginChunk>) -> Result<rpc::Object, ApiError> {
        let mut sent = self.receive(chunks).await?;
        self.check_origin(&sent)?;
        let (mut spec, world) = spec_of(&sent)?;
        let name = sent.header.name.clone();

        // A signature and an expected digest are those of the policy, and the spec names the component.
        let adapted = self.adapt(sent.bytes).await?;
        sent.bytes = adapted.map_err(|error| invalid(&name, "spec", error.to_string()))?;
        sent.digest = sampan_state::digest_of(&sent.bytes);
        spec.digest.clone_from(&sent.digest);

        let key = Key::new(plugin::RESOURCE, "", &name);
        let former = self.may_take_place(&key, &sent)?;
        let agreed = grants::of_former(former.as_deref());
        spec.grants.extend_from_slice(&agreed);
        let mut tried = self.test_plugin(&name, sent.bytes.clone(), spec, world).await?;
        // A new version that left its slot would leave that slot empty.
        if let Some(stored) = former
            .as_ref()
            .and_then(|former| former.field::<PluginSpec>("spec").ok())
            && sent.header.slot.is_empty()
            && stored.world == tried.spec.world
        {
            tried.spec.slot = stored.slot;
        }

        let widened = grants::widened(&agreed, &sent.header.grants, &tried.spec.grants);
        // The operator has chosen the bytes of an upload, but a registry may change those of an image.
        if !widened.is_empty() && !sent.header.image.is_empty() {
            return Err(grants::refusal(&name, &widened));
        }
        features::require_world(&self.replica.snapshot(), tried.spec.world)?;

        tried.status.image_digest.clone_from(&sent.image_digest);
        let (object, before) = self.store_upload(&key, &sent, &tried).await?;

        self.events
            .normal(&key, "PluginLoaded", &format!("loaded {}", tried.spec.digest));
        if !widened.is_empty() {
            let message = format!("the new version also has the grants {}", widened.join(", "));
            self.events.warning(&key, "PluginGrantsWidened", &message);
        }
        if let Some(before) = before {
            self.forget_bytes_of(&before).await;
        }
        Ok(rpc::Object::new(&key, &object))
    }

    /// Stores the bytes and the object of a tested plugin. Returns the object, and the one that it has replaced.
    async fn store_upload(
        &self,
        key: &Key,
        sent: &Sent,
        tried: &CheckedPlugin,
    ) -> Result<(Arc<Object>, Option<Arc<Object>>), ApiError> {
        self.replica.put_blob(sent.bytes.clone()).await?;

        for _ in 0..super::modes::ATTEMPTS {
            let before = self.may_take_place(key, sent)?;
            match self.commit(self.plan(key, tried, before.as_deref())?).await {
                Err(error)
                    if matches!(
                        error.reason,
                        Reason::Conflict | Reason::AlreadyExists | Reason::NotFound
                    ) => {}
                Err(error) => return Err(error),
                Ok(objects) => {
                    // Stores the bytes again: if they existed before this load, they may have been removed as unused meanwhile.
                    self.replica.put_blob(sent.bytes.clone()).await?;
                    let object = objects.into_iter().next().flatten();
                    return Ok((object.ok_or_else(|| ApiError::not_found(key))?, before));
                }
            }
        }
        Err(ApiError::new(
            Reason::Conflict,
            format!("{key} keeps changing: try again"),
        ))
    }

    /// Returns the plugin that would be replaced, and fails if that was not requested.
    fn may_take_place(&self, key: &Key, sent: &Sent) -> Result<Option<Arc<Object>>, ApiError> {
        let before = self.replica.snapshot().get(key);
        let Some(object) = &before else { return Ok(None) };
        let its: PluginSpec = object.field("spec")?;
        if its.digest != sent.digest && !sent.header.replace {
            let mut error = ApiError::already_exists(key);
            error.message.push_str(&format!(
                " with other bytes ({}): choose another name, or ask to replace it",
                if its.is_pending() { &its.image } else { &its.digest }
            ));
            return Err(error);
        }
        Ok(before)
    }

    async fn test_plugin(
        &self,
        name: &str,
        bytes: Bytes,
        mut spec: PluginSpec,
        world: Option<World>,
    ) -> Result<CheckedPlugin, ApiError> {
        let engine = self.engine.clone();
        let config = spec.config.clone();
        let size = bytes.len();
        let tried = self.aside(move || {
            let world = match world {
                Some(world) => world,
                None => {
                    let found = engine.inspect(&bytes);
                    // A missing configuration is not a problem here: it is given when the plugin is loaded below.
                    found.world.ok_or_else(|| ("spec", found.problems.join("; ")))?
                }
            };
            let loaded = engine
                .load(world, &bytes, &config, engine.limits(world))
                .map_err(|error| (field_of(&error), error.to_string()))?;
            Ok::<_, (&str, String)>((world, loaded))
        });
        let (world, loaded) = tried
            .await?
            .map_err(|(field, why)| invalid(name, field, format!("the component was refused: {why}")))?;

        spec.world = world;
        if let Some(wrong) = spec.wrong_grant() {
            return Err(invalid(name, "grants", wrong));
        }
        if world == World::Storage {
            let mut seen = std::collections::BTreeSet::new();
            spec.grants.retain(|grant| seen.insert(grant.clone()));
        } else {
            spec.grants = grants::granted(name, loaded.access_request(), &spec.grants)?;
        }
        if let Some(wrong) = wrong_write_grant(world, &spec.grants) {
            return Err(invalid(name, "grants", wrong));
        }

        if spec.slot.is_empty() {
            spec.slot = world.slot_of(name).to_owned();
        }
        if let Some(wrong) = spec.wrong_slot() {
            return Err(invalid(name, "spec.slot", wrong));
        }

        let status = self.aside(move || ready_status(world, &loaded, size, "")).await?;
        Ok(CheckedPlugin { spec, status })
    }

    /// Runs work that compiles, in a thread of its own.
    pub(super) async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let failed =
            |error: &dyn std::fmt::Display| ApiError::internal(format!("the plugin could not be tested: {error}"));
        let permit = self
            .permits
            .compiling
            .clone()
            .acquire_owned()
            .await
            .map_err(|error| failed(&error))?;
        let work = move || {
            let done = work();
            drop(permit);
            done
        };
        sampan_tasks::spawn_blocking(work).await.map_err(|error| failed(&error))
    }

    /// Returns one plan with the object and its status. A replaced plugin keeps its mode, so an active one is replaced in
    /// place, and its version before becomes the last good plugin.
    fn plan(&self, key: &Key, tried: &CheckedPlugin, before: Option<&Object>) -> Result<Plan, ApiError> {
        let status = &tried.status;
        let Some(before) = before else {
            let object = new_object(plugin::RESOURCE, &key.name)?
                .with_field("spec", &tried.spec)
                .with_field("status", status);
            return Ok(Write::new(key.clone(), Operation::Create(object)).into());
        };

        let mut next = before.clone();
        next.metadata.annotations.remove(sampan_plugin_host::BUILTIN);
        let stored: PluginSpec = before.field("spec")?;
        let mut spec = PluginSpec {
            mode: stored.mode,
            image_pull_secrets: if tried.spec.image.is_empty() {
                Vec::new()
            } else {
                stored.image_pull_secrets.clone()
            },
            limits: stored.limits,
            ..tried.spec.clone()
        };
        keep_rollback(&stored, &mut spec);
        next.set_field("spec", &spec);
        next.set_field("status", &self.replaced_status(before, status, &spec, spec != stored));

        let in_slot = slot_writes(&self.replica.snapshot(), key, Some(before), &next, self.now())?;
        let write = |operation| Write::new(key.clone(), operation);
        let mut writes = vec![
            write(Operation::Replace(next.clone())).expecting(before.metadata.resource_version),
            write(Operation::ReplaceStatus(Object {
                metadata: sampan_api::Meta {
                    resource_version: 0,
                    ..next.metadata.clone()
                },
                ..next
            })),
        ];
        writes.extend(in_slot);
        Ok(Plan { writes })
    }

    /// Returns the status of a plugin that is loaded again. If its spec changes and it is active, the slot's loop reports
    /// when it uses the new one.
    fn replaced_status(&self, before: &Object, status: &PluginStatus, spec: &PluginSpec, changed: bool) -> Value {
        let mut next = json!(status);
        let known = before.field_value("status");
        if !changed || spec.rolled_back {
            for field in [
                views::PluginStatus::CONDITIONS.name,
                views::PluginStatus::OBSERVED_GENERATION.name,
                views::PluginStatus::REFUSED_BINDINGS.name,
            ] {
                if let Some(value) = known.get(field) {
                    next[field] = value.clone();
                }
            }
        } else if spec.mode == Mode::Active && !spec.world.runs_on_nodes() {
            next[views::PluginStatus::CONDITIONS] = json!([active_condition(false, self.now())]);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_version_ends_a_rollback() {
        let spec = |image: &str, digest: &str| PluginSpec {
            image: image.to_owned(),
            digest: digest.to_owned(),
            mode: Mode::Active,
            ..PluginSpec::default()
        };
        let stored = PluginSpec {
            rolled_back: true,
            ..spec("mine:2", "sha256:a")
        };
        for (mut next, mode) in [
            (spec("mine:2", "sha256:a"), Mode::Standby),
            (spec("", "sha256:a"), Mode::Standby),
            (spec("mine:3", "sha256:b"), Mode::Active),
        ] {
            keep_rollback(&stored, &mut next);
            assert_eq!(next.effective().mode, mode);
        }
    }
}
