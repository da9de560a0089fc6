//! Chooses the labels that plugins receive of a pod with more than the contract allows. A class is sent again when a selector
//! names another of its labels, so every rule is decided as on all labels.
use super::{Mirror, node_labels::choose};
use crate::pod_spec::{LimitExceeded, check};
use sampan_sandbox::scheduler::{ClassId, MAX_LABELS, PodClass, PodId, PodTerm};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct PodLabels {
    /// The keys in all selectors of pods since the last resync.
    keys: BTreeSet<u32>,
    /// The classes with more labels than the contract allows.
    pub(super) over_limit: BTreeSet<ClassId>,
}

/// Returns the terms of a class's pod affinity and anti-affinity.
pub(super) fn pod_terms(class: &PodClass) -> impl Iterator<Item = &PodTerm> {
    let preferred = class.preferred_affinity.iter().chain(&class.preferred_anti_affinity);
    let required = class.affinity.iter().chain(&class.anti_affinity);
    required.chain(preferred.map(|one| &one.term))
}

/// Returns the keys of pod labels that the rules of a class read.
fn keys_of(class: &PodClass) -> Vec<u32> {
    let terms = pod_terms(class).map(|term| &term.selector);
    let selectors = terms
        .chain(class.spread.iter().map(|one| &one.selector))
        .chain([&class.siblings]);
    let mut keys = Vec::from_iter(selectors.flatten().flatten().map(|one| one.key));
    keys.extend(pod_terms(class).flat_map(|term| term.match_label_keys.iter().chain(&term.mismatch_label_keys)));
    keys.extend(class.spread.iter().flat_map(|one| &one.match_label_keys));
    keys
}

impl Mirror {
    /// Processes a class that is new or has other siblings.
    pub(super) fn note_class(&mut self, id: ClassId) {
        let Some(class) = self.classes.get(id) else { return };
        let keys = keys_of(&class.wire);
        let is_over_limit = class.many_labels.is_some();
        self.note_selector_keys(keys);
        if is_over_limit {
            self.pod_labels.over_limit.insert(id);
            self.choose_pod_labels(id);
        }
    }

    /// Makes all classes keep their labels with these keys.
    pub(super) fn note_selector_keys(&mut self, keys: impl IntoIterator<Item = u32>) {
        let before = self.pod_labels.keys.len();
        self.pod_labels.keys.extend(keys);
        if self.pod_labels.keys.len() > before {
            for id in self.pod_labels.over_limit.clone() {
                self.choose_pod_labels(id);
            }
        }
    }

    fn choose_pod_labels(&mut self, id: ClassId) {
        let Some(class) = self.classes.get_mut(id) else { return };
        let Some(all) = &class.many_labels else { return };
        let chosen = choose(all, &self.pod_labels.keys, &self.symbols);
        if chosen != class.wire.labels {
            class.wire.labels = chosen;
            self.dirty.classes.insert(id);
        }
    }

    /// Returns an error if selectors read more labels of a pod than a plugin can receive.
    pub fn check_pod_labels(&self, pod: PodId) -> Result<(), LimitExceeded> {
        let class = self.pods.get(pod).and_then(|pod| self.classes.get(pod.class));
        let all = class.and_then(|class| class.many_labels.as_ref()).into_iter().flatten();
        let read = all.filter(|label| self.pod_labels.keys.contains(&label.key)).count();
        check("labels that selectors name", read, MAX_LABELS)
    }
}
