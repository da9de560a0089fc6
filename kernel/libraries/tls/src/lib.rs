//! Mutual TLS for servers, nodes and clients.
//!
//! A process has one [`Credentials`]: its certificate, and the authorities that it trusts. Its listener ([`TlsIncoming`])
//! and all its connections ([`Dialer`]) read them at each handshake, so a new certificate is used from the next
//! handshake on, and established connections are not affected. [`keep_fresh`] renews the certificate in time;
//! [`lifetimes`] defines when that is. Sessions are never resumed, because a resumed session would keep the certificate
//! it began with.
//!
//! Clients of servers outside the cluster use [`trusting()`] and [`Proxies`].
mod anonymous;
mod authorities;
mod certificate;
mod certified_key;
mod coalescing;
mod connections;
mod credentials;
mod credentials_error;
mod dial;
pub mod files;
pub mod grpc;
pub mod lifetimes;
mod listen;
mod provider;
mod proxies;
mod racing;
mod renewal;
mod request;
mod revocation;
pub mod servers;
mod socket;
mod trusting;
mod unverified;
mod verify_error;

pub use anonymous::AnonymousConnections;
pub use authorities::share_authority;
pub use certificate::{Certificate, InvalidCertificate, NODE_PREFIX, OVERLAY_URI, Validity};
pub use certified_key::{KeyPair, KeyPairError};
pub use coalescing::Coalescing;
pub use credentials::Credentials;
pub use credentials_error::CredentialsError;
pub use dial::{DialError, Dialer, Tcp, is_json_response, refused};
pub use lifetimes::Lifetimes;
pub use listen::{ClientCertificate, Clients, TlsIncoming};
pub use provider::{install_provider, provider};
pub use proxies::{ByteStream, Proxies, Proxy};
pub use racing::RacingDialer;
pub use renewal::{RenewalError, RenewalRequests, Renewer, keep_fresh, renewer};
pub use request::Request;
pub use revocation::{Lineage, Revocation, Revocations};
pub use socket::Socket;
pub use trusting::{AlternativeName, authorities_in, machine_authorities, trusting, trusting_names};
pub use unverified::unverified;
pub use verify_error::{CertificateRejected, RejectReason, alert, is_issuer_refused, origin};
