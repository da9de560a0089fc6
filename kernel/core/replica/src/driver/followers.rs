//! The leader's knowledge of its followers from their answers: which ones follow it, and which have a full disk.
use sampan_state::eraftpb::{Message, MessageType};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Time for which an answer counts: ten heartbeats.
const VALIDITY: Duration = Duration::from_secs(1);

/// The `priority` in the answers of a follower with a full disk. Raft reads this field only in requests for votes.
const NO_ROOM: i64 = -1;

fn is_answer(message: &Message) -> bool {
    matches!(
        message.msg_type(),
        MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse
    )
}

/// Marks an answer to the leader as coming from a member whose disk is full.
pub fn mark_full(message: &mut Message) {
    if is_answer(message) {
        message.priority = NO_ROOM;
    }
}

/// When each member last answered, and when it last reported a full disk. An answer sent during a slow write does not report a
/// full disk.
#[derive(Default)]
pub struct Followers {
    answered: BTreeMap<u64, Instant>,
    full: BTreeMap<u64, Instant>,
}

impl Followers {
    /// Records a received message.
    pub fn note(&mut self, message: &Message) {
        if is_answer(message) {
            let now = Instant::now();
            self.answered.insert(message.from, now);
            if message.priority == NO_ROOM {
                self.full.insert(message.from, now);
            }
        }
    }

    pub fn lacks_room(&self, member: u64) -> bool {
        self.full.get(&member).is_some_and(|at| at.elapsed() < VALIDITY)
    }

    /// Returns whether a member hears this one, answers, and has room.
    pub fn is_serving(&self, member: u64) -> bool {
        self.answered.get(&member).is_some_and(|at| at.elapsed() < VALIDITY) && !self.lacks_room(member)
    }

    /// Returns the members for which [`Followers::is_serving`] holds.
    pub fn serving(&self) -> Vec<u64> {
        let members = self.answered.keys().copied();
        members.filter(|member| self.is_serving(*member)).collect()
    }
}
