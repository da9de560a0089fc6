//! Fetches what pods need from servers and registries, and keeps it current: images, tokens, ConfigMaps and Secrets.
pub mod pulls;
pub mod source_watches;
pub mod tokens;
pub mod volumes;
