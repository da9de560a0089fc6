//! The gRPC protocol, generated from `proto/`, and conversions to the types of this crate.
use crate::{ApiError, KindInfo, Reason};

#[allow(clippy::all, clippy::too_many_lines, missing_docs, rust_2018_idioms)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/sampan.v1.rs"));
}
pub use generated::*;

/// The descriptors of the protocol, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/sampan.descriptors.bin"));

/// Most bytes of stdin that a client of `Exec` may have sent without an acknowledgement.
pub const STDIN_WINDOW: usize = 2 << 20;

/// Largest HTTP/2 frame that servers, nodes and the CLI accept, in bytes. With the default of 16 KiB, a list, stdin or an image
/// needs many more system calls.
pub const MAX_FRAME_SIZE: u32 = 256 << 10;

/// The HTTP/2 window of a call, in bytes: the most that waits for its reader. It holds the whole [`STDIN_WINDOW`].
pub const STREAM_WINDOW: u32 = 4 << 20;

/// The HTTP/2 window of a connection, in bytes. A call whose reader has stopped keeps its part, which must not stall the others.
pub const CONNECTION_WINDOW: u32 = 256 * STREAM_WINDOW;

impl Member {
    /// Returns whether the leader has not heard from it for three seconds, after which a server refuses its clients.
    pub fn is_cut_off(&self) -> bool {
        // Only the leader reports a lag.
        self.lag.is_some() && self.silent_ms > Some(3000)
    }

    pub fn is_at_quota(&self) -> bool {
        self.disk
            .as_ref()
            .is_some_and(|disk| disk.state_bytes >= disk.quota_bytes)
    }
}

impl From<exec_request::Input> for ExecRequest {
    fn from(input: exec_request::Input) -> Self {
        ExecRequest { input: Some(input) }
    }
}

impl From<bytes::Bytes> for PortForwardRequest {
    fn from(data: bytes::Bytes) -> Self {
        PortForwardRequest {
            data,
            ..PortForwardRequest::default()
        }
    }
}

impl From<exec_response::Output> for ExecResponse {
    fn from(output: exec_response::Output) -> Self {
        ExecResponse { output: Some(output) }
    }
}

impl From<&crate::Key> for Key {
    fn from(key: &crate::Key) -> Self {
        Key {
            resource: key.resource.to_string(),
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
        }
    }
}

impl From<&Key> for crate::Key {
    fn from(key: &Key) -> Self {
        crate::Key::new(&key.resource, &key.namespace, &key.name)
    }
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

impl StatusResponse {
    /// Returns whether all servers know a built-in resource. Until then it has no objects.
    pub fn admits(&self, resource: &str) -> bool {
        crate::kinds::of_resource(resource).is_some_and(|kind| self.level >= kind.level)
    }
}

impl From<&KindInfo> for Kind {
    fn from(kind: &KindInfo) -> Self {
        let is_stored = kind.verbs().contains(&"watch");
        Kind {
            api_version: kind.api_version.to_owned(),
            kind: kind.kind.to_owned(),
            list_kind: format!("{}List", kind.kind),
            resource: kind.resource.to_owned(),
            plural: kind.plural.to_owned(),
            singular: kind.singular.to_owned(),
            short_names: owned(kind.short_names),
            categories: owned(kind.categories()),
            namespaced: kind.namespaced,
            verbs: owned(kind.verbs()),
            subresources: owned(kind.subresources),
            storage_version: if is_stored { kind.api_version } else { "" }.to_owned(),
            ..Kind::default()
        }
    }
}

impl Kind {
    /// Returns the API group and the version.
    pub fn group_version(&self) -> (&str, &str) {
        self.api_version.rsplit_once('/').unwrap_or(("", &self.api_version))
    }
}

impl Selection {
    /// Selects the objects of a resource in a namespace. The empty one stands for all.
    pub fn within(resource: &str, namespace: &str) -> Self {
        Selection {
            resource: resource.to_owned(),
            namespace: namespace.to_owned(),
            ..Selection::default()
        }
    }

    /// Selects all objects of a resource.
    pub fn of(resource: &str) -> Self {
        Selection::within(resource, "")
    }

    /// Selects one object.
    pub fn named(key: &crate::Key) -> Self {
        Selection::within(&key.resource, &key.namespace).with_fields(format!("metadata.name={}", key.name))
    }

    #[must_use]
    pub fn with_labels(self, label_selector: String) -> Self {
        Selection { label_selector, ..self }
    }

    #[must_use]
    pub fn with_fields(self, field_selector: String) -> Self {
        Selection { field_selector, ..self }
    }
}

impl GetRequest {
    /// Asks for the current state of a whole object.
    pub fn of(key: &crate::Key) -> Self {
        GetRequest {
            key: Some(key.into()),
            ..GetRequest::default()
        }
    }
}

impl DeleteRequest {
    /// Deletes an object with the default options. The empty uid stands for any.
    pub fn of(key: &crate::Key, uid: &str) -> Self {
        DeleteRequest {
            key: Some(key.into()),
            uid: uid.to_owned(),
            ..DeleteRequest::default()
        }
    }
}

impl ListRequest {
    /// Returns the request for the page after this one; `None` if it is the last.
    pub fn after(self, page: &ListResponse) -> Option<Self> {
        (!page.continue_token.is_empty()).then(|| ListRequest {
            continue_token: page.continue_token.clone(),
            ..self
        })
    }
}

impl Object {
    /// Creates the message of an object that is stored under `key`.
    pub fn new(key: &crate::Key, object: &crate::Object) -> Self {
        Object {
            key: Some(key.into()),
            revision: object.metadata.resource_version,
            json: object.to_json().into(),
        }
    }

    /// Parses the object.
    ///
    /// # Errors
    /// `BadRequest` if the JSON is not an object.
    pub fn object(&self) -> Result<crate::Object, ApiError> {
        crate::Object::from_stored(&self.json)
    }
}

impl From<&ApiError> for Failure {
    fn from(error: &ApiError) -> Self {
        Failure {
            reason: error.reason.as_str().to_owned(),
            message: error.message.clone(),
            causes: error
                .causes
                .iter()
                .map(|c| Cause {
                    field: c.field.clone(),
                    message: c.message.clone(),
                })
                .collect(),
        }
    }
}

impl From<&Failure> for ApiError {
    fn from(failure: &Failure) -> Self {
        ApiError {
            reason: Reason::from_name(&failure.reason),
            message: failure.message.clone(),
            causes: failure
                .causes
                .iter()
                .map(|cause| crate::Cause::new(&cause.field, &cause.message))
                .collect(),
        }
    }
}

#[cfg(feature = "rpc")]
impl From<ApiError> for tonic::Status {
    fn from(mut error: ApiError) -> Self {
        use prost::Message;
        use tonic::Code;
        // Most checks stop at this count, so the total is not known.
        const MAX_CAUSES: usize = 100;
        const NOTE: &str = " (only the first 100 mistakes are listed)";
        if error.causes.len() >= MAX_CAUSES && !error.message.ends_with(NOTE) {
            error.causes.truncate(MAX_CAUSES);
            error.message.push_str(NOTE);
        }
        let code = match error.reason {
            Reason::NotFound => Code::NotFound,
            Reason::AlreadyExists => Code::AlreadyExists,
            Reason::Conflict => Code::Aborted,
            Reason::Invalid | Reason::BadRequest => Code::InvalidArgument,
            Reason::TooLarge | Reason::TooManyRequests => Code::ResourceExhausted,
            Reason::Forbidden => Code::PermissionDenied,
            Reason::Unauthorized => Code::Unauthenticated,
            Reason::Expired => Code::OutOfRange,
            Reason::Unavailable => Code::Unavailable,
            Reason::Timeout => Code::DeadlineExceeded,
            Reason::Internal => Code::Internal,
        };
        let details = Failure::from(&error).encode_to_vec();
        tonic::Status::with_details(code, error.message, details.into())
    }
}

#[cfg(feature = "rpc")]
impl From<tonic::Status> for ApiError {
    fn from(status: tonic::Status) -> Self {
        use prost::Message;
        use tonic::Code;

        if !status.details().is_empty()
            && let Ok(failure) = Failure::decode(status.details())
            && !failure.reason.is_empty()
        {
            return ApiError::from(&failure);
        }

        // tonic refuses a message above its limit before the service sees it.
        if status.code() == Code::OutOfRange
            && let Some((_, sizes)) = status.message().split_once("message length too large: ")
        {
            let limit = crate::MAX_OBJECT_BYTES;
            let message = format!("the message is too large ({sizes}); an object may have at most {limit} bytes");
            return ApiError::new(Reason::TooLarge, message);
        }

        let reason = match status.code() {
            Code::NotFound => Reason::NotFound,
            Code::AlreadyExists => Reason::AlreadyExists,
            Code::Aborted => Reason::Conflict,
            Code::InvalidArgument => Reason::BadRequest,
            Code::ResourceExhausted => Reason::TooLarge,
            Code::PermissionDenied => Reason::Forbidden,
            Code::Unauthenticated => Reason::Unauthorized,
            Code::OutOfRange => Reason::Expired,
            Code::Unavailable => Reason::Unavailable,
            Code::DeadlineExceeded => Reason::Timeout,
            _ => Reason::Internal,
        };

        // The status of a broken connection says only "transport error".
        let causes = std::iter::successors(std::error::Error::source(&status), |cause| (*cause).source());
        match causes.last().map(ToString::to_string) {
            Some(cause) if reason == Reason::Internal && !status.message().contains(&cause) => {
                ApiError::new(reason, format!("{}: {cause}", status.message()))
            }
            _ => ApiError::new(reason, status.message()),
        }
    }
}
