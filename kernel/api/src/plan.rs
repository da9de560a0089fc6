//! Plans: lists of writes that are committed together.
use crate::{
    ApiError, Key, Object, Revision,
    pod_model::{conditions, well_known},
    rpc,
};
use serde_json::Value;

/// Writes that succeed or fail together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub writes: Vec<Write>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    /// For a create with `metadata.generateName` the name may be empty. It is generated when the plan is applied.
    pub key: Key,
    pub operation: Operation,
    /// The expected revision of the object; 0 stands for any.
    pub expect: Revision,
}

/// The operation on an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Create(Object),
    /// Replaces everything but the status.
    Replace(Object),
    /// Replaces only the status.
    ReplaceStatus(Object),
    /// A JSON merge patch (RFC 7386) for everything but the status.
    Merge(Value),
    MergeStatus(Value),
    Delete(Deletion),
    Bind(Binding),
}

/// Options of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    /// The expected uid; empty stands for any.
    pub uid: String,
    /// Grace period of a pod in seconds. None: the pod's own.
    pub grace_period_seconds: Option<u32>,
    /// Removes the object at once, regardless of finalizers and grace period. A pod with finalizers stays, marked as
    /// ended, until they are removed.
    pub final_: bool,
    pub propagation: Propagation,
}

/// What happens to the dependents of a deleted object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Propagation {
    /// They are deleted after it.
    #[default]
    Background,
    /// They are deleted before it.
    Foreground,
    /// They remain without an owner.
    Orphan,
}

/// A pod's binding to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    pub node: String,
    /// Digest of the scheduler's plugin, which [`policy_of`] finds in the bound pod.
    pub policy: String,
}

/// Annotation with the digest of the scheduler's plugin, of a pod that was bound below feature level 11.
pub const POLICY_ANNOTATION: &str = well_known::SCHEDULED_BY;

/// Returns the digest of the scheduler's plugin that has bound a pod.
pub fn policy_of(pod: &Object) -> Option<String> {
    let status = pod.field_value("status");
    let named = conditions::scheduled_by(&status).map(str::to_owned);
    named.or_else(|| pod.metadata.annotations.get(POLICY_ANNOTATION).cloned())
}

impl Write {
    pub fn new(key: Key, operation: Operation) -> Self {
        Write {
            key,
            operation,
            expect: 0,
        }
    }

    #[must_use]
    pub fn expecting(mut self, revision: Revision) -> Self {
        self.expect = revision;
        self
    }
}

impl From<Vec<Write>> for Plan {
    fn from(writes: Vec<Write>) -> Self {
        Plan { writes }
    }
}

impl From<Write> for Plan {
    fn from(write: Write) -> Self {
        Plan { writes: vec![write] }
    }
}

impl From<&Plan> for rpc::Plan {
    fn from(plan: &Plan) -> Self {
        rpc::Plan {
            writes: plan.writes.iter().map(rpc::Write::from).collect(),
        }
    }
}

impl Plan {
    /// Reads the plan of a client. Its objects get their canonical text, unlike those of a log entry.
    ///
    /// # Errors
    /// `BadRequest` or `TooLarge` for the first write that cannot be read.
    pub fn of_request(plan: &rpc::Plan) -> Result<Self, ApiError> {
        let read = |write| Write::read(write, Object::from_json, crate::json::read);
        Ok(Plan {
            writes: plan.writes.iter().map(read).collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<&rpc::Plan> for Plan {
    type Error = ApiError;
    fn try_from(plan: &rpc::Plan) -> Result<Self, ApiError> {
        Ok(Plan {
            writes: plan.writes.iter().map(Write::try_from).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&Write> for rpc::Write {
    fn from(write: &Write) -> Self {
        use rpc::write::Operation as Message;
        let operation = match &write.operation {
            Operation::Create(object) => Message::Create(object.to_json().into()),
            Operation::Replace(object) => Message::Replace(object.to_json().into()),
            Operation::ReplaceStatus(object) => Message::ReplaceStatus(object.to_json().into()),
            Operation::Merge(patch) => Message::Merge(patch.to_string().into()),
            Operation::MergeStatus(patch) => Message::MergeStatus(patch.to_string().into()),
            Operation::Delete(deletion) => Message::Delete(rpc::Deletion {
                uid: deletion.uid.clone(),
                grace_period_seconds: deletion.grace_period_seconds,
                r#final: deletion.final_,
                propagation: rpc::Propagation::from(deletion.propagation).into(),
            }),
            Operation::Bind(binding) => Message::Bind(rpc::Binding {
                node: binding.node.clone(),
                policy: binding.policy.clone(),
            }),
        };
        rpc::Write {
            key: Some((&write.key).into()),
            operation: Some(operation),
            expect: write.expect,
        }
    }
}

impl TryFrom<&rpc::Write> for Write {
    type Error = ApiError;
    fn try_from(write: &rpc::Write) -> Result<Self, ApiError> {
        Write::read(write, Object::from_stored, |json| serde_json::from_slice(json))
    }
}

impl Write {
    fn read(
        write: &rpc::Write,
        object: fn(&[u8]) -> Result<Object, ApiError>,
        value: fn(&[u8]) -> serde_json::Result<serde_json::Value>,
    ) -> Result<Self, ApiError> {
        use rpc::write::Operation as Message;
        let missing = |what| ApiError::bad_request(format!("a write has no {what}"));
        let patch =
            |json: &[u8]| value(json).map_err(|e| ApiError::bad_request(format!("the patch is not valid JSON: {e}")));

        let operation = match write.operation.as_ref().ok_or_else(|| missing("operation"))? {
            Message::Create(json) => Operation::Create(object(json)?),
            Message::Replace(json) => Operation::Replace(object(json)?),
            Message::ReplaceStatus(json) => Operation::ReplaceStatus(object(json)?),
            Message::Merge(json) => Operation::Merge(patch(json)?),
            Message::MergeStatus(json) => Operation::MergeStatus(patch(json)?),
            Message::Delete(deletion) => Operation::Delete(Deletion {
                uid: deletion.uid.clone(),
                grace_period_seconds: deletion.grace_period_seconds,
                final_: deletion.r#final,
                propagation: deletion.propagation().into(),
            }),
            Message::Bind(binding) => Operation::Bind(Binding {
                node: binding.node.clone(),
                policy: binding.policy.clone(),
            }),
        };

        let key = write.key.as_ref().ok_or_else(|| missing("key"))?.into();
        Ok(Write {
            key,
            operation,
            expect: write.expect,
        })
    }
}

impl From<Propagation> for rpc::Propagation {
    fn from(propagation: Propagation) -> Self {
        match propagation {
            Propagation::Background => rpc::Propagation::Background,
            Propagation::Foreground => rpc::Propagation::Foreground,
            Propagation::Orphan => rpc::Propagation::Orphan,
        }
    }
}

impl From<rpc::Propagation> for Propagation {
    fn from(propagation: rpc::Propagation) -> Self {
        match propagation {
            rpc::Propagation::Foreground => Propagation::Foreground,
            rpc::Propagation::Orphan => Propagation::Orphan,
            rpc::Propagation::Unspecified | rpc::Propagation::Background => Propagation::Background,
        }
    }
}
