//! Pages of summaries, by which a controller reads all events or pods of a cluster, however many there are.
use super::{Key, Object, Snapshot};
use serde_json::Value;

/// Summaries of up to 500 consecutive objects. A controller reads one page in a call, and requeues the key of the next.
///
/// A summary has the key and the revision of its object, and these fields:
///
/// | resource | fields |
/// |---|---|
/// | all | `metadata`: `creationTimestamp`, `deletionTimestamp`, `deletionGracePeriodSeconds` |
/// | `events` | `lastTimestamp` |
/// | `pods` | `spec.nodeName`, `status.phase`, `status.reason`, and `isNodeMissing`: it is bound to a node that does not exist |
///
/// Pages of pods have only those that are finished or deleted, or whose node is missing. So a page before the last may be empty.
///
/// ```
/// use sampan_sdk::{controller::{FakeSnapshot, Object, Page}, serde_json::json};
///
/// let first = Page::first_key("events");
/// let item = json!({"metadata": {"namespace": "shop", "name": "pulled", "resourceVersion": "7"}});
/// let snapshot = FakeSnapshot::new(vec![Object::new(first.clone(), 0, json!({"items": [item], "next": null}))]);
/// let page = Page::get(&first, &snapshot);
/// assert_eq!((page.objects[0].name(), page.objects[0].revision), ("pulled", 7));
/// assert_eq!(page.next, None);
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    pub objects: Vec<Object>,
    /// The key of the next page; `None` on the last one.
    pub next: Option<Key>,
}

impl Page {
    /// Returns the key of a resource's first page.
    pub fn first_key(resource: &str) -> Key {
        Key::new(resource, "", "/page")
    }

    /// Reads a page. It is empty if the resource has no pages.
    pub fn get(key: &Key, snapshot: &dyn Snapshot) -> Self {
        let mut page = snapshot.get(key).map(|page| page.json).unwrap_or_default();
        let Value::Array(items) = page["items"].take() else {
            return Page::default();
        };
        let object = |json: Value| {
            let metadata = crate::metadata_of(&json);
            let key = Key::new(&key.resource, metadata.namespace(), metadata.name());
            let revision = metadata.resource_version().parse().unwrap_or_default();
            Object::new(key, revision, json)
        };
        Page {
            objects: items.into_iter().map(object).collect(),
            next: page["next"].is_object().then(|| Key::from_json(&page["next"])),
        }
    }
}
