//! The names on which servers, nodes and the CLI agree for the certificates of an ACME authority.
use crate::{Key, Object, rpc, views::AcmeConfigurationStatus};

pub const CONFIGURATIONS: &str = "acmeconfigurations.sampan.dev";
pub const CERTIFICATES: &str = "acmecertificates.sampan.dev";

pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
pub const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";

/// The reasons of the warnings about an Ingress or a Gateway whose certificate is not issued or renewed.
pub const REFUSED: &str = "CertificateRefused";
pub const FAILED: &str = "CertificateFailed";
pub const RENEWAL_FAILED: &str = "CertificateRenewalFailed";

/// Returns the key of the one configuration.
pub fn configuration_key() -> Key {
    Key::new(CONFIGURATIONS, "", "default")
}

/// Returns the challenges in the status of a configuration.
pub fn challenges(configuration: &Object) -> Vec<rpc::AcmeChallenge> {
    let status = configuration.field_value("status");
    let all = AcmeConfigurationStatus::new(&status).challenges().iter();
    all.map(|one| rpc::AcmeChallenge {
        host: one.host().to_owned(),
        token: one.token().to_owned(),
        answer: one.answer().to_owned(),
        secret: one.secret().to_owned(),
        gateways: one.gateways().iter().map(str::to_owned).collect(),
    })
    .collect()
}
