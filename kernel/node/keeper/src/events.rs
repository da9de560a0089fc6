//! The descriptors that a keeper waits for.
use rustix::{
    event::epoll::{self, EventData, EventFlags},
    fd::{AsFd, OwnedFd},
};

/// Source of an epoll event. Numbers are never used again, so a late event finds nothing.
#[derive(Clone, Copy)]
pub enum EventSource {
    /// `shim.sock`
    Socket,
    Signals,
    Peer(u64),
    /// The report of a new spare.
    Spare(u64),
    /// A listener of this pod.
    Listener(u64),
    /// The stdout (0) or stderr (1) of this pod.
    Output(u64, usize),
}

impl EventSource {
    pub fn encode(self) -> EventData {
        let (kind, number) = match self {
            EventSource::Socket => (0, 0),
            EventSource::Signals => (1, 0),
            EventSource::Peer(number) => (2, number),
            EventSource::Spare(number) => (3, number),
            EventSource::Listener(number) => (4, number),
            EventSource::Output(number, stream) => (5 + stream as u64, number),
        };
        EventData::new_u64(number << 3 | kind)
    }

    pub fn decode(data: EventData) -> EventSource {
        let number = data.u64() >> 3;
        match data.u64() & 7 {
            0 => EventSource::Socket,
            1 => EventSource::Signals,
            2 => EventSource::Peer(number),
            3 => EventSource::Spare(number),
            4 => EventSource::Listener(number),
            kind => EventSource::Output(number, (kind - 5) as usize),
        }
    }

    /// The connections of a pod that is awake are not the keeper's concern, and a spare reports once.
    pub fn flags(self) -> EventFlags {
        match self {
            EventSource::Listener(_) | EventSource::Spare(_) => EventFlags::IN | EventFlags::ONESHOT,
            _ => EventFlags::IN,
        }
    }

    pub fn watch(self, epoll: &OwnedFd, descriptor: impl AsFd) -> rustix::io::Result<()> {
        epoll::add(epoll, descriptor, self.encode(), self.flags())
    }
}
