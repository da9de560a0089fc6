//! Encodes the events of watches when their clients read them, and each change once for all watches.
use bytes::Bytes;
use parking_lot::Mutex;
use sampan_api::{Key, Object, Revision, rpc};
use sampan_auth::authorization::reduced;
use std::{collections::HashMap, sync::Arc};

/// Size of the kept JSON above which all of it is dropped.
const MAX_BYTES: usize = 1 << 20;

/// An event in the queue of a watch. It shares its object with the history, so a watch that nobody reads costs little.
pub struct Queued {
    pub kind: rpc::EventType,
    /// None for a bookmark.
    pub object: Option<(Key, Arc<Object>)>,
    pub revision: Revision,
    /// False for the objects with which a watch begins: other watches do not send those at the same time.
    pub is_change: bool,
    /// True if the client gets only the parts that the network needs.
    pub is_reduced: bool,
    /// True if more events of this revision follow.
    pub continues: bool,
}

/// The JSON of the objects that have changed last.
#[derive(Default)]
pub struct RecentJson(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// By the address of the object, the revision of the event, and `is_reduced`. An entry holds its object, so no other
    /// gets that address.
    json: HashMap<(usize, Revision, bool), (Arc<Object>, Bytes)>,
    bytes: usize,
}

impl RecentJson {
    pub fn encode(&self, event: Queued) -> rpc::WatchEvent {
        let Queued {
            kind,
            revision,
            continues,
            is_reduced,
            ..
        } = event;
        let object = event.object.map(|(key, object)| rpc::Object {
            key: Some((&key).into()),
            revision,
            json: if event.is_change {
                self.shared(object, revision, is_reduced)
            } else {
                json_at(&object, revision, is_reduced)
            },
        });
        rpc::WatchEvent {
            r#type: kind.into(),
            object,
            revision,
            continues,
        }
    }

    /// Frees the memory, for a cluster that has become quiet.
    pub fn clear(&self) {
        *self.0.lock() = Entries::default();
    }

    fn shared(&self, object: Arc<Object>, revision: Revision, is_reduced: bool) -> Bytes {
        let place = (Arc::as_ptr(&object).addr(), revision, is_reduced);
        if let Some((_, json)) = self.0.lock().json.get(&place) {
            return json.clone();
        }
        let json = json_at(&object, revision, is_reduced);
        let mut entries = self.0.lock();
        if entries.bytes > MAX_BYTES {
            entries.json.clear();
            entries.bytes = 0;
        }
        entries.bytes += json.len();
        entries.json.insert(place, (object, json.clone()));
        json
    }
}

/// Returns the JSON of an object with a revision. An object that leaves a selection is sent with the revision at which it left.
fn json_at(object: &Object, revision: Revision, is_reduced: bool) -> Bytes {
    if object.metadata.resource_version == revision && !is_reduced {
        return object.to_json().into();
    }
    let mut last = if is_reduced { reduced(object) } else { object.clone() };
    last.metadata.resource_version = revision;
    last.to_json().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_share_the_json_of_a_change_within_a_limit() {
        let (recent, object) = (RecentJson::default(), Arc::new(Object::default()));
        let json = recent.shared(object.clone(), 7, false);
        assert_eq!(Object::from_json(&json).unwrap().metadata.resource_version, 7);
        assert_eq!(recent.shared(object.clone(), 7, false).as_ptr(), json.as_ptr());
        assert_ne!(recent.shared(object, 8, false), json);
        let large = Arc::new(Object::default().with_field("data", &"x".repeat(MAX_BYTES)));
        (1..4).for_each(|revision| drop(recent.shared(large.clone(), revision, false)));
        assert_eq!(Arc::strong_count(&large), 2);
    }
}
