//! The flags of `up` that this crate declares, in one struct for each subject. The agent, the network and the data plane declare
//! their own.
//!
//! A field is the whole declaration of a flag: its name, its key in a configuration file, its default, its help and its row in
//! the reference. A struct of flags has no doc comment, which clap would take for the help of the command.
pub mod access;
pub mod addresses;
pub mod eviction;
pub mod machine;
pub mod marks;
pub mod pods;
pub mod registration;
pub mod registry_auth;
pub mod resources;
pub mod security;
pub mod server;
pub mod shutdown;
