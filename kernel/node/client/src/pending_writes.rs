//! Writes to the control plane that have not been sent yet, and the batches made from them.
use crate::{NodeEvent, ObjectReference, events::EventCorrelator, pod_status::OwnRevisions};
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, Write, plan::Deletion};
use std::collections::{HashMap, VecDeque};

/// Limit of the plans in one commit.
const MAX_BATCH: usize = 500;
/// A commit takes no further status once it has this many bytes. Servers refuse a call of more than 4 MiB.
const FULL_BATCH_BYTES: usize = 1 << 20;
/// Limit of the events that are kept while the control plane is unreachable.
const MAX_EVENTS: usize = 2_000;

/// A write of a batch.
pub(super) enum PendingWrite {
    Status(Key, Box<Object>),
    Deletion(Key, String),
    Event(PendingEvent),
}

pub(super) struct PendingEvent {
    event: NodeEvent,
    /// Made by the first attempt to send it and kept for the others, since the correlator counts each plan as a
    /// repetition.
    plan: Option<Plan>,
}

/// A pod's status and deletion that the node must send again.
pub(super) struct Report {
    pub key: Key,
    pub uid: String,
    pub status: Option<Box<Object>>,
    pub is_deleted: bool,
    /// The warning about a refusal, which is true only if the pod still exists.
    pub warning: Option<NodeEvent>,
}

impl PendingWrite {
    pub(super) fn plan(&mut self, own: &OwnRevisions, correlator: &mut EventCorrelator) -> Plan {
        match self {
            PendingWrite::Status(key, object) => {
                let write = Write::new(key.clone(), Operation::ReplaceStatus((**object).clone()));
                write.expecting(own.expected(object)).into()
            }
            PendingWrite::Deletion(key, uid) => {
                let deletion = Deletion {
                    uid: uid.clone(),
                    final_: true,
                    ..Deletion::default()
                };
                Write::new(key.clone(), Operation::Delete(deletion)).into()
            }
            PendingWrite::Event(PendingEvent { event, plan }) => {
                plan.get_or_insert_with(|| correlator.plan(event)).clone()
            }
        }
    }
}

impl PendingEvent {
    /// Returns whether it updates the object of an earlier event.
    fn is_repetition(&self) -> bool {
        let mut writes = self.plan.iter().flat_map(|plan| &plan.writes);
        writes.any(|write| matches!(write.operation, Operation::Merge(_)))
    }
}

#[derive(Default)]
pub(super) struct PendingWrites {
    /// The latest status of each pod, by uid.
    statuses: HashMap<String, (Key, Box<Object>)>,
    deletions: VecDeque<(Key, String)>,
    events: VecDeque<PendingEvent>,
    /// The writes that the server has refused, by the uid of the pod.
    refused: HashMap<String, Report>,
    /// The last batch has failed, so the next one has events only if nothing else is pending. A server at its quota
    /// refuses a whole batch because of its events, and on a full disk events would use up the space that deletions
    /// need.
    has_failed: bool,
}

impl PendingWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.statuses.is_empty() && self.deletions.is_empty() && self.events.is_empty()
    }

    pub(super) fn add_status(&mut self, key: Key, object: Box<Object>) {
        if let Some(refused) = self.refused.get_mut(&object.metadata.uid) {
            refused.status = None;
        }
        self.statuses.insert(object.metadata.uid.clone(), (key, object));
    }

    pub(super) fn add_deletion(&mut self, key: Key, uid: String) {
        self.deletions.push_back((key, uid));
    }

    pub(super) fn add_event(&mut self, event: NodeEvent) {
        while self.events.len() >= MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(PendingEvent { event, plan: None });
    }

    pub(super) fn take_batch(&mut self) -> Vec<PendingWrite> {
        let mut uids = Vec::new();
        let mut bytes = 0;
        for (uid, (_, object)) in self.statuses.iter().take(MAX_BATCH) {
            if bytes >= FULL_BATCH_BYTES {
                break;
            }
            bytes += object.weight();
            uids.push(uid.clone());
        }
        let statuses = uids.iter().filter_map(|uid| self.statuses.remove(uid));
        let mut batch: Vec<PendingWrite> = statuses
            .map(|(key, object)| PendingWrite::Status(key, object))
            .collect();
        // A deletion must follow the last status of the same pod, which may have to be sent again after a conflict.
        if self.statuses.is_empty() {
            let count = self.deletions.len().min(MAX_BATCH - batch.len());
            let (later, now): (Vec<_>, Vec<_>) = self.deletions.drain(..count).partition(|(_, uid)| uids.contains(uid));
            self.deletions.extend(later);
            batch.extend(now.into_iter().map(|(key, uid)| PendingWrite::Deletion(key, uid)));
        }
        if std::mem::take(&mut self.has_failed) && !batch.is_empty() {
            return batch;
        }
        let count = self.events.len().min(MAX_BATCH - batch.len());
        batch.extend(self.events.drain(..count).map(PendingWrite::Event));
        batch
    }

    /// Queues a batch again that could not be sent. Newer statuses take precedence.
    pub(super) fn put_back(&mut self, batch: Vec<PendingWrite>) {
        let mut events = VecDeque::new();
        for write in batch {
            match write {
                PendingWrite::Status(key, object) => {
                    let uid = object.metadata.uid.clone();
                    self.statuses.entry(uid).or_insert((key, object));
                }
                PendingWrite::Deletion(key, uid) => self.deletions.push_back((key, uid)),
                PendingWrite::Event(event) => events.push_back(event),
            }
        }
        events.append(&mut self.events);
        self.events = events;
        self.has_failed = true;
    }

    /// Handles a write that the control plane has rejected.
    pub(super) fn rejected(&mut self, write: PendingWrite, error: &ApiError, correlator: &mut EventCorrelator) {
        match (write, error.reason) {
            // The pod was deleted meanwhile, or replaced by another of the same name.
            (PendingWrite::Status(..) | PendingWrite::Deletion(..), Reason::NotFound | Reason::Conflict) => {}
            (PendingWrite::Status(key, status), _) => {
                let uid = status.metadata.uid.clone();
                self.refuse(key, uid, "status", error).status = Some(status);
            }
            (PendingWrite::Deletion(key, uid), _) => self.refuse(key, uid, "removal", error).is_deleted = true,
            // The object of the earlier event has expired, or was never created.
            (PendingWrite::Event(pending), Reason::NotFound) if pending.is_repetition() => {
                correlator.forget(&pending.event);
                self.add_event(pending.event);
            }
            // For example because the event's namespace is being deleted.
            (PendingWrite::Event(pending), _) => {
                tracing::debug!(about = pending.event.about.name, %error, "the control plane rejected an event")
            }
        }
    }

    /// Reports a refusal, and returns the place of the refused writes about its pod.
    fn refuse(&mut self, key: Key, uid: String, what: &str, error: &ApiError) -> &mut Report {
        let about = ObjectReference::pod(&key.namespace, &key.name, &uid);
        let message = format!("The node's write of the pod's {what} was refused, and is tried again: {error}");
        let mut warning = Some(NodeEvent::warning(about, "FailedReport", message));
        // A write is also forbidden if a pod of another node has taken the name, so that warning waits until the pod is read.
        if error.reason != Reason::Forbidden {
            self.warn(&key, warning.take());
        }

        let report = self.refused.entry(uid.clone()).or_insert(Report {
            key,
            uid,
            status: None,
            is_deleted: false,
            warning: None,
        });
        report.warning = warning.or(report.warning.take());
        report
    }

    fn warn(&mut self, key: &Key, warning: Option<NodeEvent>) {
        if let Some(warning) = warning {
            tracing::warn!(%key, "{}", warning.message);
            self.add_event(warning);
        }
    }

    /// Queues the writes of a report again.
    pub(super) fn add_report(&mut self, report: Report) {
        self.warn(&report.key, report.warning);
        if let Some(status) = report.status {
            self.add_status(report.key.clone(), status);
        }
        if report.is_deleted {
            self.add_deletion(report.key, report.uid);
        }
    }

    pub(super) fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    pub(super) fn take_refused(&mut self) -> Vec<Report> {
        self.refused.drain().map(|(_, report)| report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> NodeEvent {
        NodeEvent {
            about: ObjectReference {
                api_version: "v1",
                kind: "Pod",
                namespace: "default".into(),
                name: "web".into(),
                uid: "u1".into(),
            },
            field_path: String::new(),
            warning: true,
            reason: "BackOff".into(),
            message: "Back-off".into(),
            at: 1_772_366_400_000,
        }
    }

    fn pod_key(name: &str) -> Key {
        Key::new("pods", "default", name)
    }

    fn status(uid: &str, value: &str) -> Box<Object> {
        let mut object = Object::default();
        object.metadata.uid = uid.to_owned();
        object.set_field("status", value);
        Box::new(object)
    }

    /// Returns the next batch with the operation of each write.
    fn next_batch(
        pending: &mut PendingWrites,
        correlator: &mut EventCorrelator,
    ) -> (Vec<PendingWrite>, Vec<Operation>) {
        let mut batch = pending.take_batch();
        let plans = batch
            .iter_mut()
            .map(|write| write.plan(&OwnRevisions::default(), correlator));
        let operations = plans.map(|mut plan| plan.writes.remove(0).operation).collect();
        (batch, operations)
    }

    #[test]
    fn a_deletion_follows_the_latest_status() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        pending.add_status(pod_key("web"), status("u1", "old"));
        let (batch, _) = next_batch(&mut pending, &mut correlator);
        pending.add_status(pod_key("web"), status("u1", "new"));
        pending.add_deletion(pod_key("web"), "u1".to_owned());
        pending.put_back(batch);
        let (_, operations) = next_batch(&mut pending, &mut correlator);
        assert_eq!(operations, [Operation::ReplaceStatus(*status("u1", "new"))]);
        let (_, operations) = next_batch(&mut pending, &mut correlator);
        assert!(matches!(operations[..], [Operation::Delete(_)]), "{operations:?}");
        assert!(pending.is_empty());
    }

    #[test]
    fn after_a_failure_events_do_not_hold_back_a_deletion() {
        let mut pending = PendingWrites::default();
        pending.add_event(event());
        let batch = pending.take_batch();
        pending.put_back(batch);
        pending.add_deletion(pod_key("web"), "u1".to_owned());
        assert!(matches!(pending.take_batch()[..], [PendingWrite::Deletion(..)]));
        assert!(matches!(pending.take_batch()[..], [PendingWrite::Event(_)]));
    }

    #[test]
    fn refused_writes_are_kept_until_a_newer_status_replaces_them() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        let away = ApiError::internal("failed calling webhook");
        for uid in ["u1", "u2"] {
            pending.rejected(
                PendingWrite::Status(pod_key(uid), status(uid, "old")),
                &away,
                &mut correlator,
            );
        }
        pending.rejected(
            PendingWrite::Deletion(pod_key("u2"), "u2".into()),
            &away,
            &mut correlator,
        );
        pending.add_status(pod_key("u2"), status("u2", "new"));

        let mut refused = pending.take_refused();
        refused.sort_by(|one, other| one.uid.cmp(&other.uid));
        let kept = Vec::from_iter(refused.into_iter().map(|report| (report.status, report.is_deleted)));
        assert_eq!(kept, [(Some(status("u1", "old")), false), (None, true)]);
    }

    #[test]
    fn a_forbidden_write_causes_a_warning_only_if_its_pod_still_exists() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        let deletion = || PendingWrite::Deletion(pod_key("db-0"), "u1".into());
        pending.rejected(deletion(), &ApiError::new(Reason::Forbidden, "no"), &mut correlator);
        assert!(pending.is_empty(), "the name may be that of another node's pod");

        let report = pending.take_refused().remove(0);
        pending.add_report(report);
        let batch = pending.take_batch();
        assert!(matches!(
            batch[..],
            [PendingWrite::Deletion(..), PendingWrite::Event(_)]
        ));

        pending.rejected(deletion(), &ApiError::internal("no"), &mut correlator);
        assert!(matches!(pending.take_batch()[..], [PendingWrite::Event(_)]));
    }

    #[test]
    fn no_batch_exceeds_the_limit() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        for number in 0..MAX_BATCH + 3 {
            pending.add_deletion(pod_key(&number.to_string()), String::new());
        }
        pending.add_event(event());
        assert_eq!(next_batch(&mut pending, &mut correlator).0.len(), MAX_BATCH);
        assert_eq!(next_batch(&mut pending, &mut correlator).0.len(), 4);
    }

    #[test]
    fn large_statuses_go_in_several_batches() {
        let mut pending = PendingWrites::default();
        let long = "x".repeat(FULL_BATCH_BYTES / 2);
        for uid in ["u1", "u2", "u3"] {
            pending.add_status(pod_key(uid), status(uid, &long));
        }
        assert_eq!(pending.take_batch().len(), 2);
        assert_eq!(pending.take_batch().len(), 1);
    }

    #[test]
    fn an_event_that_could_not_be_sent_is_still_created() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        pending.add_event(event());
        let (batch, first) = next_batch(&mut pending, &mut correlator);
        pending.put_back(batch);
        let (_, second) = next_batch(&mut pending, &mut correlator);
        assert!(matches!(second[0], Operation::Create(_)), "{second:?}");
        assert_eq!(second, first);
    }

    #[test]
    fn a_repeated_event_whose_object_has_expired_is_created_again() {
        let (mut pending, mut correlator) = (PendingWrites::default(), EventCorrelator::new("n1", 7));
        let not_found = ApiError::new(Reason::NotFound, "expired");
        correlator.plan(&event());
        pending.add_event(event());
        let (mut batch, operations) = next_batch(&mut pending, &mut correlator);
        assert!(matches!(operations[0], Operation::Merge(_)), "{operations:?}");
        pending.rejected(batch.remove(0), &not_found, &mut correlator);
        let (mut batch, operations) = next_batch(&mut pending, &mut correlator);
        assert!(matches!(operations[0], Operation::Create(_)), "{operations:?}");
        // Its namespace does not exist: another attempt would fail, too.
        pending.rejected(batch.remove(0), &not_found, &mut correlator);
        assert!(pending.is_empty());
    }
}
