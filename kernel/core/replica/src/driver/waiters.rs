//! Callers that wait for a proposal. A number travels with the proposal and comes back with its result.
use crate::Results;
use bytes::Bytes;
use sampan_api::ApiError;
use std::collections::HashMap;
use tokio::sync::oneshot;

/// A caller that waits for an entry.
pub enum PendingReply {
    /// Waits for the results of this many plans.
    Plans(usize, oneshot::Sender<Result<Results, ApiError>>),
    /// Waits until the entry is applied.
    Nothing(oneshot::Sender<Result<(), ApiError>>),
}

impl PendingReply {
    /// Returns whether the caller still waits.
    pub fn still_waits(&self) -> bool {
        match self {
            PendingReply::Plans(_, reply) => !reply.is_closed(),
            PendingReply::Nothing(reply) => !reply.is_closed(),
        }
    }

    /// Returns the answer for a caller that waits only for the entry to be applied.
    pub fn done(self) -> ReadyReply {
        match self {
            PendingReply::Plans(_, reply) => Box::new(move || drop(reply.send(Ok(Vec::new())))),
            PendingReply::Nothing(reply) => Box::new(move || drop(reply.send(Ok(())))),
        }
    }

    pub fn fail(self, error: &ApiError) {
        match self {
            PendingReply::Plans(_, reply) => drop(reply.send(Err(error.clone()))),
            PendingReply::Nothing(reply) => drop(reply.send(Err(error.clone()))),
        }
    }
}

/// An answer that is ready to be sent.
pub type ReadyReply = Box<dyn FnOnce()>;

/// All waiting callers.
pub struct Waiters {
    member: u64,
    next: u64,
    waiting: HashMap<u64, Vec<PendingReply>>,
}

impl Waiters {
    /// Creates an empty list for a member, whose proposals are numbered from `first`. It must be above all numbers of an
    /// earlier run, whose proposals may still be committed.
    pub fn new(member: u64, first: u64) -> Self {
        Waiters {
            member,
            next: first,
            waiting: HashMap::new(),
        }
    }

    /// Returns the context of the next proposal: the member and the number.
    pub fn context(&self) -> Bytes {
        [self.member.to_le_bytes(), self.next.to_le_bytes()].concat().into()
    }

    /// Adds the callers that wait for the proposal just made.
    pub fn wait(&mut self, waiters: Vec<PendingReply>) {
        self.waiting.insert(self.next, waiters);
        self.next += 1;
    }

    /// Removes and returns the callers that wait for the proposal with this context.
    pub fn take(&mut self, context: &[u8]) -> Vec<PendingReply> {
        let number = self.number_of(context);
        number
            .and_then(|number| self.waiting.remove(&number))
            .unwrap_or_default()
    }

    /// Returns the number in a context, if it is this member's.
    fn number_of(&self, context: &[u8]) -> Option<u64> {
        let (member, number) = context.split_first_chunk::<8>()?;
        let number = number.try_into().map(u64::from_le_bytes).ok()?;
        (u64::from_le_bytes(*member) == self.member).then_some(number)
    }

    /// Removes callers that have stopped waiting.
    pub fn prune(&mut self) {
        self.waiting
            .retain(|_, waiters| waiters.iter().any(PendingReply::still_waits));
    }

    /// Appends the answers for the callers of a proposal. The results are in the order of their plans.
    pub fn answer(&mut self, context: &[u8], results: Results, answers: &mut Vec<ReadyReply>) {
        let mut results = results.into_iter();
        for waiter in self.take(context) {
            match waiter {
                PendingReply::Plans(count, reply) => {
                    let own: Results = results.by_ref().take(count).collect();
                    answers.push(Box::new(move || drop(reply.send(Ok(own)))));
                }
                PendingReply::Nothing(reply) => answers.push(Box::new(move || drop(reply.send(Ok(()))))),
            }
        }
    }

    /// Fails all waiting callers.
    pub fn fail_all(&mut self, error: &ApiError) {
        self.waiting
            .drain()
            .flat_map(|(_, waiters)| waiters)
            .for_each(|waiter| waiter.fail(error));
    }
}
