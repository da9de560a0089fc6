//! Streams the audit of an admission plugin. It advances only while the caller reads.
use super::{MAX_AUDITS, Plugins, found};
use bytes::Bytes;
use sampan_admission::PluginAudit;
use sampan_api::{
    ApiError, Key, Reason,
    plugin::{PluginSpec, World},
    rpc::{PluginAuditPiece, PluginAuditRequest},
};
use sampan_auth::pki::Identity;
use sampan_objects::ResponseStream;
use sampan_plugin_host::computing;
use sampan_worlds::admission::{Operation, rules};
use tonic::Status;

impl Plugins {
    pub(super) async fn audit_for(
        &self,
        who: &Identity,
        request: PluginAuditRequest,
    ) -> Result<ResponseStream<PluginAuditPiece>, ApiError> {
        let state = self.replica.snapshot();
        let (key, object) = found(&state, &request.name)?;
        let PluginSpec {
            world,
            digest,
            slot,
            config,
            ..
        } = object.field("spec")?;

        let invalid = |why: &str| ApiError::new(Reason::Invalid, format!("{key} cannot be audited: {why}"));
        if world != World::Admission {
            return Err(invalid(&format!("it is for the world {world}, not admission")));
        }
        if !request.namespace.is_empty() {
            state.require(&Key::new("namespaces", "", &request.namespace))?;
        }

        let built_in = self.engine.precompiled().wasm(&digest).map(Bytes::from_static);
        let bytes = built_in.or_else(|| state.blob(&digest));
        let bytes = bytes.ok_or_else(|| invalid("its image is not pulled yet"))?;

        let busy = |_| {
            ApiError::new(
                Reason::Conflict,
                format!("{MAX_AUDITS} audits are running: try again later"),
            )
        };
        let permit = self.permits.auditing.clone().try_acquire_owned().map_err(busy)?;

        // Loaded anew, so that the audit leaves no trace in the figures and the log of the plugin.
        let engine = self.engine.clone();
        let loading = self.aside(move || engine.load(world, &bytes, &config, engine.limits(world)));
        let plugin = loading.await?.map_err(|error| invalid(&error.to_string()))?;
        if !rules(&plugin)
            .iter()
            .any(|rule| rule.operations.contains(&Operation::Create))
        {
            return Err(invalid("it reviews no creation"));
        }

        let audit = computing(|| PluginAudit::new(request, who, &slot, plugin, state, self.converters.clone()));
        let pieces = futures::stream::try_unfold((audit, permit), |(mut audit, permit)| async move {
            let step = sampan_tasks::spawn_blocking(move || Some((audit.next()?, (audit, permit))));
            step.await.map_err(|error| Status::internal(error.to_string()))
        });
        Ok(self.until_closing(pieces))
    }
}
