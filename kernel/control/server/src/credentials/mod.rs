//! The services for certificates and secret keys, and the signing of requested certificates. The authority and the keys
//! themselves are in `sampan-auth`.
pub mod certificates;
pub mod keys;
pub mod signing_requests;
