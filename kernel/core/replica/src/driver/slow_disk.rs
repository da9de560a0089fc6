//! Heartbeats that other threads send and answer for the replica's thread.
//!
//! The replica's thread writes the log itself, because handing each write to another thread takes longer. So during a slow
//! write it neither sends nor answers heartbeats, and the other members would take this one for dead. Meanwhile a second
//! thread sends the leader's heartbeats, and the tasks that receive messages answer those of the leader. Once the write
//! has stalled, heartbeats end, so that another member leads, and the second thread sends this member's clients away.
//!
//! While the replica's thread is idle, those tasks also answer the heartbeats that confirm reads, which saves each read two
//! switches between threads.
use super::SendMessage;
use crate::stall::StallDetector;
use parking_lot::Mutex;
use sampan_state::{Heartbeats, eraftpb::Message};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{Builder, JoinHandle, sleep},
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// A write is slow after this time.
const SLOW: Duration = Duration::from_millis(50);

/// Interval of the leader's heartbeats, as Raft sends them.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A heartbeat goes to the replica's thread if none has for this time: it keeps Raft from an election.
const PASS_ON_INTERVAL: Duration = Duration::from_millis(20);

/// The write under way, and the heartbeats of the member meanwhile.
pub struct SlowDisk {
    send_message: Arc<SendMessage>,
    write: Mutex<Option<(Instant, Heartbeats)>>,
    /// The heartbeats while the replica's thread waits for input.
    idle: Mutex<Option<Heartbeats>>,
    /// When that thread was last woken for a heartbeat of a read.
    passed_on: Mutex<Instant>,
    /// The group has other members.
    has_peers: AtomicBool,
    pub stalls: StallDetector,
}

impl SlowDisk {
    pub fn new(send_message: Arc<SendMessage>, max_write: Duration) -> Self {
        SlowDisk {
            send_message,
            write: Mutex::new(None),
            idle: Mutex::new(None),
            passed_on: Mutex::new(Instant::now()),
            has_peers: AtomicBool::new(false),
            stalls: StallDetector::new(max_write),
        }
    }

    /// Runs a write. The heartbeats must be valid until it ends.
    pub fn during<T>(&self, heartbeats: Heartbeats, write: impl FnOnce() -> T) -> T {
        if heartbeats.is_empty() {
            return self.stalls.writing(write);
        }
        *self.write.lock() = Some((Instant::now(), heartbeats));
        let written = self.stalls.writing(write);
        *self.write.lock() = None;
        written
    }

    /// Runs the wait for input. The heartbeats must be valid until it ends.
    pub fn while_idle<T>(&self, heartbeats: Option<Heartbeats>, wait: impl FnOnce() -> T) -> T {
        *self.idle.lock() = heartbeats;
        let input = self.stalls.waiting(wait);
        *self.idle.lock() = None;
        input
    }

    /// Answers a heartbeat that confirms reads, if the replica's thread is idle. Returns whether it has: that thread does not
    /// need the message then. Holding the lock keeps it from taking input meanwhile, such as a request for its vote.
    pub fn confirm_read(&self, message: &Message) -> bool {
        let idle = self.idle.lock();
        let heartbeats = idle.as_ref().filter(|_| !message.context.is_empty());
        let Some(answer) = heartbeats.and_then(|heartbeats| heartbeats.answer(message)) else {
            return false;
        };
        let mut passed_on = self.passed_on.lock();
        if passed_on.elapsed() >= PASS_ON_INTERVAL {
            *passed_on = Instant::now();
            return false;
        }
        (self.send_message)(answer);
        true
    }

    /// Answers the heartbeats among received messages if the replica's thread cannot.
    pub fn answer(&self, received: &[Message]) {
        self.send(|heartbeats| {
            received
                .iter()
                .filter_map(|message| heartbeats.answer(message))
                .collect()
        });
    }

    /// Sends messages if a write is slow. Holding the lock keeps the write from ending meanwhile: the heartbeats are valid only
    /// until it ends.
    fn send(&self, messages: impl FnOnce(&Heartbeats) -> Vec<Message>) {
        let write = self.write.lock();
        if let Some((began, heartbeats)) = &*write
            && (SLOW..self.stalls.max_write).contains(&began.elapsed())
        {
            messages(heartbeats).into_iter().for_each(&**self.send_message);
        }
    }
}

/// The thread that sends the leader's heartbeats, and clears `has_leader` in a stall. It runs only in a group of several.
#[derive(Default)]
pub struct HeartbeatThread(Option<JoinHandle<()>>);

impl HeartbeatThread {
    /// Starts the thread, or lets it end. Called before the driver writes.
    pub fn keep(&mut self, disk: &Arc<SlowDisk>, has_peers: bool, has_leader: &watch::Sender<bool>) {
        disk.has_peers.store(has_peers, Ordering::Relaxed);
        if !has_peers || self.0.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        let disk = Arc::downgrade(disk);
        let has_leader = has_leader.clone();
        let run = move || {
            while let Some(disk) = disk.upgrade()
                && disk.has_peers.load(Ordering::Relaxed)
            {
                disk.send(|heartbeats| heartbeats.messages().collect());
                if disk.stalls.is_stalled() && has_leader.send_if_modified(std::mem::take) {
                    tracing::error!("the disk is stalled: clients and nodes are sent to the other servers");
                }
                drop(disk);
                sleep(HEARTBEAT_INTERVAL);
            }
        };
        match Builder::new().name("heartbeats".to_owned()).spawn(run) {
            Ok(thread) => self.0 = Some(thread),
            Err(error) => tracing::debug!(%error, "cannot start the thread for heartbeats"),
        }
    }
}
