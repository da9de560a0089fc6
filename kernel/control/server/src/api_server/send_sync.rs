//! Proves once that [`ApiServer`] is `Send` and `Sync`.
//!
//! The compiler would repeat the proof for each gRPC method, through all types of Wasmtime, rustls and the state, because it
//! does not cache results under the lifetime bounds of `async_trait`. That is most of the time of this crate's type check.
#![allow(unsafe_code)] // Only an explicit implementation ends the compiler's search.
use super::ApiServer;

macro_rules! assert_fields {
    ($($field:ident),*) => {
        // The pattern has no `..`, so a new field does not compile until it is listed.
        const _: fn(&ApiServer) = |ApiServer { $($field),* }| {
            fn is_send_and_sync<T: Send + Sync>(_: &T) {}
            $(is_send_and_sync($field);)*
        };
    };
}

assert_fields! {
    cluster_name, replica, policies, engine, plugin_source, builtins_stored, events, liveness, nodes, admission, authority, authenticator, audit,
    credentials, renewer, peers, serving, calls,
    lost, closing, build, data, pages, recent_json, kube_api, extensions, flow_control
}

// SAFETY: each field is `Send`, as asserted above.
unsafe impl Send for ApiServer {}
// SAFETY: each field is `Sync`, as asserted above.
unsafe impl Sync for ApiServer {}
