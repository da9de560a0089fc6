//! Forks of the state: handles whose commits change only a copy in memory, and whose time can jump ahead.
use crate::{
    ReplicaHandle, ReplicaStatus, StateClock,
    driver::request::Request,
    published::{Batch, Publisher},
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Reason};
use sampan_state::{Command, Event, Store};
use std::{
    sync::{Arc, Weak, mpsc},
    time::Duration,
};

/// A copy of the state, with one member that always leads. It has no log and no peers, and ends with its last handle.
pub struct Fork {
    pub replica: ReplicaHandle,
    events: Arc<Mutex<Vec<Arc<Event>>>>,
}

impl ReplicaHandle {
    /// Returns a fork of a state of this replica. It shares the memory of all objects that it does not change.
    ///
    /// # Errors
    /// If its thread cannot be started.
    pub fn fork(&self, mut store: Store) -> Result<Fork, ApiError> {
        store.clear_history();
        let member = self.status().member;
        let status = ReplicaStatus {
            member,
            leader: member,
            term: Fork::TERM,
            voters: vec![member],
            ..ReplicaStatus::default()
        };
        let publisher = Publisher::new(store.snapshot(), status, Some(Fork::TERM));

        let (requests, receiver) = mpsc::sync_channel(crate::QUEUE_CAPACITY);
        let fork = Fork {
            replica: ReplicaHandle {
                requests,
                published: publisher.published.clone(),
                deliveries: Arc::default(),
                clock: Arc::new(StateClock::beginning_at(self.now_millis())),
                slow_disk: Weak::new(),
                snapshots: self.snapshots.clone(),
                keys: Default::default(),
                needed_level: Arc::default(),
            },
            events: Arc::default(),
        };

        let driver = Driver {
            store,
            publisher,
            clock: fork.replica.clock.clone(),
            events: fork.events.clone(),
        };

        let thread = std::thread::Builder::new().name("fork".to_owned());
        let started = thread.spawn(move || driver.run(receiver));
        started.map_err(|error| ApiError::unavailable(format!("the state cannot be forked: {error}")))?;
        Ok(fork)
    }
}

impl Fork {
    /// The term in which the member of a fork leads.
    pub const TERM: u64 = 1;

    /// Removes and returns the changes since the last call.
    pub fn take_changes(&self) -> Option<Batch> {
        let events = std::mem::take(&mut *self.events.lock());
        let revision = events.last()?.revision;
        Some(Batch { events, revision })
    }

    /// Lets time pass at once.
    pub fn advance(&self, by: Duration) {
        self.replica.clock.advance(by);
    }
}

struct Driver {
    store: Store,
    publisher: Publisher,
    clock: Arc<StateClock>,
    events: Arc<Mutex<Vec<Arc<Event>>>>,
}

impl Driver {
    fn run(mut self, requests: mpsc::Receiver<Request>) {
        for request in requests {
            match request {
                Request::Commit {
                    plans, origins, reply, ..
                } => {
                    let command = Command {
                        plans,
                        origins,
                        ..Command::default()
                    };
                    drop(reply.send(Ok(self.apply(command))));
                }
                Request::Blobs { keep, forget, reply } => {
                    self.apply(Command {
                        blobs: keep,
                        forget_blobs: forget,
                        ..Command::default()
                    });
                    drop(reply.send(Ok(())));
                }
                Request::Members { reply, .. } => {
                    drop(reply.send(Err(ApiError::new(Reason::Forbidden, "a fork has no members"))));
                }
                // The only member needs no barrier, and the other requests are about files and peers.
                _ => {}
            }
        }
    }

    fn apply(&mut self, mut command: Command) -> crate::Results {
        command.now_ms = self.clock.now();
        let applied = self.store.apply(self.store.applied() + 1, command);
        self.events.lock().extend(applied.events);
        let status = self.publisher.published.status.read().clone();
        let woken = self
            .publisher
            .publish(self.store.snapshot(), status, Some(Fork::TERM), true);
        woken.into_iter().for_each(|listener| listener.wake());
        applied.results
    }
}
