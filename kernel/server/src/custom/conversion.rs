//! Converts custom objects between the version of a request and the version in which they are stored.
use super::{KindVersion, webhook};
use crate::api_server::ApiServer;
use sampan_api::{ApiError, Object};
use std::sync::Arc;

impl KindVersion {
    /// Returns stored objects as clients of this version see them: pruned and defaulted by today's schema, and converted.
    ///
    /// # Errors
    /// `Internal` if the conversion fails.
    pub async fn view(&self, api: &ApiServer, mut objects: Vec<Arc<Object>>) -> Result<Vec<Arc<Object>>, ApiError> {
        // A definition that has never changed has the schemas by which its objects were written.
        if self.source.metadata.generation > 1 {
            for object in &mut objects {
                self.sibling(&object.api_version)?
                    .schema()
                    .complete(Arc::make_mut(object))?;
            }
        }
        let wanted = self.api_version();
        let others: Vec<&mut Object> = objects
            .iter_mut()
            .filter(|object| object.api_version != wanted)
            .map(Arc::make_mut)
            .collect();
        self.convert(api, others).await?;
        Ok(objects)
    }

    /// Converts an object of this version to the storage version.
    ///
    /// # Errors
    /// `Internal` if the conversion fails.
    pub async fn store(&self, api: &ApiServer, object: &mut Object) -> Result<(), ApiError> {
        if self.version().storage {
            return Ok(());
        }
        let storage = self.storage()?;
        storage.convert(api, vec![&mut *object]).await?;
        storage.schema().complete(object)
    }

    /// Converts objects of other versions to this one.
    async fn convert(&self, api: &ApiServer, mut objects: Vec<&mut Object>) -> Result<(), ApiError> {
        if self.has_webhook() {
            Box::pin(webhook::convert(api, self, &mut objects)).await?;
            return objects
                .into_iter()
                .try_for_each(|object| self.schema().prune(object).map(drop));
        }
        objects.iter_mut().try_for_each(|object| self.convert_in_place(object))
    }

    /// Converts an object to this version by the strategy `None`.
    ///
    /// # Errors
    /// `BadRequest` if that needs a webhook.
    pub fn convert_in_place(&self, object: &mut Object) -> Result<(), ApiError> {
        let wanted = self.api_version();
        if object.api_version == wanted {
            return Ok(());
        }
        if self.has_webhook() {
            return Err(ApiError::bad_request(format!(
                "a plan cannot convert {} \"{}\" from {} to {wanted}, since that calls a webhook: use Create, Replace or Patch",
                object.kind, object.metadata.name, object.api_version
            )));
        }
        object.api_version = wanted;
        self.schema().prune(object).map(drop)
    }

    fn has_webhook(&self) -> bool {
        self.definition().conversion.strategy == "Webhook"
    }
}
