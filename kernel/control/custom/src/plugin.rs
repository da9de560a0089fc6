//! Conversion by a plugin of the world `conversion`, whose slot is the name of the definition.
use super::{Converters, KindVersion, converters::accept};
use sampan_api::{ApiError, Object};
use sampan_plugin_host::computing;

/// Objects that are converted in one turn, so that a long list does not hold up other requests.
const BATCH: usize = 64;

/// Converts objects of other versions to `target`.
///
/// # Errors
/// `Internal` if no plugin is active, or it fails, refuses, or answers with another object.
pub async fn convert(
    converters: &Converters,
    target: &KindVersion,
    objects: &mut [&mut Object],
) -> Result<(), ApiError> {
    let plugins = &converters.plugins;
    let resource = target.resource();
    let wanted = target.api_version();

    for batch in objects.chunks_mut(BATCH) {
        let slot = plugins.serving(resource).await?.ok_or_else(|| {
            ApiError::internal(format!(
                "{resource} is converted by a plugin, but none is active: load one with `sampan plugin load FILE --slot \
                 {resource}`, and activate it"
            ))
        })?;

        let _turn = plugins.turn().await;
        computing(|| {
            for object in batch {
                let converted = plugins.convert(&slot, resource, object, &wanted, accept);
                **object = converted.map_err(|why| {
                    let plugin = slot.name();
                    let from = &object.api_version;
                    let kind = &object.kind;
                    ApiError::internal(format!(
                        "conversion plugin {plugin:?} for {from}, Kind={kind} failed: {why}"
                    ))
                })?;
            }
            Ok::<(), ApiError>(())
        })?;
    }
    Ok(())
}
