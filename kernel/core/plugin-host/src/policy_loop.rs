//! The loop that schedulers and controllers share: it follows the state and the leadership, and sleeps while there is
//! nothing to do.
//!
//! The loops run on every server, so that the instances of a new leader are up to date. They decide only while their
//! server leads, and their decisions are committed in that term or not at all.
use sampan_api::{Key, Reason};
use sampan_replica::{Batch, Changes, IDLE_WAKE_UPS, ReplicaHandle};
use sampan_state::Snapshot;
use std::time::Instant;
use tokio::{runtime, sync::watch};
use tokio_util::sync::CancellationToken;

/// The work of a policy loop.
pub trait PolicyHandler {
    /// Returns the resources whose changes it receives; `*` is all of them. If they change, the loop resyncs.
    fn watched_resources(&self) -> impl Iterator<Item = &str>;

    /// Reads the whole state: changes since the last call may have been missed.
    fn resync(&mut self, snapshot: &Snapshot);

    /// Returns whether it holds so much outdated data that a resync is worthwhile.
    fn needs_resync(&self) -> bool {
        false
    }

    /// Frees memory that past work has left. Called every minute.
    fn trim(&mut self) {}

    /// Processes changes.
    fn handle_changes(&mut self, changes: &Batch);

    /// Adopts the slot's plugins and sends them what has changed. Called between two decisions, on followers too.
    fn sync_plugins(&mut self, term: Option<u64>);

    /// Returns when the next decision is due; `None` while it waits for changes.
    fn due(&self) -> Option<Instant>;

    /// Makes some of the decisions that are due, in a term. Returns whether they may have written something.
    fn decide(&mut self, term: u64) -> bool;

    /// Waits for anything that needs attention besides the state and the term.
    fn woken(&mut self) -> impl Future<Output = ()>;
}

/// The reason why a sleep ended.
enum LoopEvent {
    Changes(Batch),
    /// Some of the changes were missed.
    Gap,
    Due,
    /// The term has changed, or [`PolicyHandler::woken`] has returned.
    Recheck,
    Stop,
}

/// A policy loop.
pub struct PolicyLoop {
    pub name: String,
    pub replica: ReplicaHandle,
    pub leadership: watch::Receiver<Option<u64>>,
    pub stop: CancellationToken,
}

impl PolicyLoop {
    /// Runs until it is stopped or the replica is closed. Blocks.
    pub fn run(&self, work: &mut impl PolicyHandler) {
        let runtime = match runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                return sampan_tasks::supervision::fail(format!("the loop {} cannot start: {error}", self.name));
            }
        };
        while let Some(changes) = self.resync(work) {
            if !self.follow(&runtime, work, changes) {
                return;
            }
        }
    }

    /// Resyncs with the current state, and returns the changes from there on. `None` if the replica is closed.
    fn resync(&self, work: &mut impl PolicyHandler) -> Option<Changes> {
        loop {
            let snapshot = self.replica.snapshot();
            let resources = work.watched_resources().map(str::to_owned).collect();
            match self.replica.watch_only(snapshot.revision(), resources) {
                Ok(changes) => {
                    work.resync(&snapshot);
                    return Some(changes);
                }
                Err(error) if error.reason == Reason::Expired => {}
                Err(error) => {
                    tracing::info!(name = self.name, %error, "a policy loop ends");
                    return None;
                }
            }
        }
    }

    /// Processes changes until a resync is needed (true) or the loop must stop (false).
    fn follow(&self, runtime: &runtime::Runtime, work: &mut impl PolicyHandler, mut changes: Changes) -> bool {
        let mut leadership = self.leadership.clone();
        let mut next_trim = Instant::now() + sampan_heap::INTERVAL;
        let mut wake_ups = IDLE_WAKE_UPS;
        loop {
            if next_trim <= Instant::now() {
                work.trim();
                sampan_heap::trim();
                next_trim = Instant::now() + sampan_heap::INTERVAL;
            }

            // Read before the changes, so that a leader has processed everything that was committed before its term.
            let term = *leadership.borrow_and_update();
            work.sync_plugins(term);
            if !work.watched_resources().eq(changes.resources()) || work.needs_resync() {
                return true;
            }

            let due = term
                .and_then(|_| work.due())
                .map_or(next_trim, |due| due.min(next_trim));
            // The work runs outside of the runtime, since it blocks.
            match runtime.block_on(self.sleep(work, &mut changes, &mut leadership, due)) {
                LoopEvent::Changes(batch) => {
                    work.handle_changes(&batch);
                    work.sync_plugins(term);
                }
                LoopEvent::Due => {}
                LoopEvent::Recheck => continue,
                LoopEvent::Gap => return true,
                LoopEvent::Stop => return false,
            }

            let term = term.filter(|_| *leadership.borrow() == term);
            if term.is_some_and(|term| is_due(work) && work.decide(term)) {
                wake_ups = IDLE_WAKE_UPS;
            } else if term.is_none() || !is_due(work) {
                std::thread::sleep(wake_ups.reserve(Instant::now()));
            }
        }
    }

    async fn sleep(
        &self,
        work: &mut impl PolicyHandler,
        changes: &mut Changes,
        leadership: &mut watch::Receiver<Option<u64>>,
        due: Instant,
    ) -> LoopEvent {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => LoopEvent::Stop,
            batch = changes.next() => batch.map_or(LoopEvent::Gap, LoopEvent::Changes),
            changed = leadership.changed() => match changed {
                Ok(()) => LoopEvent::Recheck,
                // The server was dropped without being stopped.
                Err(_) => LoopEvent::Stop,
            },
            () = work.woken() => LoopEvent::Recheck,
            () = until(due) => LoopEvent::Due,
        }
    }
}

/// Enters the span of a decision about an object. A server logs no spans of this level by default, so it costs one
/// comparison, and warnings name their object themselves.
pub fn reconcile_span(slot: &str, key: &Key, reason: Option<&str>) -> tracing::span::EnteredSpan {
    tracing::info_span!("reconcile", slot, object = %format_args!("{}/{}", key.resource, key.path()), reason).entered()
}

fn is_due(work: &impl PolicyHandler) -> bool {
    work.due().is_some_and(|due| due <= Instant::now())
}

async fn until(due: Instant) {
    if due > Instant::now() {
        tokio::time::sleep_until(due.into()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Key, Object, Operation, Plan, Write, kinds};
    use sampan_replica::ReplicaConfig;
    use std::{
        sync::{
            Arc, Mutex,
            mpsc::{Receiver, Sender, channel},
        },
        time::Duration,
    };

    /// Reports each call; decides once for each change.
    struct RecordingHandler {
        calls: Sender<String>,
        open: usize,
        /// Changes since the last resync, and how many are too many.
        kept: usize,
        most: usize,
        looks: Arc<Mutex<usize>>,
    }

    impl PolicyHandler for RecordingHandler {
        fn watched_resources(&self) -> impl Iterator<Item = &str> {
            ["*"].into_iter()
        }

        fn resync(&mut self, _: &Snapshot) {
            self.kept = 0;
            self.calls.send("start over".to_owned()).unwrap();
        }

        fn needs_resync(&self) -> bool {
            self.kept >= self.most
        }

        fn handle_changes(&mut self, changes: &Batch) {
            self.open += changes.events.len();
            self.kept += changes.events.len();
            self.calls.send("take in".to_owned()).unwrap();
        }

        fn sync_plugins(&mut self, _: Option<u64>) {
            *self.looks.lock().unwrap() += 1;
        }

        fn due(&self) -> Option<Instant> {
            (self.open > 0).then(Instant::now)
        }

        fn decide(&mut self, term: u64) -> bool {
            self.open = 0;
            *self.looks.lock().unwrap() = 0;
            self.calls.send(format!("decide in {term}")).unwrap();
            true
        }

        async fn woken(&mut self) {
            std::future::pending().await
        }
    }

    fn next(calls: &Receiver<String>) -> String {
        calls.recv_timeout(Duration::from_secs(30)).unwrap()
    }

    fn create(name: &str) -> Plan {
        let object = Object::new(kinds::of_manifest("v1", "Namespace").unwrap(), "", name);
        Write::new(Key::new("namespaces", "", name), Operation::Create(object)).into()
    }

    #[test]
    fn a_loop_decides_after_changes_sleeps_in_between_and_stops_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let replica = ReplicaHandle::open(&ReplicaConfig::first_member(dir.path(), "test")).unwrap();
        let (lead, leadership) = watch::channel(None);
        let (calls, received) = channel();
        let looks = Arc::new(Mutex::new(0));
        let stop = CancellationToken::new();
        let follower = PolicyLoop {
            name: "handler".to_owned(),
            replica: replica.clone(),
            leadership,
            stop: stop.clone(),
        };
        let mut handler = RecordingHandler {
            calls,
            open: 0,
            kept: 0,
            most: 3,
            looks: looks.clone(),
        };
        let thread = std::thread::spawn(move || follower.run(&mut handler));
        assert_eq!(next(&received), "start over");
        // It follows the state, and decides once its server leads.
        replica.commit_blocking(vec![create("a")]).unwrap();
        assert_eq!(next(&received), "take in");
        assert!(received.recv_timeout(Duration::from_millis(50)).is_err());
        lead.send_replace(Some(7));
        assert_eq!(next(&received), "decide in 7");
        replica.commit_blocking(vec![create("b")]).unwrap();
        assert_eq!(next(&received), "take in");
        assert_eq!(next(&received), "decide in 7");
        // It sleeps while nothing happens.
        std::thread::sleep(Duration::from_millis(300));
        assert!(*looks.lock().unwrap() <= 1, "it syncs once after a decision");
        // It resyncs once it has kept too much, and continues from there.
        for name in ["c", "d"] {
            replica.commit_blocking(vec![create(name)]).unwrap();
            assert_eq!(next(&received), "take in");
            assert_eq!(next(&received), "decide in 7");
            if name == "c" {
                assert_eq!(next(&received), "start over");
            }
        }
        stop.cancel();
        thread.join().unwrap();
    }
}
