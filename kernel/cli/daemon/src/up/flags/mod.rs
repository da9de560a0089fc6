//! The flags of `up` that this crate declares, in one struct for each subject.
pub mod access;
pub mod registration;
pub mod registry_auth;
pub mod resources;
pub mod shutdown;
