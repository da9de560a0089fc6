//! The error type of the API, with Kubernetes' reasons.
use std::fmt;

/// Agents recognise the refusal of a revoked certificate by this start of its message.
const REVOKED: &str = "the client certificate was revoked";

/// Why something was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    NotFound,
    AlreadyExists,
    /// The expected revision is no longer current.
    Conflict,
    /// Well-formed, but it violates a rule.
    Invalid,
    /// Malformed.
    BadRequest,
    TooLarge,
    Forbidden,
    Unauthorized,
    /// The requested revision was compacted.
    Expired,
    /// A temporary failure: there is no leader, the disk is full, or a node is unreachable.
    Unavailable,
    Timeout,
    /// A disruption budget is used up. It may succeed later.
    TooManyRequests,
    Internal,
}

impl Reason {
    const ALL: [(Reason, &'static str); 13] = [
        (Reason::NotFound, "NotFound"),
        (Reason::AlreadyExists, "AlreadyExists"),
        (Reason::Conflict, "Conflict"),
        (Reason::Invalid, "Invalid"),
        (Reason::BadRequest, "BadRequest"),
        (Reason::TooLarge, "RequestEntityTooLarge"),
        (Reason::Forbidden, "Forbidden"),
        (Reason::Unauthorized, "Unauthorized"),
        (Reason::Expired, "Expired"),
        (Reason::Unavailable, "ServiceUnavailable"),
        (Reason::Timeout, "Timeout"),
        (Reason::TooManyRequests, "TooManyRequests"),
        (Reason::Internal, "InternalError"),
    ];

    /// Returns Kubernetes' name of the reason.
    pub fn as_str(self) -> &'static str {
        Self::ALL
            .iter()
            .find(|(r, _)| *r == self)
            .map_or("InternalError", |(_, name)| name)
    }

    /// Returns the reason with this name, or `Internal` for an unknown name.
    pub fn from_name(name: &str) -> Self {
        Self::ALL
            .iter()
            .find(|(_, n)| *n == name)
            .map_or(Reason::Internal, |(r, _)| *r)
    }
}

/// What is wrong with a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// For example `spec.template.spec.containers[0].image`.
    pub field: String,
    pub message: String,
}

impl Cause {
    pub fn new(field: impl Into<String>, message: impl Into<String>) -> Self {
        let field = field.into();
        let message = message.into();
        Cause { field, message }
    }
}

/// An error with its reason and the affected fields.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ApiError {
    pub reason: Reason,
    /// What failed, and how to fix it.
    pub message: String,
    pub causes: Vec<Cause>,
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match self.causes.as_slice() {
            [] => Ok(()),
            [one] => write!(f, ": {}: {}", one.field, one.message),
            many => many
                .iter()
                .try_for_each(|c| write!(f, "\n  * {}: {}", c.field, c.message)),
        }
    }
}

impl ApiError {
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        ApiError {
            reason,
            message: message.into(),
            causes: Vec::new(),
        }
    }

    /// The caller's certificate was revoked.
    pub fn revoked(advice: &str) -> Self {
        Self::new(Reason::Unauthorized, format!("{REVOKED}: {advice}"))
    }

    pub fn is_revoked(&self) -> bool {
        self.reason == Reason::Unauthorized && self.message.starts_with(REVOKED)
    }

    pub fn invalid(message: impl Into<String>, causes: Vec<Cause>) -> Self {
        ApiError {
            reason: Reason::Invalid,
            message: message.into(),
            causes,
        }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Reason::BadRequest, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Reason::Unavailable, message)
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(Reason::Internal, message)
    }
}
