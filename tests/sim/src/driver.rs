//! The simulated driver of a member, which works like that of `kernel/control/server`. It is divided into steps, and a crash
//! may occur between any two of them.
//!
//! Each round takes all inputs (messages, requests, a tick), and then persists, applies and answers until nothing is
//! left to do. Steps that wait for the disk take time, in which new inputs have to wait; only heartbeats pass.
mod round;

use crate::{
    ask::{Reply, Request},
    disk::Disk,
    fault::Fault,
    scenario::Scenario,
};
use bytes::Bytes;
use sampan_state::{
    Applied, Header, Heartbeats, Persisted, Replica, ReplicaError, Role, Snapshot, announce_state, decode_checkpoint,
    encode_checkpoint,
    eraftpb::{Message, MessageType},
};
use std::collections::{BTreeMap, VecDeque};

/// An input of a member.
#[derive(Clone, Debug)]
pub enum Input {
    Message(Box<Message>),
    Request(Request),
    Tick,
    /// The result of sending a snapshot to a member.
    SnapshotSent {
        to: u64,
        arrived: bool,
    },
}

/// A client's request that waits for an entry or an index.
struct Waiter {
    client: usize,
    number: u64,
    /// The number of its plans in the entry; `None` for a read.
    plans: Option<usize>,
}

/// A step of the driver.
enum Step {
    Output,
    Send(Vec<Message>),
    Checkpoint(u64, Bytes),
    Append(Persisted),
    Sync,
    Persisted,
    Applied(Vec<(Bytes, Applied)>),
    Publish,
}

/// The effect of a step outside of the driver.
pub enum Effect {
    Send(Box<Message>),
    Reply(usize, u64, Reply),
    /// These entries were added to the replica's log, and are to be written.
    Appended(Persisted),
    /// The replica was restored from a snapshot with this index and term.
    Restored(u64, u64),
    /// The replica applied entries up to the store's index.
    Applied,
    /// The replica met a scenario.
    Met(Scenario),
    /// The driver started to write a checkpoint in the background.
    CheckpointBegun,
    /// The driver waits for the disk.
    Wait,
    /// The driver has nothing left to do.
    Rest,
}

/// A running member.
pub struct Driver {
    pub id: u64,
    pub replica: Replica,
    pub published: Snapshot,
    pub inbox: VecDeque<Input>,
    /// Whether a turn is scheduled.
    pub busy: bool,
    steps: VecDeque<Step>,
    waiters: BTreeMap<u64, Vec<Waiter>>,
    /// Confirmed reads, with the index that must be applied before they are answered.
    reads: Vec<(u64, Waiter)>,
    /// Answers that wait until their results are published.
    answers: Vec<(usize, u64, Reply)>,
    led: bool,
    /// Whether the replica's last output had entries to write.
    wrote_entries: bool,
    clock_skew: u64,
    last_now: u64,
    /// The checkpoint that is being written, and the size of the log after the last one.
    checkpoint: Option<(u64, Bytes)>,
    checkpointed_bytes: usize,
    pub checkpoint_after: usize,
    fault: Fault,
}

impl Driver {
    pub fn new(id: u64, replica: Replica, fault: Fault, clock_skew: u64, checkpoint_after: usize) -> Self {
        let published = replica.store().snapshot();
        Driver {
            id,
            replica,
            published,
            inbox: VecDeque::new(),
            busy: false,
            steps: VecDeque::from([Step::Output]),
            waiters: BTreeMap::new(),
            reads: Vec::new(),
            answers: Vec::new(),
            led: false,
            wrote_entries: false,
            clock_skew,
            last_now: 0,
            checkpoint: None,
            checkpointed_bytes: 0,
            checkpoint_after,
            fault,
        }
    }

    /// Executes one step. `numbers` is a counter of numbers that no earlier run of this member has used.
    ///
    /// # Errors
    /// Fails if the replica cannot continue.
    pub fn step(&mut self, disk: &mut Disk, now: u64, numbers: &mut u64) -> Result<Vec<Effect>, ReplicaError> {
        let Some(step) = self.steps.pop_front() else {
            return Ok(self.begin_round(now, numbers));
        };
        match step {
            Step::Output => self.output(),
            Step::Send(messages) => Ok(messages.into_iter().map(Box::new).map(Effect::Send).collect()),
            Step::Checkpoint(index, bytes) => {
                if self.fault != Fault::ForgetCheckpoint {
                    disk.write_checkpoint(index, bytes);
                }
                Ok(vec![Effect::Wait])
            }
            Step::Append(record) => {
                let mut written = record;
                if self.fault == Fault::ForgetVote
                    && let Some(state) = &mut written.hard_state
                {
                    state.vote = 0;
                }
                disk.append(&written, (self.id + now).is_multiple_of(8));
                Ok(vec![Effect::Wait])
            }
            Step::Sync => {
                if self.fault != Fault::SkipSync {
                    disk.sync();
                }
                Ok(vec![Effect::Wait])
            }
            Step::Persisted => self.persisted(),
            Step::Applied(applied) => {
                for (context, applied) in applied {
                    self.gather_answers(&context, applied);
                }
                Ok(Vec::new())
            }
            Step::Publish => Ok(self.publish(disk)),
        }
    }

    /// Returns the heartbeats that pass while the driver waits for the disk; none if it does not.
    pub fn heartbeats(&self) -> Option<Heartbeats> {
        let next = self.steps.front();
        let waits = matches!(next, Some(Step::Append(_) | Step::Sync | Step::Persisted));
        waits.then(|| self.replica.heartbeats())
    }

    fn output(&mut self) -> Result<Vec<Effect>, ReplicaError> {
        let before = self.replica.store().applied();
        let Some(output) = self.replica.output()? else {
            self.steps.push_back(Step::Publish);
            return Ok(Vec::new());
        };
        for (context, index) in output.reads {
            let waiters = number_of(self.id, &context).and_then(|number| self.waiters.remove(&number));
            self.reads
                .extend(waiters.into_iter().flatten().map(|waiter| (index, waiter)));
        }
        let mut effects = Vec::new();
        let messages = self.with_states(output.messages);
        self.steps.push_back(Step::Send(messages));
        let early = self.fault == Fault::SendBeforePersist;
        if early {
            self.steps.push_back(Step::Persisted);
        }
        if output.took_state {
            let (header, bytes) = self.state();
            effects.push(Effect::Restored(header.index, header.term));
            debug_assert!(header.index >= before);
            self.steps.push_back(Step::Checkpoint(header.index, bytes));
        }
        self.wrote_entries = output.persist.as_ref().is_some_and(|record| !record.entries.is_empty());
        if let Some(record) = output.persist {
            effects.push(Effect::Appended(record.clone()));
            self.steps.push_back(Step::Append(record));
            self.steps.push_back(Step::Sync);
        }
        if !early {
            self.steps.push_back(Step::Persisted);
        }
        Ok(effects)
    }

    fn state(&self) -> (Header, Bytes) {
        let header = self.replica.header();
        let bytes: Vec<u8> = encode_checkpoint(&header, self.replica.store()).flatten().collect();
        (header, bytes.into())
    }

    /// Adds the state to messages that carry a snapshot.
    fn with_states(&self, mut messages: Vec<Message>) -> Vec<Message> {
        let bring = messages
            .iter_mut()
            .filter(|message| message.msg_type() == MessageType::MsgSnapshot);
        for message in bring {
            let (header, bytes) = self.state();
            announce_state(message, &header);
            message.mut_snapshot().data = bytes;
        }
        messages
    }

    /// Processes a message of another member. Invalid messages are ignored, as if they had been lost.
    fn receive(&mut self, message: Message) {
        if message.msg_type() != MessageType::MsgSnapshot {
            let _ = self.replica.step(message);
        } else if let Ok((store, header)) = decode_checkpoint(&message.get_snapshot().data) {
            let _ = self.replica.step_state(message, header, store);
        }
    }

    fn persisted(&mut self) -> Result<Vec<Effect>, ReplicaError> {
        let led = self.replica.role() == Role::Leader;
        let outcome = self.replica.persisted()?;
        let mut effects = vec![Effect::Applied];
        effects.extend(self.scenarios(led, &outcome.applied).map(Effect::Met));
        // A fault may have changed the order, in which case the remaining steps come later.
        let late = std::mem::take(&mut self.steps);
        if let Some(record) = outcome.persist {
            self.steps.push_back(Step::Append(record));
            self.steps.push_back(Step::Sync);
        }
        let messages = self.with_states(outcome.messages);
        self.steps.push_back(Step::Send(messages));
        self.steps.push_back(Step::Applied(outcome.applied));
        self.steps.extend(late);
        self.steps.push_back(Step::Output);
        Ok(effects)
    }

    /// Returns the scenarios of the entries that were just applied. `led` is whether the replica led before them.
    fn scenarios(&self, led: bool, applied: &[(Bytes, Applied)]) -> impl Iterator<Item = Scenario> + use<> {
        let results = applied.iter().flat_map(|(_, applied)| &applied.results);
        let mut errors = results.filter_map(|result| result.as_ref().err());
        // The words are those of the crate `raft`.
        let no_voter_left = errors.any(|error| error.message.contains("removed all voters"));
        // While it applies entries, a leader steps down only if it is no longer a voter.
        let stepped_down = led && self.replica.role() != Role::Leader;
        let removed = stepped_down && !self.replica.members().learners.contains(&self.id);
        let met = [
            no_voter_left.then_some(Scenario::NoVoterLeft),
            (removed && self.wrote_entries).then_some(Scenario::RemovedLeaderPersists),
            stepped_down.then_some(Scenario::RemovedLeaderStepsDown),
        ];
        met.into_iter().flatten()
    }

    fn gather_answers(&mut self, context: &[u8], mut applied: Applied) {
        if self.fault == Fault::AnswerLatest {
            let state = self.replica.store().snapshot();
            for committed in applied.results.iter_mut().flatten() {
                committed.objects = committed.keys.iter().map(|key| state.get(key)).collect();
            }
        }
        let waiting = number_of(self.id, context).and_then(|number| self.waiters.remove(&number));
        let mut results = applied.results.into_iter();
        for waiter in waiting.into_iter().flatten() {
            let reply = match waiter.plans {
                Some(count) => Reply::Committed(results.by_ref().take(count).collect()),
                // The state is added when it is published.
                None => Reply::Unknown,
            };
            self.answers.push((waiter.client, waiter.number, reply));
        }
    }

    /// Ends a round: publishes the applied state and answers the waiting requests.
    fn publish(&mut self, disk: &mut Disk) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.published = self.replica.store().snapshot();
        let applied = self.replica.store().applied();
        let ready = self.reads.extract_if(.., |(index, _)| *index <= applied);
        let ready = ready.map(|(_, waiter)| (waiter.client, waiter.number, Reply::Unknown));
        let answers: Vec<_> = self.answers.drain(..).chain(ready).collect();
        for (client, number, reply) in answers {
            let reply = match reply {
                Reply::Unknown => Reply::State(Box::new(self.published.clone())),
                reply => reply,
            };
            effects.push(Effect::Reply(client, number, reply));
        }
        let leads = self.replica.role() == Role::Leader;
        if self.led && !leads {
            for waiter in std::mem::take(&mut self.waiters).into_values().flatten() {
                effects.push(Effect::Reply(waiter.client, waiter.number, Reply::Unknown));
            }
        }
        self.led = leads;
        if self.checkpoint.is_none() && disk.log_bytes() >= self.checkpointed_bytes + self.checkpoint_after {
            let (header, bytes) = self.state();
            self.checkpoint = Some((header.index, bytes));
            effects.push(Effect::CheckpointBegun);
        }
        effects
    }

    /// Stores the checkpoint that was being written, and removes the log before it.
    pub fn checkpoint_done(&mut self, disk: &mut Disk) {
        if let Some((index, bytes)) = self.checkpoint.take() {
            disk.write_checkpoint(index, bytes);
            disk.forget();
            self.checkpointed_bytes = disk.log_bytes();
        }
    }
}

/// Returns the context of a proposal, which identifies the member and the proposal.
fn context(member: u64, numbers: &mut u64) -> Bytes {
    *numbers += 1;
    [member.to_le_bytes(), (*numbers - 1).to_le_bytes()].concat().into()
}

fn number_of(member: u64, context: &[u8]) -> Option<u64> {
    let (whose, number) = context.split_first_chunk::<8>()?;
    let number = u64::from_le_bytes(number.try_into().ok()?);
    (u64::from_le_bytes(*whose) == member).then_some(number)
}
