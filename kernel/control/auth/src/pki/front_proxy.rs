//! The authority of the client certificate that servers show to extension API servers.
//!
//! Its holder may name any user, so no certificate of the cluster's authority must pass for it. Its key is derived from that
//! authority's key, and Ed25519 signs without randomness, so all servers have the same certificate without storing one.
use super::{Authority, KeyPair, Step, signer::Signer};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ED25519,
};
use ring::hmac;
use rustls_pki_types::PrivatePkcs8KeyDer;

/// The common name of the client certificate.
pub const FRONT_PROXY_CLIENT: &str = "front-proxy-client";

/// The bytes of an Ed25519 key in PKCS #8 before its seed (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// Returns parameters without a practical end of validity.
fn named(common_name: &str, usage: KeyUsagePurpose) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.key_usages = vec![usage];
    params
}

impl Signer {
    fn front_proxy(&self) -> Result<(CertificateParams, rcgen::KeyPair), rcgen::Error> {
        let seed = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, self.issuer.key().serialized_der()),
            b"sampan front proxy",
        );
        let der = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], seed.as_ref()].concat());
        let mut params = named("front-proxy-ca", KeyUsagePurpose::KeyCertSign);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        Ok((
            params,
            rcgen::KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)?,
        ))
    }
}

impl Authority {
    /// Returns the certificate of the front proxy's authority in PEM: two during a rotation.
    pub fn front_proxy_pem(&self) -> Result<String, rcgen::Error> {
        let mut pem = String::new();
        for signer in self.signers().all() {
            let (params, key) = signer.front_proxy()?;
            pem += &params.self_signed(&key)?.pem();
        }
        Ok(pem)
    }

    /// Returns a text that changes with the issuer of [`Authority::issue_front_proxy`].
    pub fn front_proxy_id(&self) -> String {
        self.signers().at(Step::Switching).certificate.fingerprint.clone()
    }

    /// Issues the certificate for one connection. Its key never leaves the memory, and it must outlast the connection, since
    /// extension servers verify it for each request.
    pub fn issue_front_proxy(&self) -> Result<KeyPair, rcgen::Error> {
        let (authority, authority_key) = self.signers().at(Step::Switching).front_proxy()?;
        let mut params = named(FRONT_PROXY_CLIENT, KeyUsagePurpose::DigitalSignature);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let key = rcgen::KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(KeyPair {
            cert_pem: params.signed_by(&key, &Issuer::new(authority, authority_key))?.pem(),
            key_pem: key.serialize_pem(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_of_one_cluster_have_the_same_authority() {
        let (first, dir) = (Authority::make("one").unwrap(), tempfile::tempdir().unwrap());
        let joined = Authority::adopt(dir.path(), &first.ca_pem(), &first.key_pem()).unwrap();
        let pem = |authority: &Authority| authority.front_proxy_pem().unwrap();
        assert_eq!(pem(&first), pem(&joined));
        assert_ne!(pem(&first), pem(&Authority::make("one").unwrap()));
    }
}
