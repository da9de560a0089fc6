//! A request works on custom objects in its own version: they are converted when they leave the state, and before they enter
//! it. Objects of built-in kinds, which have no `KindVersion`, pass unchanged.
use super::{custom::Kinds, list_at_revision::Listing};
use sampan_api::{ApiError, FieldSelector, Key, Object, Selection, rpc};
use sampan_custom::KindVersion;
use sampan_state::Event;
use std::sync::Arc;

/// Objects that a list converts at once.
const BATCH: usize = 500;

type Objects = Vec<(Key, Arc<Object>)>;

/// Returns the part of a selection that stored objects can be selected by: a field selector names fields of the request's
/// version.
fn without_fields(selection: &Selection) -> Selection {
    Selection {
        fields: FieldSelector::default(),
        ..selection.clone()
    }
}

impl Kinds {
    /// Returns a stored object in the version of a request.
    pub(super) async fn view(
        &self,
        custom: Option<&KindVersion>,
        object: Arc<Object>,
    ) -> Result<Arc<Object>, ApiError> {
        let Some(custom) = custom else { return Ok(object) };
        let viewed = custom.view(&self.converters, vec![object]).await?.pop();
        viewed.ok_or_else(|| ApiError::internal("the conversion returned no object"))
    }

    /// Converts an object from the version of a request to the storage version.
    pub(super) async fn to_storage(&self, custom: Option<&KindVersion>, object: &mut Object) -> Result<(), ApiError> {
        match custom {
            Some(custom) => custom.store(&self.converters, object).await,
            None => Ok(()),
        }
    }

    /// Converts the object of a response to the version of the request.
    pub(super) async fn view_response(
        &self,
        custom: Option<&KindVersion>,
        mut response: rpc::WriteResponse,
    ) -> Result<rpc::WriteResponse, ApiError> {
        if let Some(message) = response.object.as_mut().filter(|_| custom.is_some()) {
            let object =
                serde_json::from_slice(&message.json).map_err(|error| ApiError::internal(error.to_string()))?;
            message.json = self.view(custom, Arc::new(object)).await?.to_json().into();
        }
        Ok(response)
    }

    /// Converts stored objects, and returns those that match the field selector.
    pub(super) async fn view_selected(
        &self,
        custom: &KindVersion,
        selection: &Selection,
        stored: Objects,
    ) -> Result<Objects, ApiError> {
        let (keys, objects): (Vec<Key>, Vec<_>) = stored.into_iter().unzip();
        let objects = custom.view(&self.converters, objects).await?;
        let viewed = keys.into_iter().zip(objects);
        Ok(viewed.filter(|(_, object)| selection.fields.matches(object)).collect())
    }

    /// Returns the selected objects after a key in the version of a request: more than `limit`, if there are so many.
    pub(super) async fn list_custom(
        &self,
        custom: &KindVersion,
        listing: &Listing,
        selection: &Selection,
        after: Option<&Key>,
        limit: usize,
    ) -> Result<Objects, ApiError> {
        let by_labels = without_fields(selection);
        let name = selection.fields.name();
        let mut found = Vec::new();
        let mut after = after.cloned();
        while found.len() <= limit {
            let stored: Objects = listing
                .list_after(&by_labels, after.as_ref())
                .filter(|(key, _)| name.is_none_or(|name| *key.name == *name))
                .take(BATCH.min(limit.saturating_add(1)))
                .collect();
            let Some((last, _)) = stored.last() else { break };
            after = Some(last.clone());
            found.extend(self.view_selected(custom, selection, stored).await?);
        }
        Ok(found)
    }

    /// Returns the events of a selection's keys, with their objects in the version of a watch.
    pub(super) async fn view_events(
        &self,
        custom: &KindVersion,
        selection: &Selection,
        events: &[Arc<Event>],
    ) -> Result<Vec<Arc<Event>>, ApiError> {
        let mut selected = Vec::new();
        let mut objects = Vec::new();
        for event in events.iter().filter(|event| selection.matches_key(&event.key)) {
            selected.push(Event::clone(event));
            objects.push(event.object.clone());
            objects.extend(event.previous.clone());
        }
        let viewed = custom.view(&self.converters, objects).await?;
        let places = selected
            .iter_mut()
            .flat_map(|event| std::iter::once(&mut event.object).chain(&mut event.previous));
        places.zip(viewed).for_each(|(place, object)| *place = object);
        Ok(selected.into_iter().map(Arc::new).collect())
    }
}
