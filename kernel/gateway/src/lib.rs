//! Kubernetes' REST API, as a translation to the gRPC calls of the API server.
pub mod protobuf;
