//! Failures of probes and hooks, with the kubelet's messages.
use crate::runtime::{CallError, OUTDATED};
use std::{error::Error, io};

#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("missing probe handler: expected exec, grpc, httpGet or tcpSocket")]
    NoHandler,
    #[error("{0} is not a port of the container: expected a number or the name of one of its ports")]
    NoPort(String),
    #[error("the pod's shim {0}")]
    Shim(&'static str),
    #[error("{}", OUTDATED)]
    OutdatedShim,
    #[error(transparent)]
    ShimCall(#[from] CallError),
    #[error("dial tcp {0}: {1}")]
    Dial(String, io::Error),
    /// A request cannot be built or sent.
    #[error(transparent)]
    Client(Box<dyn Error + Send + Sync>),
    #[error("Get \"{0}\": {1}")]
    Get(String, Box<dyn Error + Send + Sync>),
    #[error("HTTP probe failed with statuscode: {0}")]
    HttpStatus(u16),
    #[error("error: failed to connect service at \"{authority}\": {cause}")]
    GrpcConnect { authority: String, cause: String },
    #[error("error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {0}")]
    GrpcUnimplemented(String),
    #[error("error: health rpc probe failed: {0:?}: {1}")]
    GrpcStatus(tonic::Code, String),
    #[error("service unhealthy (responded with \"{0}\")")]
    Unhealthy(&'static str),
}

impl ProbeError {
    pub(super) fn client(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        ProbeError::Client(error.into())
    }
}
