//! Kubernetes' REST API, as a translation to the gRPC calls of the API server.
//!
//! The REST API holds no state and makes no decision. It passes each request to the server's services in the same process,
//! with the client's credentials, so authentication, authorization, admission and the commit are those of every other client.
//! `router` finds the `Target` of a path; `read`, `watch`, `write` and `delete` make the calls; `output` and `status` put the
//! results and errors into Kubernetes' formats.
mod autoscalers;
mod backend;
mod bindings;
mod body;
mod call;
mod components;
mod config;
mod deadline;
mod delete;
mod discovery;
mod encoding;
mod events;
mod extensions;
mod gateway_kinds;
mod listener;
mod metrics;
mod offload;
mod openapi;
mod output;
pub mod protobuf;
mod query;
mod read;
mod response;
mod router;
mod scan;
mod status;
mod streams;
mod table;
mod target;
mod unauthenticated;
mod watch;
mod write;

pub use backend::Services;
pub use config::GatewayConfig;
pub use listener::Gateway;
#[cfg(fuzzing)]
pub use {protobuf::fuzz::protobuf, streams::spdy::fuzz::spdy};
