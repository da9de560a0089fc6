//! Authentication: finds the user of a client certificate, of a token, or of the headers of impersonation.
mod account_tokens;
mod authenticator;
mod configuration;
pub mod external_signer;
pub mod impersonation;
mod jwt;
pub mod metrics;
mod oidc;

pub use account_tokens::{AccountTokens, Claims, ISSUER, IssuerConfig, groups_in};
pub use authenticator::{ANONYMOUS, Authenticator, caller, of_certificate};
pub use configuration::{AuthenticationConfig, ConfigError};
pub use jwt::TokenError;
pub use oidc::{ALGORITHMS as OIDC_ALGORITHMS, Mapping, OidcConfig, UserMapping};
