//! A command: the content of one Raft entry, its encoding, and the result of each of its plans.
use bytes::Bytes;
use prost::Message;
use sampan_api::{ApiError, Key, MAX_OBJECT_BYTES, Object, Operation, Plan, Revision, Write, rpc};
use std::sync::Arc;

/// The version of the encoding; any other is refused.
const VERSION: u32 = 1;

/// The content of one Raft entry. Its plans succeed or fail independently of each other.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Command {
    /// The proposer's clock, in milliseconds of Unix time; the only time the state machine knows.
    pub now_ms: u64,
    pub plans: Vec<Plan>,
    /// Blobs to store, by their SHA-256.
    pub blobs: Vec<Bytes>,
    /// Digests of blobs to remove.
    pub forget_blobs: Vec<String>,
    /// Removes events up to this revision; 0 removes none.
    pub compact_to: Revision,
    /// Plans that were committed under this key are not committed again; empty for no such check.
    pub idempotency_key: String,
    /// The authors of the plans, in their order. The state does not depend on them, so an older server may skip them.
    pub origins: Vec<Authored>,
}

/// The author of some consecutive plans of a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Authored {
    pub plans: usize,
    pub origin: Option<Arc<rpc::Origin>>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedAuthored {
    #[prost(uint64, tag = "1")]
    plans: u64,
    #[prost(message, optional, tag = "2")]
    origin: Option<rpc::Origin>,
}

impl From<&Authored> for EncodedAuthored {
    fn from(authored: &Authored) -> Self {
        EncodedAuthored {
            plans: authored.plans as u64,
            origin: authored.origin.as_deref().cloned(),
        }
    }
}

impl From<EncodedAuthored> for Authored {
    fn from(encoded: EncodedAuthored) -> Self {
        Authored {
            plans: usize::try_from(encoded.plans).unwrap_or(usize::MAX),
            origin: encoded.origin.map(Arc::new),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
struct EncodedCommand {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    now_ms: u64,
    #[prost(message, repeated, tag = "3")]
    plans: Vec<rpc::Plan>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    blobs: Vec<Bytes>,
    #[prost(string, repeated, tag = "5")]
    forget_blobs: Vec<String>,
    #[prost(uint64, tag = "6")]
    compact_to: u64,
    #[prost(string, tag = "7")]
    idempotency_key: String,
    #[prost(message, repeated, tag = "8")]
    origins: Vec<EncodedAuthored>,
}

/// The time field of [`EncodedCommand`], as a message of its own.
#[derive(Clone, PartialEq, Message)]
struct Time {
    #[prost(uint64, tag = "2")]
    now_ms: u64,
}

impl Command {
    /// Adds plans with their authors. Consecutive plans that share their origin also do so in the log and in their events.
    pub fn append(&mut self, plans: Vec<Plan>, origins: Vec<Authored>) {
        self.plans.extend(plans);
        // A comparison of the texts would cost a write more than all else that its origin does.
        let address = |authored: &Authored| authored.origin.as_ref().map(Arc::as_ptr);
        for next in origins {
            match self.origins.last_mut() {
                Some(last) if address(last) == address(&next) => last.plans += next.plans,
                _ => self.origins.push(next),
            }
        }
    }

    /// Encodes the command for the log.
    pub fn encode(&self) -> Bytes {
        let wire = EncodedCommand {
            version: VERSION,
            now_ms: self.now_ms,
            plans: self.plans.iter().map(rpc::Plan::from).collect(),
            blobs: self.blobs.clone(),
            forget_blobs: self.forget_blobs.clone(),
            compact_to: self.compact_to,
            idempotency_key: self.idempotency_key.clone(),
            origins: self.origins.iter().map(EncodedAuthored::from).collect(),
        };
        wire.encode_to_vec().into()
    }

    /// Returns whether the encoded command is certain to decode to the same command. This excludes patches, which may
    /// be nested too deeply, and objects that may be too large as JSON, which takes up to six bytes for one.
    pub(crate) fn is_plain(&self) -> bool {
        let plain = |write: &Write| match &write.operation {
            Operation::Create(object) | Operation::Replace(object) | Operation::ReplaceStatus(object) => {
                6 * object.footprint() <= MAX_OBJECT_BYTES
            }
            Operation::Merge(_) | Operation::MergeStatus(_) => false,
            Operation::Delete(_) | Operation::Bind(_) => true,
        };
        self.plans.iter().flat_map(|plan| &plan.writes).all(plain)
    }

    /// Returns the encoded command with the leader's time. The field is appended: of a protobuf field that occurs twice
    /// the last value counts.
    pub fn stamped(encoded: &[u8], now_ms: u64) -> Bytes {
        [encoded, Time { now_ms }.encode_to_vec().as_slice()].concat().into()
    }

    /// Returns the time of an encoded command without decoding the rest.
    pub(crate) fn time_of(encoded: &[u8]) -> Option<u64> {
        Time::decode(encoded).ok().map(|time| time.now_ms)
    }

    /// Decodes the output of [`Command::encode`].
    ///
    /// # Errors
    /// `Internal` if the bytes are not a command or have another version; the error of the first plan that cannot be
    /// read.
    pub fn decode(bytes: Bytes) -> Result<Self, ApiError> {
        let (command, refused) = Self::read(bytes)?;
        refused.into_iter().next().map_or(Ok(command), |(_, error)| Err(error))
    }

    /// Like [`Command::decode`], but replaces plans that cannot be read (an object is too large) by empty ones and
    /// returns their positions and errors: one bad plan must not fail the plans that were committed together with it.
    pub(crate) fn read(bytes: Bytes) -> Result<(Self, Vec<(usize, ApiError)>), ApiError> {
        let wire =
            EncodedCommand::decode(bytes).map_err(|e| ApiError::internal(format!("a log entry is damaged: {e}")))?;
        if wire.version != VERSION {
            let message = format!(
                "a log entry has version {}, but this build reads version {VERSION}: start the build that wrote it",
                wire.version
            );
            return Err(ApiError::internal(message));
        }
        let mut refused = Vec::new();
        let plan = |(at, plan)| {
            Plan::try_from(plan).unwrap_or_else(|error| {
                refused.push((at, error));
                Plan::default()
            })
        };
        let command = Command {
            now_ms: wire.now_ms,
            plans: wire.plans.iter().enumerate().map(plan).collect(),
            blobs: wire.blobs,
            forget_blobs: wire.forget_blobs,
            compact_to: wire.compact_to,
            idempotency_key: wire.idempotency_key,
            origins: wire.origins.into_iter().map(Authored::from).collect(),
        };
        Ok((command, refused))
    }
}

/// The result of a committed plan.
#[derive(Clone, Debug, PartialEq)]
pub struct Committed {
    /// The cluster's revision after the plan; unchanged if the plan changed nothing.
    pub revision: Revision,
    /// The keys written, with generated names.
    pub keys: Vec<Key>,
    /// The objects as written; `None` for those that were deleted. Empty for a repeated command whose objects have left the
    /// history.
    pub objects: Vec<Option<Arc<Object>>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader would apply it, and the followers would refuse it.
    #[test]
    fn a_command_that_cannot_be_decoded_is_not_plain() {
        let mut object = sampan_api::Object::default();
        object.metadata.finalizers.push("x".repeat(MAX_OBJECT_BYTES));
        let write = Write::new(sampan_api::Key::new("namespaces", "", "a"), Operation::Create(object));
        let command = Command {
            plans: vec![write.into()],
            ..Command::default()
        };
        assert!(Command::decode(command.encode()).is_err());
        assert!(!command.is_plain());
    }

    #[test]
    fn the_last_stamp_counts() {
        let command = Command {
            now_ms: 5,
            idempotency_key: "k".to_owned(),
            ..Command::default()
        };
        let read = Command::decode(Command::stamped(&command.encode(), 9)).unwrap();
        assert_eq!(read, Command { now_ms: 9, ..command });
    }
}
