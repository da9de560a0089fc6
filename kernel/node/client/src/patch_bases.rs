//! Keeps the last JSON of each object of a watch, to which the server's patches refer.
use sampan_api::{ApiError, Object, Reason, rpc, uid_digest, watch_patch};
use std::collections::HashMap;

/// By the hash of the uid. None for a watch without patches.
pub struct PatchBases(Option<HashMap<u64, Vec<u8>>>);

impl PatchBases {
    pub fn new(has_patches: bool) -> Self {
        PatchBases(has_patches.then(HashMap::new))
    }

    pub fn clear(&mut self) {
        self.0.iter_mut().for_each(HashMap::clear);
    }

    /// Returns the object of an event, if it has one.
    ///
    /// # Errors
    /// `Expired` if a patch does not fit, as after an interruption within a revision.
    pub fn object(&mut self, event: &rpc::WatchEvent) -> Result<Option<Object>, ApiError> {
        let Some(bases) = &mut self.0 else {
            return event.object.as_ref().map(rpc::Object::object).transpose();
        };
        let (json, revision) = match &event.object {
            Some(object) => (object.json.to_vec(), object.revision),
            None if event.patch.is_empty() => return Ok(None),
            None => {
                let base = watch_patch::target(&event.patch).and_then(|uid| bases.get(&uid));
                let json = base.and_then(|base| watch_patch::apply(base, &event.patch));
                let unfit = || ApiError::new(Reason::Expired, "a patch does not fit the object: list again");
                (json.ok_or_else(unfit)?, event.revision)
            }
        };
        let mut object = Object::from_stored(&json)?;
        object.metadata.resource_version = revision;
        let uid = uid_digest::hash(&object.metadata.uid);
        if event.r#type() == rpc::EventType::Deleted {
            bases.remove(&uid);
        } else {
            bases.insert(uid, json);
        }
        Ok(Some(object))
    }
}
