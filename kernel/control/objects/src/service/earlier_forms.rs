//! Writes the earlier form of an object, for an undo. These writes take all steps of a creation or a replacement, but store the
//! managers that the object names, so that their next server-side apply meets no conflict.
use super::{Writer, Written, change::Change, rights};
use crate::offload::offload;
use futures::{FutureExt, future::BoxFuture};
use sampan_api::{Object, rpc::FieldValidation};
use sampan_auth::{authorization::Verb, pki::Identity};

impl Writer {
    /// Creates an object. A custom one also keeps its status, and goes on from its generation.
    ///
    /// # Errors
    /// As the call `Create`.
    pub fn create_with_managers<'a>(&'a self, who: &'a Identity, object: &'a Object) -> BoxFuture<'a, Written> {
        let create = async move {
            let mut manifest = self
                .read_manifest(&object.to_json(), "", FieldValidation::Ignore)
                .await?;
            rights::authorize_creation(&self.replica, who, &manifest.key, &manifest.document)?;

            // A Node that was ready at its deletion must get no pods before its agent is back.
            if manifest.custom.is_none() {
                manifest.document.remove("status");
            }
            manifest.prepare_creation();
            manifest.document.metadata.managed_fields = object.metadata.managed_fields.clone();
            manifest.restores = manifest.custom.is_some().then(|| Box::new(object.clone()));
            self.create_object(who, manifest, false).await
        };
        offload(object.weight(), create.boxed()).boxed()
    }

    /// Replaces `stored` by `next`.
    ///
    /// # Errors
    /// As the call `Replace`; `Conflict` if the object has changed meanwhile.
    pub fn replace_with_managers<'a>(
        &'a self,
        who: &'a Identity,
        stored: &'a Object,
        next: &'a Object,
    ) -> BoxFuture<'a, Written> {
        let replace = async move {
            let json = next.to_json();
            let manifest = self.read_replacement(&json, "", FieldValidation::Ignore, Some(stored));
            let manifest = manifest.await?;
            let change = Change {
                custom: manifest.custom,
                expect: stored.metadata.resource_version,
                warnings: manifest.warnings,
                ..Change::new(manifest.key, Verb::Update)
            };
            self.change(who, change, |_| Ok(manifest.document.clone())).await
        };
        offload(next.weight(), replace.boxed()).boxed()
    }
}
