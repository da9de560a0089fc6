//! One member of the Raft group, without I/O. Inputs are ticks, messages and proposals; outputs are records to persist,
//! messages to send and the results of applied entries.
mod committed;
mod heartbeats;

pub use committed::DecodedEntry;
pub use heartbeats::Heartbeats;

use crate::{
    checkpoint::Header,
    command::Command,
    election::{ELECTION_TICKS, Settings, Timeouts},
    log::{Log, Persisted, Recovered},
    store::{Applied, Store},
};
use bytes::Bytes;
use raft::{
    Config, RawNode, SnapshotStatus, StateRole,
    eraftpb::{ConfChangeV2, ConfState, Entry, EntryType, Message, MessageType, SnapshotMetadata},
};
use sampan_api::{ApiError, Revision};
use std::collections::{BTreeMap, VecDeque};

const HEARTBEAT_TICKS: usize = 2;

/// For this many ticks after its last message a member counts as catching up: reading a large snapshot takes a while.
const CATCH_UP_TIMEOUT_TICKS: u64 = 1200;

/// A new commit index gets a record of its own after this many ticks without another record.
const COMMIT_RECORD_TICKS: u64 = 20;

/// [`Replica::trim_memory`] keeps entries of this fraction of the state's size.
const LOG_STATE_DIVISOR: u64 = 8;

/// Bytes of entries in one message to a follower.
const MESSAGE_BYTES: u64 = 1 << 20;

/// An error after which a replica cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    #[error("the log is inconsistent: {0}")]
    Log(String),
    #[error(transparent)]
    Entry(ApiError),
}

/// The Raft role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Candidate,
    Follower,
}

/// Work for the driver, in this order: send `messages`, persist `persist` (if any, with a sync), call
/// [`Replica::persisted`].
#[derive(Debug, Default)]
pub struct Output {
    /// May be sent before anything is on disk.
    pub messages: Vec<Message>,
    pub persist: Option<Persisted>,
    /// The replica has adopted the snapshot passed to [`Replica::step_state`]. It must be the newest checkpoint on disk
    /// before the rest is persisted.
    pub took_state: bool,
    /// For each confirmed [`Replica::read_index`] its context, and the index to wait for. A state at that index or
    /// later includes everything that any member acknowledged before the read was requested.
    pub reads: Vec<(Bytes, u64)>,
}

/// The result of applying entries after the output was persisted.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Set if the members changed: must be synced to disk before `messages` are sent. A member that forgot the others
    /// could elect itself.
    pub persist: Option<Persisted>,
    pub messages: Vec<Message>,
    /// For each applied entry the context of its proposal and the result.
    pub applied: Vec<(Bytes, Applied)>,
}

/// The replication progress of a member, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub member: u64,
    /// The last entry that it has confirmed.
    pub matched: u64,
    /// Whether a message from it has arrived recently.
    pub active: bool,
}

/// A member of the group with its state machine.
pub struct Replica {
    node: RawNode<Log>,
    store: Store,
    ready: Option<raft::Ready>,
    /// A received snapshot that Raft will adopt next.
    received: Option<(Header, Store)>,
    /// Index, term and command of each entry that this member proposed as leader and that is not applied yet, so that
    /// it need not be decoded.
    own: VecDeque<(u64, u64, Command)>,
    /// Bytes of entries to keep, and the limit while a follower catches up.
    kept_bytes: usize,
    held_bytes: usize,
    timeouts: Timeouts,
    /// Ticks so far, and the tick of each member's last message.
    ticks: u64,
    heard: BTreeMap<u64, u64>,
    /// The commit index in the last record.
    recorded_commit: u64,
    /// The tick from which a newer commit index gets a record of its own.
    commit_record_due: u64,
}

impl Replica {
    /// Continues from the data on disk.
    ///
    /// # Errors
    /// `Log` if entries are missing.
    pub fn new(id: u64, store: Store, recovered: Recovered, settings: Settings) -> Result<Self, ReplicaError> {
        let config = Config {
            id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: store.applied(),
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: 256,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let node = RawNode::new(
            &config,
            Log::new(recovered).map_err(|gap| ReplicaError::Log(gap.to_string()))?,
            &slog::Logger::root(slog::Discard, slog::o!()),
        )?;

        let mut replica = Replica {
            recorded_commit: node.store().hard_state().commit,
            commit_record_due: COMMIT_RECORD_TICKS,
            node,
            store,
            ready: None,
            received: None,
            own: VecDeque::new(),
            kept_bytes: settings.kept_bytes,
            held_bytes: settings.held_bytes,
            timeouts: Timeouts::new(settings.seed),
            ticks: 0,
            heard: BTreeMap::new(),
        };
        replica.timeouts.keep(&mut replica.node);

        if replica.node.store().members.voters == [id] {
            // The only voter need not wait for an election timeout.
            replica.node.campaign()?;
            replica.timeouts.keep(&mut replica.node);
        }
        Ok(replica)
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn role(&self) -> Role {
        match self.node.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower => Role::Follower,
        }
    }

    /// Returns the leader's id; 0 if it is unknown.
    pub fn leader(&self) -> u64 {
        self.node.raft.leader_id
    }

    pub fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// Returns the term in which this member leads, once it has applied everything that was committed before that term.
    pub fn leads(&self) -> Option<u64> {
        let term = self.term();
        let caught_up = || self.node.raft.raft_log.term(self.store.applied()) == Ok(term);
        (self.role() == Role::Leader && caught_up()).then_some(term)
    }

    /// Returns the index of the last log entry.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// Returns the time of the newest command in the log or in the state. Members' clocks differ, so a new leader
    /// continues from this time.
    pub fn last_time(&self) -> u64 {
        let commands = |entry: &&Entry| entry.entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
        let newest = self.node.store().all().rev().find(commands);
        let logged = newest.and_then(|entry| Command::time_of(&entry.data));
        logged.unwrap_or(self.store.newest_time())
    }

    pub fn members(&self) -> &ConfState {
        &self.node.store().members
    }

    /// Advances the time by one tick.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.node.tick();
        self.timeouts.keep(&mut self.node);
    }

    /// Processes a message of another member.
    ///
    /// # Errors
    /// If Raft rejects it; the message then counts as lost.
    pub fn step(&mut self, mut message: Message) -> Result<(), ReplicaError> {
        self.heard.insert(message.from, self.ticks);
        if message.msg_type() == MessageType::MsgHeartbeat {
            // A member that lost the end of its log to a bad disk receives a commit index that it has confirmed but no
            // longer has. It reports this when the next entries arrive, and then receives the missing ones.
            message.commit = message.commit.min(self.last_index());
        }
        let stepped = self.node.step(message);
        self.timeouts.keep(&mut self.node);
        Ok(stepped?)
    }

    /// Processes a snapshot of another member and the message it came with (`MsgSnapshot`). Returns whether it will be
    /// adopted: of several the last one, if it is newer than this member's state.
    ///
    /// # Errors
    /// As [`Replica::step`], and if the message belongs to another snapshot.
    pub fn step_state(&mut self, message: Message, header: Header, store: Store) -> Result<bool, ReplicaError> {
        let index = message.get_snapshot().get_metadata().index;
        if index != header.index || header.cluster != self.store.cluster() {
            return Err(ReplicaError::Log(format!(
                "the message announces a snapshot of this cluster at index {index}, but the snapshot is of {} at index {}",
                header.cluster, header.index
            )));
        }
        self.step(message)?;
        let pending = self.node.raft.raft_log.unstable.snapshot.as_ref();
        let taken = pending.is_some_and(|pending| pending.get_metadata().index == index);
        if taken {
            self.received = Some((header, store));
        }
        Ok(taken)
    }

    /// Proposes a command; its result is returned with `context`. A follower forwards it to the leader in a message,
    /// which must not be delivered twice: a command without a key would be applied twice.
    ///
    /// # Errors
    /// If no leader is known, or too many proposals are pending.
    pub fn propose(&mut self, context: Bytes, command: Command) -> Result<(), ReplicaError> {
        let encoded = command.encode();
        self.propose_encoded(context, command, encoded)
    }

    /// Like [`Replica::propose`], for a command that is already encoded.
    ///
    /// # Errors
    /// As [`Replica::propose`].
    pub fn propose_encoded(&mut self, context: Bytes, command: Command, encoded: Bytes) -> Result<(), ReplicaError> {
        self.node.propose(context.into(), encoded.into())?;
        if self.role() == Role::Leader && command.is_plain() {
            // Index and term identify an entry.
            self.own.push_back((self.last_index(), self.term(), command));
        }
        Ok(())
    }

    /// Proposes a membership change.
    ///
    /// # Errors
    /// If this member is not the leader. An impossible change, such as removing the last voter, is refused when it is
    /// applied.
    pub fn propose_members(&mut self, context: Bytes, change: ConfChangeV2) -> Result<(), ReplicaError> {
        Ok(self.node.propose_conf_change(context.to_vec(), change)?)
    }

    /// Requests the index that a read must wait for to be linearizable, without a log entry. The answer comes in
    /// [`Output::reads`] with the context, which must be unique in the group. None comes if there is no leader, the
    /// leader is new, or a message is lost: retry after a while.
    pub fn read_index(&mut self, context: Bytes) {
        self.node.read_index(context.to_vec());
    }

    /// Reports that a message to a member could not be sent.
    pub fn unreachable(&mut self, member: u64) {
        self.node.report_unreachable(member);
    }

    /// Reports whether a snapshot (`MsgSnapshot`) reached a member. Must be called for each snapshot: until then
    /// nothing else is sent to that member.
    pub fn state_sent(&mut self, member: u64, arrived: bool) {
        let status = if arrived {
            SnapshotStatus::Finish
        } else {
            SnapshotStatus::Failure
        };
        self.node.report_snapshot(member, status);
    }

    /// Returns the progress of all members; empty unless this member leads.
    pub fn progress(&self) -> Vec<Progress> {
        if self.role() != Role::Leader {
            return Vec::new();
        }
        let mut known: Vec<Progress> = self
            .node
            .raft
            .prs()
            .iter()
            .map(|(member, progress)| Progress {
                member: *member,
                matched: progress.matched,
                active: *member == self.node.raft.id || self.was_heard(*member, ELECTION_TICKS as u64),
            })
            .collect();
        known.sort_by_key(|progress| progress.member);
        known
    }

    /// Returns whether a message from a member arrived in the last `ticks` ticks. Raft's own `recent_active` is reset
    /// at each quorum check, so all members would seem inactive for a moment.
    fn was_heard(&self, member: u64, ticks: u64) -> bool {
        let heard = self.heard.get(&member);
        heard.is_some_and(|tick| self.ticks - tick <= ticks)
    }

    /// Returns the other voters of which no message has arrived in the last `ticks` ticks. A member without a leader asks
    /// all voters for their votes, and a follower hears its leader alone.
    pub fn silent_voters(&self, ticks: u64) -> Vec<u64> {
        let others = self.members().voters.iter().filter(|id| **id != self.node.raft.id);
        others.filter(|id| !self.was_heard(**id, ticks)).copied().collect()
    }

    /// Drops applied entries: they are on disk, and a follower that lacks them receives a snapshot. Entries that an
    /// active follower still lacks are kept longer; otherwise none would ever catch up under a high write load.
    pub fn trim_log(&mut self, kept_bytes: usize) {
        let bytes = self.node.store().bytes();
        if bytes <= kept_bytes {
            return;
        }
        let held = self.furthest_behind().filter(|_| bytes <= self.held_bytes);
        let index = self.store.applied().min(held.unwrap_or(u64::MAX));
        self.node.mut_store().trim(index, kept_bytes);
    }

    /// Frees what a burst of writes has left: the events up to a revision that is old, and entries that cost more to keep
    /// than a snapshot costs to send.
    pub fn trim_memory(&mut self, old: Revision) {
        self.store.state.expire_history(old);
        self.trim_log(usize::try_from(self.store.bytes() / LOG_STATE_DIVISOR).unwrap_or(usize::MAX));
        self.node.mut_store().shrink();
    }

    /// Returns the lowest index confirmed by a recently active member; `None` unless this member leads.
    fn furthest_behind(&self) -> Option<u64> {
        let others = self.node.raft.prs().iter().filter(|_| self.role() == Role::Leader);
        let heard = others.filter(|(member, _)| self.was_heard(**member, CATCH_UP_TIMEOUT_TICKS));
        heard.map(|(_, progress)| progress.matched).min()
    }

    /// Transfers leadership to another member.
    pub fn transfer_leader(&mut self, to: u64) {
        self.node.transfer_leader(to);
    }

    /// Returns the pending work, if any. [`Replica::persisted`] must be called once it is done.
    ///
    /// # Errors
    /// If Raft adopts a snapshot that was not passed to [`Replica::step_state`].
    pub fn output(&mut self) -> Result<Option<Output>, ReplicaError> {
        if !self.node.has_ready() {
            return Ok(self.record_commit());
        }

        let mut ready = self.node.ready();
        let reads = ready.take_read_states().into_iter();
        let mut output = Output {
            messages: ready.take_messages(),
            reads: reads.map(|read| (read.request_ctx.into(), read.index)).collect(),
            ..Output::default()
        };

        if !ready.snapshot().is_empty() {
            let metadata = ready.snapshot().get_metadata();
            let received = self.received.take();
            let (_, store) = received
                .filter(|(header, _)| header.index == metadata.index)
                .ok_or_else(|| ReplicaError::Log(format!("the snapshot at index {} is missing", metadata.index)))?;
            self.store = store;
            self.node.mut_store().restore(metadata);
            output.took_state = true;
        }

        if let Some(hard_state) = ready.hs() {
            self.node.mut_store().set_hard_state(hard_state.clone());
        }
        self.node.mut_store().append(ready.entries());
        // A new commit index alone needs no sync now: after a restart the leader tells it again.
        if ready.must_sync() {
            output.persist = Some(self.record(ready.entries().clone()));
        }

        self.ready = Some(ready);
        Ok(Some(output))
    }

    /// Returns the next record. Each has the term, the vote and the commit index, so the driver may delete older ones.
    fn record(&mut self, entries: Vec<Entry>) -> Persisted {
        let hard_state = self.node.store().hard_state().clone();
        self.recorded_commit = hard_state.commit;
        self.commit_record_due = self.ticks + COMMIT_RECORD_TICKS;
        Persisted {
            entries,
            hard_state: Some(hard_state),
        }
    }

    /// Puts a new commit index into the next output, for a shutdown.
    pub fn record_commit_now(&mut self) {
        self.commit_record_due = 0;
    }

    /// Records the commit index once writes pause. Otherwise a member that restarts would check tokens and rights without the
    /// last write, however old, until it hears a leader. The only voter commits its whole log when it starts.
    fn record_commit(&mut self) -> Option<Output> {
        let is_due =
            self.node.store().hard_state().commit > self.recorded_commit && self.ticks >= self.commit_record_due;
        (is_due && self.members().voters != [self.node.raft.id]).then(|| Output {
            persist: Some(self.record(Vec::new())),
            ..Output::default()
        })
    }

    /// Reports that the output is on disk, and applies committed entries.
    ///
    /// # Errors
    /// If a committed entry cannot be decoded.
    pub fn persisted(&mut self) -> Result<Outcome, ReplicaError> {
        let Some(mut ready) = self.ready.take() else {
            return Ok(Outcome::default());
        };
        let members = self.members().clone();
        let mut outcome = Outcome {
            messages: ready.take_persisted_messages(),
            ..Outcome::default()
        };
        let mut committed = ready.take_committed_entries();
        // Must precede applying: a leader that has applied its own removal no longer counts for the entries it
        // persisted.
        let mut light = self.node.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            self.node.mut_store().set_commit(commit);
        }
        outcome.messages.append(&mut light.take_messages());
        committed.append(&mut light.take_committed_entries());
        self.apply_all(committed, &mut outcome)?;
        self.node.advance_apply();
        self.node.mut_store().applied = self.store.applied();
        self.trim_log(self.kept_bytes);
        self.step_down_if_removed();
        if *self.members() != members {
            outcome.persist = Some(self.record(Vec::new()));
        }
        Ok(outcome)
    }

    /// Returns the header for a checkpoint of the current state.
    pub fn header(&self) -> Header {
        let index = self.store.applied();
        Header {
            cluster: self.store.cluster().to_owned(),
            index,
            term: raft::Storage::term(self.node.store(), index).unwrap_or_default(),
            members: Some(self.members().clone()),
            revision: self.store.snapshot().revision(),
            compacted: self.store.snapshot().compacted(),
        }
    }
}

/// Changes a `MsgSnapshot` message to announce the state with this header, which may be newer than the one that the
/// message was created for.
pub fn announce_state(message: &mut Message, header: &Header) {
    message.mut_snapshot().metadata = Some(SnapshotMetadata {
        conf_state: header.members.clone(),
        index: header.index,
        term: header.term,
    });
}
