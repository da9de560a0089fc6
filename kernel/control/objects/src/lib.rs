//! The code of a server that runs for each read, write, watch event and Raft message. A release optimises this crate for speed,
//! and `sampan-server` for size.
//!
//! Generic and async code is compiled in the crate that instantiates or polls it. This crate therefore wraps its services in
//! tonic's types itself, and hands them over as [`tonic::service::Routes`].
pub mod api_services;
pub mod authentication;
pub mod flow_control;
mod liveness;
mod offload;
mod pagination;
mod peer_service;
pub mod request_span;
mod service;
pub mod shared_address;
pub mod watches;

pub use liveness::{NodeLiveness, unknown as status_of_silent_node};
pub use peer_service::PeersService;
pub use service::{
    BUDGET_CAUSE, Discovery, Kinds, NodeCounters, Objects, Reader, Writer, admit_controller_plan, applying,
    check_write, plugin_deletions, plugins,
};

/// Size limit of a unary request.
pub const MAX_REQUEST_BYTES: usize = 4 << 20;

/// The result of a gRPC method.
pub type RpcResult<T> = Result<tonic::Response<T>, tonic::Status>;

/// A streamed response.
pub type ResponseStream<T> = std::pin::Pin<Box<dyn futures::Stream<Item = Result<T, tonic::Status>> + Send>>;
