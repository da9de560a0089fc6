//! The reports of the nodes about each trial. Controllers get their sum as the subresource `NAME/answers` of the ReplicaSet.
use parking_lot::Mutex;
use rollout_model::{ANSWERS, Answers, FailedRequest, Report, Samples, Trial};
use sampan_api::{Key, Object};
use sampan_state::Snapshot;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

pub const REPLICA_SETS: &str = "replicasets.apps";

/// The sources that count of one node. It has one for each Service of the pods, and new ones after a restart of its proxy.
const MAX_SOURCES: usize = 32;

/// The characters that are kept of a text from a request or a log.
const MAX_TEXT: usize = 300;

/// The subresources at one moment. They do not change, so a plugin and its shadow read the same.
type Documents = Arc<HashMap<Key, Arc<Object>>>;

#[derive(Default)]
pub struct TrialStore {
    trials: Mutex<HashMap<Key, Entry>>,
    documents: Mutex<Documents>,
}

/// What the leader knows of a trial.
#[derive(Clone, Default)]
pub struct Evidence {
    pub samples: Samples,
    pub failed_request: Option<FailedRequest>,
    /// Empty if the log had no line.
    pub log_line: Option<String>,
}

#[derive(Default)]
struct Entry {
    id: u64,
    /// By node and source.
    reports: BTreeMap<String, BTreeMap<u64, Samples>>,
    /// The nodes that have watched the trial.
    watching: BTreeSet<String>,
    evidence: Evidence,
}

pub fn trial_of(set: &Object) -> Option<Trial> {
    Trial::read(|key| set.metadata.labels.get(key).map(String::as_str))
}

/// Makes a text from outside fit for a terminal.
fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_TEXT).collect()
}

fn subresource(set: &Key) -> Key {
    set.sibling(&format!("{}/{ANSWERS}", set.name))
}

impl TrialStore {
    pub fn documents(&self) -> Documents {
        self.documents.lock().clone()
    }

    /// Records a node's report, unless its trial does not run.
    pub(super) fn record(&self, node: &str, report: Report, state: &Snapshot) {
        let set = Key::new(REPLICA_SETS, &report.namespace, &report.replica_set);
        let trial = state.get(&set).and_then(|set| trial_of(&set));
        if trial.is_some_and(|trial| trial.id == report.id) {
            self.add(&set, node, report);
        }
    }

    fn add(&self, set: &Key, node: &str, report: Report) {
        self.change(set, report.id, |entry| {
            if report.has_watched {
                entry.watching.insert(node.to_owned());
            }
            if report.samples.0.is_empty() {
                return;
            }

            let sources = entry.reports.entry(node.to_owned()).or_default();
            if sources.len() >= MAX_SOURCES && !sources.contains_key(&report.source) {
                return;
            }
            let mut possible = Samples::default();
            possible.add(&report.samples);
            sources.insert(report.source, possible);

            let evidence = &mut entry.evidence;
            evidence.samples = Samples::default();
            let all = entry.reports.values().flat_map(BTreeMap::values);
            all.for_each(|samples| evidence.samples.add(samples));

            if let Some(FailedRequest { text, backend }) = report.failed_request {
                let text = printable(&text);
                evidence.failed_request = Some(FailedRequest { text, backend });
            }
        });
    }

    pub(super) fn set_log_line(&self, set: &Key, id: u64, line: &str) {
        self.change(set, id, |entry| entry.evidence.log_line = Some(printable(line)));
    }

    fn change(&self, set: &Key, id: u64, change: impl FnOnce(&mut Entry)) {
        let mut trials = self.trials.lock();
        let entry = trials.entry(set.clone()).or_default();
        if entry.id != id {
            *entry = Entry { id, ..Entry::default() };
        }
        change(entry);

        let answers = Answers {
            id,
            samples: entry.evidence.samples.clone(),
            watching_nodes: entry.watching.len() as u64,
            has_read_log: entry.evidence.log_line.is_some(),
        };
        let document = Arc::new(Object::default().with_field(ANSWERS, &answers));
        Arc::make_mut(&mut self.documents.lock()).insert(subresource(set), document);
    }

    pub(super) fn evidence(&self, set: &Key, id: u64) -> Evidence {
        let trials = self.trials.lock();
        let entry = trials.get(set).filter(|entry| entry.id == id);
        entry.map(|entry| entry.evidence.clone()).unwrap_or_default()
    }

    pub(super) fn forget(&self, set: &Key) {
        let mut trials = self.trials.lock();
        if trials.remove(set).is_some() {
            Arc::make_mut(&mut self.documents.lock()).remove(&subresource(set));
        }
    }

    /// Forgets the trials that have ended while their changes were not followed.
    pub(super) fn forget_ended(&self, state: &Snapshot) {
        let mut ended = Vec::from_iter(self.trials.lock().keys().cloned());
        ended.retain(|set| state.get(set).and_then(|set| trial_of(&set)).is_none());
        ended.iter().for_each(|set| self.forget(set));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rollout_model::Sample;

    #[test]
    fn a_report_replaces_that_of_its_source_and_another_trial_starts_afresh() {
        let store = TrialStore::default();
        let set = Key::new(REPLICA_SETS, "shop", "web-2");
        let report = |id, source, failed| {
            let mut sample = Sample::default();
            sample.new.failed = failed;
            Report {
                namespace: "shop".to_owned(),
                replica_set: "web-2".to_owned(),
                id,
                source,
                samples: Samples(BTreeMap::from([(100, sample), (1000, sample)])),
                failed_request: None,
                has_watched: true,
            }
        };
        let answers = || -> Answers { store.documents()[&subresource(&set)].field(ANSWERS).unwrap() };
        let failed = || answers().samples.sum_from(0).new.failed;

        for (node, source, count) in [("a", 1, 2), ("a", 1, 3), ("a", 2, 10), ("b", 1, 100)] {
            store.add(&set, node, report(7, source, count));
        }
        assert_eq!((failed(), answers().watching_nodes), (113, 2));

        (0..1000).for_each(|source| store.add(&set, "a", report(8, source, 1)));
        assert_eq!(failed(), MAX_SOURCES as u64);

        store.forget_ended(&Snapshot::default());
        store.record("a", report(8, 1, 1), &Snapshot::default());
        assert!(store.documents().is_empty());
    }
}
