//! Heartbeats while the driver waits for the disk: they promise nothing that must be on disk first.
use super::{Replica, Role};
use raft::eraftpb::{Message, MessageType};

/// The heartbeats of a member at one moment. They are valid until the replica gets its next input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeats {
    member: u64,
    term: u64,
    leader: u64,
    /// The receivers of the leader's heartbeats; empty unless this member leads.
    followers: Vec<u64>,
}

impl Replica {
    pub fn heartbeats(&self) -> Heartbeats {
        let member = self.node.raft.id;
        let mut followers = Vec::new();
        if self.role() == Role::Leader {
            let members = self.node.raft.prs().iter().map(|(id, _)| *id);
            followers.extend(members.filter(|id| *id != member));
        }
        Heartbeats {
            member,
            term: self.term(),
            leader: self.leader(),
            followers,
        }
    }
}

impl Heartbeats {
    /// Returns whether there is none to send and none to answer.
    pub fn is_empty(&self) -> bool {
        self.followers.is_empty() && (self.leader == raft::INVALID_ID || self.leader == self.member)
    }

    /// Returns the leader's heartbeats; none unless this member leads. They carry no commit index, so the followers keep
    /// theirs.
    pub fn messages(&self) -> impl Iterator<Item = Message> {
        let heartbeat = move |to: &u64| self.message(MessageType::MsgHeartbeat, *to);
        self.followers.iter().map(heartbeat)
    }

    /// Returns the answer to a heartbeat of this member's leader; none to any other message. The leader may use it to
    /// confirm a read, so it must be made before the replica gets its next input.
    pub fn answer(&self, message: &Message) -> Option<Message> {
        let is_of_leader = self.leader != self.member && (message.from, message.term) == (self.leader, self.term);
        if !is_of_leader || message.msg_type() != MessageType::MsgHeartbeat {
            return None;
        }
        let mut answer = self.message(MessageType::MsgHeartbeatResponse, message.from);
        answer.context = message.context.clone();
        Some(answer)
    }

    fn message(&self, kind: MessageType, to: u64) -> Message {
        let mut message = Message {
            from: self.member,
            to,
            term: self.term,
            ..Message::default()
        };
        message.set_msg_type(kind);
        message
    }
}
