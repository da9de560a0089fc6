//! Converts custom objects between the version of a request and the version in which they are stored.
use super::{KindVersion, plugin, webhook};
use futures::FutureExt;
use sampan_api::{ApiError, Object};
use sampan_kinds::validate;
use sampan_plugin_host::ConversionPlugins;
use sampan_webhooks::{WebhookClient, WebhookError};
use serde_json::Value;
use std::sync::Arc;

/// The webhook client and the plugins that the conversion strategies `Webhook` and `Plugin` call.
#[derive(Clone)]
pub struct Converters {
    pub webhooks: Arc<WebhookClient>,
    pub plugins: Arc<ConversionPlugins>,
}

/// The reason why a webhook or a plugin has not converted an object.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConversionError {
    #[error(transparent)]
    Config(#[from] serde_json::Error),
    #[error(transparent)]
    Call(#[from] WebhookError),
    #[error("the response lacks the uid of the request")]
    NoUid,
    #[error("{0}")]
    Refused(String),
    #[error("it returned {0} objects, expected {1}")]
    Count(usize, usize),
    #[error("{}", .0.message)]
    Malformed(ApiError),
    #[error("it returned an object whose {0} is not \"{1}\"")]
    Changed(&'static str, String),
    #[error(transparent)]
    Labels(ApiError),
}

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
        let (kind, stored) = (&object.kind, &object.api_version);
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

/// Returns a converted object with the metadata of the original, of which a conversion may change labels and annotations.
pub(super) fn accept(original: &Object, converted: &Value, wanted: &str) -> Result<Object, ConversionError> {
    let json = converted.to_string();
    sampan_kinds::check_depth(json.as_bytes()).map_err(ConversionError::Malformed)?;
    let mut object = Object::from_json(json.as_bytes()).map_err(ConversionError::Malformed)?;
    let given = std::mem::replace(&mut object.metadata, original.metadata.clone());
    for (field, found, expected) in [
        ("apiVersion", &object.api_version, wanted),
        ("kind", &object.kind, &original.kind),
        ("name", &given.name, &original.metadata.name),
        ("namespace", &given.namespace, &original.metadata.namespace),
        ("uid", &given.uid, &original.metadata.uid),
    ] {
        if found != expected {
            return Err(ConversionError::Changed(field, expected.to_owned()));
        }
    }
    let has_other_labels = given.labels != original.metadata.labels;
    (object.metadata.labels, object.metadata.annotations) = (given.labels, given.annotations);
    if has_other_labels {
        validate::whole_metadata(&object).map_err(ConversionError::Labels)?;
    }
    Ok(object)
}
