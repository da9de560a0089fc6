//! Tests of the API server: a server in a temporary directory, and clients over mutual TLS.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod access;
mod admission;
mod applying;
mod auditing;
mod certificates;
mod committing;
mod conversion_plugins;
mod custom_conversion;
mod custom_resources;
mod custom_schemas;
mod dual_stack;
mod evicting;
mod images;
mod ingresses;
mod kinds;
mod malformed_requests;
mod nodes;
mod objects;
mod oidc;
mod plugin_settings;
mod plugins;
mod pod_gc;
mod pod_sources;
mod resizing;
mod roles;
mod services;
mod spelling;
mod starting;
mod system_objects;
mod test_server;
mod token_watches;
mod tokens;
mod volumes;
mod waking;
mod watching;
