//! A replica without its thread and its timer: the test runs each round and each tick.
use crate::{
    ReplicaConfig, ReplicaHandle, Results, SendMessage,
    driver::{Driver, request::Request, slow_disk::SlowDisk},
    published::Publisher,
};
use sampan_api::{ApiError, Plan};
use std::{
    sync::{Arc, mpsc::Receiver},
    time::Duration,
};
use tokio::sync::oneshot;

/// What the replica's thread owns otherwise.
pub struct Stepped {
    pub driver: Driver,
    requests: Receiver<Request>,
    publisher: Publisher,
}

impl Stepped {
    /// Opens a replica whose disk never counts as stalled, however long the test takes.
    pub fn open(config: &ReplicaConfig, send_message: SendMessage) -> (ReplicaHandle, Self) {
        let mut driver = Driver::open(config, send_message).unwrap();
        driver.slow_disk = Arc::new(SlowDisk::new(driver.send_message.clone(), Duration::MAX));
        let (handle, requests, publisher) = ReplicaHandle::of(&driver);
        (
            handle,
            Stepped {
                driver,
                requests,
                publisher,
            },
        )
    }

    /// Handles the queued requests.
    pub fn round(&mut self) {
        self.driver.take_in(self.requests.try_iter());
        self.driver.finish_round(&self.publisher, false);
    }
}

/// Queues a commit, and returns the receiver of its answer.
pub fn propose(replica: &ReplicaHandle, plan: Plan) -> oneshot::Receiver<Result<Results, ApiError>> {
    let (reply, answer) = oneshot::channel();
    replica.requests.send(Request::commit(vec![plan], None, reply)).unwrap();
    answer
}
