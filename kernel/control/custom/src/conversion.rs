//! Converts custom objects between the version of a request and the version in which they are stored.
use super::{Converters, KindVersion, plugin, webhook};
use futures::FutureExt;
use sampan_api::{ApiError, Object};
use std::sync::Arc;

impl KindVersion {
    /// Returns stored objects as clients of this version see them: pruned and defaulted by today's schema, and converted.
    ///
    /// # Errors
    /// `Internal` if the conversion fails.
    pub async fn view(
        &self,
        converters: &Converters,
        mut objects: Vec<Arc<Object>>,
    ) -> Result<Vec<Arc<Object>>, ApiError> {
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
        self.convert(converters, others).await?;
        Ok(objects)
    }

    /// As [`KindVersion::view`], for a caller that cannot wait.
    ///
    /// # Errors
    /// `BadRequest` if the conversion needs a webhook or a plugin.
    pub fn view_in_place(&self, object: &mut Object) -> Result<(), ApiError> {
        let kind = &object.kind;
        let stored = &object.api_version;
        if matches!(self.strategy(), "Webhook" | "Plugin") && *stored != self.api_version() {
            let message = format!("only a webhook or plugin can convert a {kind} from {stored}: read that version");
            return Err(ApiError::bad_request(message));
        }
        if self.source.metadata.generation > 1 {
            self.sibling(stored)?.schema().complete(object)?;
        }
        self.convert_in_place(object)
    }

    /// Converts an object of this version to the storage version.
    ///
    /// # Errors
    /// `Internal` if the conversion fails.
    pub async fn store(&self, converters: &Converters, object: &mut Object) -> Result<(), ApiError> {
        if self.version().storage {
            return Ok(());
        }
        let storage = self.storage()?;
        storage.convert(converters, vec![&mut *object]).await?;
        storage.schema().complete(object)
    }

    /// Converts objects of other versions to this one.
    async fn convert(&self, converters: &Converters, mut objects: Vec<&mut Object>) -> Result<(), ApiError> {
        match self.strategy() {
            "Webhook" => webhook::convert(converters, self, &mut objects).boxed().await?,
            "Plugin" => plugin::convert(converters, self, &mut objects).boxed().await?,
            _ => return objects.iter_mut().try_for_each(|object| self.convert_in_place(object)),
        }
        objects
            .into_iter()
            .try_for_each(|object| self.schema().prune(object).map(drop))
    }

    /// Converts an object to this version by the strategy `None`.
    ///
    /// # Errors
    /// `BadRequest` if that needs a webhook or a plugin.
    pub fn convert_in_place(&self, object: &mut Object) -> Result<(), ApiError> {
        let wanted = self.api_version();
        if object.api_version == wanted {
            return Ok(());
        }
        if matches!(self.strategy(), "Webhook" | "Plugin") {
            return Err(ApiError::bad_request(format!(
                "a plan cannot convert {} \"{}\" from {} to {wanted}, since that calls a {}: use Create, Replace or Patch",
                object.kind,
                object.metadata.name,
                object.api_version,
                self.strategy().to_lowercase()
            )));
        }
        object.api_version = wanted;
        self.schema().prune(object).map(drop)
    }

    fn strategy(&self) -> &str {
        &self.definition().conversion.strategy
    }
}
