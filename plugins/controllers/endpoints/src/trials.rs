//! Marks the endpoints of rollouts that are on trial. The mark is in the same slice as its endpoint, so no node sees a new pod
//! without it.
use rollout_model::{MARKS, Mark, Trial};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Snapshot},
    serde_json::{self, json},
    views,
};
use std::collections::{BTreeMap, BTreeSet};

pub const REPLICA_SETS: &str = "replicasets.apps";

/// The trials among the pods of a Service.
#[derive(Default)]
pub struct Trials {
    /// The marks without addresses.
    marks: Vec<Mark>,
    /// By a pod's uid: the index of its mark, and whether the pod is new.
    pods: BTreeMap<String, (usize, bool)>,
}

fn set_of(pod: &Object) -> Option<&str> {
    let owner = pod.controller_ref()?;
    (owner.kind() == "ReplicaSet").then(|| owner.name())
}

impl Trials {
    pub fn of(namespace: &str, pods: &[Object], snapshot: &dyn Snapshot) -> Self {
        let mut trials = Trials::default();
        let names = BTreeSet::from_iter(pods.iter().filter_map(set_of));
        if names.len() < 2 {
            return trials;
        }

        let get = |name| snapshot.get(&Key::new(REPLICA_SETS, namespace, name));
        let sets = Vec::from_iter(names.into_iter().filter_map(get));
        for set in sets.iter().filter(|set| set.controller().is_some()) {
            let Some(trial) = Trial::read(|key| set.labels().get(key)?.as_str()) else {
                continue;
            };
            let siblings = sets.iter().filter(|other| other.controller() == set.controller());
            let siblings = BTreeSet::from_iter(siblings.map(Object::name));
            for pod in pods {
                if let Some(name) = set_of(pod).filter(|name| siblings.contains(name)) {
                    let side = (trials.marks.len(), name == set.name());
                    trials.pods.insert(pod.uid().to_owned(), side);
                }
            }

            trials.marks.push(Mark {
                replica_set: set.name().to_owned(),
                id: trial.id,
                percent: trial.percent,
                max_latency_ms: trial.max_latency_ms,
                ..Mark::default()
            });
        }
        trials
    }

    /// Returns the annotation for a slice with these endpoints; `None` if it needs none.
    fn annotation(&self, endpoints: &[Value]) -> Option<String> {
        if self.marks.is_empty() {
            return None;
        }

        let mut marks = self.marks.clone();
        for endpoint in endpoints.iter().map(views::Endpoint::new) {
            if let Some(&(index, is_new)) = self.pods.get(endpoint.target_ref().uid()) {
                let mark = &mut marks[index];
                mark.is_ready |= is_new && endpoint.conditions().ready() == Some(true);
                let side = if is_new { &mut mark.new } else { &mut mark.old };
                side.extend(
                    endpoint
                        .addresses()
                        .iter()
                        .filter_map(|text| text.parse::<std::net::IpAddr>().ok()),
                );
            }
        }

        marks.retain(|mark| !mark.new.is_empty() || !mark.old.is_empty());
        serde_json::to_string(&marks).ok().filter(|_| !marks.is_empty())
    }

    /// Adds the annotation to the metadata of a slice, or of a patch of the slice `stored`.
    pub fn annotate(&self, metadata: &mut Value, endpoints: &[Value], stored: Option<&Object>) {
        let annotation = self.annotation(endpoints);
        if annotation.as_deref() != stored.and_then(|slice| slice.annotation(MARKS)) {
            metadata[views::ObjectMeta::ANNOTATIONS] = json!({MARKS: annotation});
        }
    }
}
