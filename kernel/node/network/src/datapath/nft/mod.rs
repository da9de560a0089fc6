//! A netlink client for nf_tables: messages, expressions, and transactions.
//!
//! The constants are from Linux's `include/uapi/linux/netfilter/nf_tables.h` and `nfnetlink.h`.
mod batch;
mod dropping;
pub(super) mod expression;
mod message;
mod query;
mod queue;
pub(super) mod set;
mod socket;

pub(super) use batch::{Batch, Hook, HookPoint};
pub(crate) use dropping::{DroppingChain, dropping_chains};
pub(super) use expression::{Expression, Register, Verdict};
pub(super) use message::{Bytes, F_DUMP, attribute};
pub(crate) use queue::PacketQueue;
pub(super) use set::{Element, SetKind};
pub(super) use socket::{Refusal, SendError, Socket};
