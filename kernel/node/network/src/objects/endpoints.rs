//! Finds the pods of this node that EndpointSlices list as ready. New connections may come to them from every node.
use imbl::{OrdMap, ordmap::DiffItem};
use k8s_openapi::api::{core::v1::ObjectReference, discovery::v1::EndpointConditions};
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Object, pod_model::well_known};
use sampan_client::WatchEvent;
use sampan_node_plugins::ObjectIndex;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::watch;

/// The resource of EndpointSlices.
pub const RESOURCE: &str = "endpointslices.discovery.k8s.io";

/// The label of a slice that names its Service.
pub const SERVICE_NAME: &str = well_known::SERVICE_NAME;

/// The fields of an endpoint that nodes use. The API accepts any value in others, such as `hints`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Endpoint {
    pub addresses: Option<Vec<String>>,
    pub conditions: Option<EndpointConditions>,
    pub hostname: Option<String>,
    pub node_name: Option<String>,
    target_ref: Option<ObjectReference>,
}

/// Returns the endpoints of an EndpointSlice.
pub fn of(slice: &Object) -> Result<Vec<Endpoint>, ApiError> {
    slice.field("endpoints")
}

/// Returns the EndpointSlices of a Service.
pub fn slices_of<'a>(service: &'a Key, objects: &'a ObjectIndex) -> impl Iterator<Item = &'a Object> {
    objects.within(RESOURCE, &service.namespace).filter(|slice| {
        let owner = slice.metadata.labels.get(SERVICE_NAME);
        owner.is_some_and(|owner| **owner == *service.name)
    })
}

/// The uids of ready pods, each with the number of slices that list it. Copies are cheap.
#[derive(Clone, Debug, Default)]
pub struct ReadyUids(OrdMap<String, usize>);

impl ReadyUids {
    pub fn contains(&self, uid: &str) -> bool {
        self.0.contains_key(uid)
    }

    /// Returns the uids that only one of the two has. The cost depends on the changes between them.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let uids = self.0.diff(&other.0).filter_map(|item| match item {
            DiffItem::Add(uid, _) | DiffItem::Remove(uid, _) => Some(uid.clone()),
            DiffItem::Update { .. } => None,
        });
        uids.collect()
    }

    /// Counts the pods of a new slice in place of those of old ones. Returns whether a uid has come or gone.
    fn replace(&mut self, old: &[Slice], new: &BTreeSet<String>) -> bool {
        let before = self.0.len();
        for uid in new {
            *self.0.entry(uid.clone()).or_default() += 1;
        }
        let with_both = self.0.len();
        for uid in old.iter().flat_map(|slice| &slice.pods) {
            if let Some(count @ 2..) = self.0.remove(uid) {
                self.0.insert(uid.clone(), count - 1);
            }
        }
        with_both > before.min(self.0.len())
    }
}

/// The pods of this node that are ready endpoints.
pub struct ReadyPods {
    node: String,
    /// The slices that list at least one such pod.
    slices: Mutex<BTreeMap<Key, Slice>>,
    /// The union of the pods in `slices`.
    uids: watch::Sender<ReadyUids>,
}

struct Slice {
    uid: String,
    pods: BTreeSet<String>,
}

impl ReadyPods {
    pub fn new(node: &str) -> Self {
        ReadyPods {
            node: node.to_owned(),
            slices: Mutex::default(),
            uids: watch::Sender::default(),
        }
    }

    /// Returns the uids of the pods, and their changes.
    pub fn subscribe(&self) -> watch::Receiver<ReadyUids> {
        self.uids.subscribe()
    }

    /// Applies a change of the EndpointSlices.
    pub fn take(&self, change: &WatchEvent) {
        let mut slices = self.slices.lock();
        let mut old = Vec::new();
        let mut new = BTreeSet::new();
        match change {
            WatchEvent::Applied(object) => {
                let (Ok(key), Ok(endpoints)) = (object.key(), self.candidates(object)) else {
                    return;
                };
                old.extend(slices.remove(&key));
                new = self.pods_in(&endpoints);
                if !new.is_empty() {
                    let uid = object.metadata.uid.clone();
                    let pods = new.clone();
                    slices.insert(key, Slice { uid, pods });
                }
            }
            WatchEvent::Deleted(object) => old.extend(object.key().ok().and_then(|key| slices.remove(&key))),
            WatchEvent::Synced(uids) => {
                let gone = slices.extract_if(.., |_, slice| !uids.contains(&slice.uid));
                old.extend(gone.map(|(_, slice)| slice));
            }
        }
        self.uids.send_if_modified(|known| known.replace(&old, &new));
    }

    /// Returns the endpoints of a slice, or none if all are on other nodes. That is usual, and is found without their allocations.
    fn candidates(&self, slice: &Object) -> Result<Vec<Endpoint>, ApiError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Placed<'a> {
            node_name: &'a str,
        }
        let text = slice.fields.get("endpoints").map_or("[]", |raw| raw.get());
        match serde_json::from_str::<Vec<Placed<'_>>>(text) {
            Ok(all) if all.iter().all(|one| one.node_name != self.node) => Ok(Vec::new()),
            _ => of(slice),
        }
    }

    fn pods_in(&self, endpoints: &[Endpoint]) -> BTreeSet<String> {
        let here = |endpoint: &&Endpoint| endpoint.node_name.as_ref().is_none_or(|node| *node == self.node);
        let ready = endpoints.iter().filter(here).filter(|one| is_ready(one));
        ready
            .filter_map(|endpoint| endpoint.target_ref.as_ref()?.uid.clone())
            .collect()
    }
}

/// Returns whether new connections are meant for an endpoint. A terminating one may still be called ready: that of a
/// Service that publishes addresses which are not ready.
pub fn is_ready(endpoint: &Endpoint) -> bool {
    let conditions = endpoint.conditions.as_ref();
    conditions.is_none_or(|conditions| conditions.ready != Some(false) && conditions.terminating != Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::collections::HashSet;

    fn endpoint(pod: &str, node: &str, conditions: Value) -> Value {
        json!({"addresses": ["10.42.0.2"], "nodeName": node, "conditions": conditions, "hints": 7,
            "targetRef": {"kind": "Pod", "name": pod, "uid": pod}})
    }

    fn slice(name: &str, endpoints: &[Value]) -> Box<Object> {
        let value = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"name": name, "namespace": "default", "uid": name}, "endpoints": endpoints, "ports": []});
        Box::new(Object::from_value(&value).unwrap())
    }

    fn ready() -> Value {
        json!({"ready": true, "serving": true, "terminating": false})
    }

    fn pods(known: &ReadyPods) -> Vec<String> {
        known.uids.borrow().differences(&ReadyUids::default())
    }

    #[test]
    fn pods_of_this_node_are_listed_while_a_slice_calls_them_ready() {
        let known = ReadyPods::new("n1");
        let unready = json!({"ready": false, "serving": false, "terminating": false});
        let all = [
            endpoint("a", "n1", ready()),
            endpoint("b", "n1", unready),
            endpoint("c", "n2", ready()),
        ];
        known.take(&WatchEvent::Applied(slice("web-1", &all)));
        assert_eq!(pods(&known), ["a"]);
        known.take(&WatchEvent::Applied(slice("api-1", &[endpoint("a", "n1", ready())])));
        let terminating = json!({"ready": false, "serving": true, "terminating": true});
        known.take(&WatchEvent::Applied(slice(
            "web-1",
            &[endpoint("a", "n1", terminating)],
        )));
        assert_eq!(pods(&known), ["a"], "the other Service still lists it");
        known.take(&WatchEvent::Deleted(slice("api-1", &[])));
        assert_eq!(pods(&known), [""; 0]);
    }

    #[test]
    fn an_endpoint_without_a_node_is_listed_until_it_names_another() {
        let known = ReadyPods::new("n1");
        known.take(&WatchEvent::Applied(slice(
            "web",
            &[json!({"targetRef": {"uid": "a"}})],
        )));
        assert_eq!(pods(&known), ["a"]);
        known.take(&WatchEvent::Applied(slice("web", &[endpoint("a", "n2", ready())])));
        assert_eq!(pods(&known), [""; 0]);
    }

    #[test]
    fn the_differences_among_many_pods_are_those_that_came_or_went() {
        let known = ReadyPods::new("n1");
        for number in 0..2000 {
            let (before, name) = (known.uids.borrow().clone(), (number * 7 % 1000).to_string());
            let pod = endpoint(&name, "n1", json!({"ready": number < 1000}));
            known.take(&WatchEvent::Applied(slice(&name, &[pod])));
            assert_eq!(before.differences(&known.uids.borrow()), [name]);
        }
    }

    #[test]
    fn a_terminating_pod_is_not_listed_even_if_its_service_publishes_it() {
        let known = ReadyPods::new("n1");
        let published = json!({"ready": true, "serving": true, "terminating": true});
        known.take(&WatchEvent::Applied(slice("web-1", &[endpoint("a", "n1", published)])));
        assert_eq!(pods(&known), [""; 0]);
    }

    #[test]
    fn slices_that_vanished_during_an_interruption_are_forgotten() {
        let known = ReadyPods::new("n1");
        let mut changes = known.subscribe();
        known.take(&WatchEvent::Applied(slice("old", &[endpoint("a", "n1", ready())])));
        known.take(&WatchEvent::Applied(slice("new", &[endpoint("b", "n1", ready())])));
        changes.mark_unchanged();
        known.take(&WatchEvent::Synced(HashSet::from(["new".to_owned()])));
        assert_eq!(pods(&known), ["b"]);
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        known.take(&WatchEvent::Applied(slice("new", &[endpoint("b", "n1", ready())])));
        assert!(!changes.has_changed().unwrap(), "nothing is sent if no pod changed");
    }
}
