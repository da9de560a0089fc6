//! The driver's requests that concern other members: their messages, changes of members, and received states.
use super::{
    Driver,
    request::Request,
    reserve::{Space, is_deletion},
    waiters::PendingReply,
};
use crate::{ReplicaStatus, deliveries::Delivery};
use sampan_api::ApiError;
use sampan_state::{
    Command, Role, Snapshot,
    eraftpb::{Entry, EntryType, Message, MessageType},
};
use std::time::{Duration, Instant};

/// Approximate size of an entry without its data.
const ENTRY: usize = 64;

/// Minimum interval between two transfers of leadership because of a full disk: all members' disks may be full.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

impl Driver {
    /// Handles a request that is neither a write nor a read of a client.
    pub fn handle_group_request(&mut self, request: Request) {
        match request {
            Request::Step(messages) => {
                for message in messages {
                    self.step(message);
                }
            }
            Request::StepState(came) => {
                let (message, header, store, file) = *came;
                match self.replica.step_state(message, header, store) {
                    Ok(true) => self.received = Some(file),
                    Ok(false) => {}
                    Err(error) => tracing::debug!(%error, "cannot use a member's state"),
                }
            }
            Request::TransferLeadership(member) => self.replica.transfer_leader(member),
            Request::Members { change, reply } => {
                let waiter = PendingReply::Plans(1, reply);
                match self.replica.propose_members(self.waiters.context(), change) {
                    Ok(()) => self.waiters.wait(vec![waiter]),
                    Err(error) => waiter.fail(&ApiError::unavailable(format!("not now: {error}"))),
                }
            }
            Request::Trim(old) => self.trim(old),
            Request::Checkpoint => self.checkpoint_now(),
            Request::State { reply } => {
                let _ = reply.send(Ok((self.replica.header(), self.replica.store().clone())));
            }
            Request::Commit { .. } | Request::Blobs { .. } | Request::Barrier { .. } | Request::Shutdown { .. } => {}
        }
    }

    /// Reports to Raft which messages were lost, and which states have arrived.
    pub(crate) fn take_deliveries(&mut self) {
        for delivery in self.deliveries.take() {
            match delivery {
                Delivery::Lost(to) => self.replica.unreachable(to),
                Delivery::State { to, arrived } => self.replica.state_sent(to, arrived),
            }
        }
    }

    fn step(&mut self, mut message: Message) {
        self.followers.note(&message);
        self.outbox.note(&message, Instant::now());
        if message.msg_type() == MessageType::MsgPropose && self.replica.role() == Role::Leader {
            // Members' clocks differ, so the leader stamps the command. The leader's log must have room for it.
            let now = self.timing.stamp(&self.replica);
            let mut bytes = 0;
            for entry in message.entries.iter_mut().filter(|entry| !entry.data.is_empty()) {
                if entry.entry_type() == EntryType::EntryNormal {
                    entry.data = Command::stamped(&entry.data, now);
                    bytes += entry.data.len();
                }
            }
            // The proposer gets no answer and retries; it gets the error if it becomes the leader itself, or sends the
            // request here.
            let deletes = |state: &Snapshot| {
                let decode = |entry: &Entry| Command::decode(entry.data.clone()).ok();
                let mut commands = message.entries.iter().filter_map(decode);
                commands.any(|command| is_deletion(&command, state))
            };
            if self.prepare(bytes, deletes).is_err() {
                return;
            }
        }

        // Any entry may use the reserve, since a deletion may follow it. Without room the entries are dropped; the leader sends
        // them again until there is room.
        if message.msg_type() == MessageType::MsgAppend && !message.entries.is_empty() {
            let bytes = message.entries.iter().map(|entry| entry.data.len() + ENTRY).sum();
            if self.reserve_space(bytes, Space::Ordinary).is_err() && self.reserve_space(bytes, Space::Reserve).is_err()
            {
                return;
            }
        }

        let from = message.from;
        // A heartbeat's commit index is one that this member has confirmed.
        let has_lost_entries = message.msg_type() == MessageType::MsgHeartbeat
            && message.term >= self.replica.term()
            && message.commit > self.replica.last_index();
        if has_lost_entries {
            // This is an older log, whose last entries may have been replaced since.
            message.commit = 0;
        }

        if let Err(error) = self.replica.step(message) {
            tracing::debug!(from, %error, "cannot use a member's message");
        }
        if has_lost_entries {
            self.ask_for_lost_entries();
        } else if from == self.replica.leader() && self.no_room.is_none() {
            // Without room this member does not follow the state, so its clients and nodes need another server.
            self.leader.record_contact();
        }
    }

    /// Makes the leader append an empty entry: it notices that a member lacks confirmed entries only when it sends a new one.
    fn ask_for_lost_entries(&mut self) {
        if self.group_log.lost_entries(&self.replica) {
            self.propose(Command::default(), Vec::new());
        }
    }

    /// Returns the member to hand leadership to because of a full disk; none unless this member leads.
    pub(crate) fn successor(&self) -> Option<u64> {
        let mut progress = self.replica.progress();
        progress.retain(|progress| !self.followers.lacks_room(progress.member));
        let status = ReplicaStatus {
            member: self.config.member,
            voters: self.replica.members().voters.clone(),
            progress,
            ..ReplicaStatus::default()
        };
        status.transfer_target()
    }

    /// Transfers leadership because the disk is full here.
    pub(crate) fn transfer_leadership(&mut self) {
        if self.handed_over.is_some_and(|at| at.elapsed() < TRANSFER_INTERVAL) {
            return;
        }
        if let Some(transfer_target) = self.successor() {
            tracing::warn!(to = transfer_target, "the disk is full: transferring leadership");
            self.handed_over = Some(Instant::now());
            self.replica.transfer_leader(transfer_target);
        }
    }
}
