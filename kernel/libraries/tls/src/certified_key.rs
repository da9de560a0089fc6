//! Parses and checks certificates and keys that users supply, such as those of an Ingress.
use crate::provider::provider;
use rustls::{
    CertificateError,
    pki_types::{CertificateDer, PrivateKeyDer, pem, pem::PemObject},
    sign::CertifiedKey,
};
use std::fmt;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// Longest accepted certificate chain.
const MAX_CHAIN_LENGTH: usize = 16;

/// A certificate and its key, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    pub cert_pem: String,
    pub key_pem: String,
}

/// Leaves the key out of logs.
impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyPair")
    }
}

/// Why a certificate and key cannot be used. The caller adds which file or field is meant.
#[derive(Debug, thiserror::Error)]
pub enum KeyPairError {
    #[error("the certificate is not valid PEM: {0}")]
    Chain(pem::Error),
    #[error("no certificate found")]
    NoCertificate,
    #[error("more than {MAX_CHAIN_LENGTH} certificates found: include only the certificate and those of its issuers")]
    LongChain,
    #[error("no private key found: {0}")]
    NoKey(pem::Error),
    #[error("the certificate is invalid: {0}")]
    Certificate(CertificateError),
    #[error(
        "the certificate is of X.509 version 1: issue it again with a subjectAltName (`openssl x509 -req -extfile`)"
    )]
    OldVersion,
    #[error("the private key cannot be used: {0}: use a key of RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519")]
    Key(rustls::Error),
    #[error(
        "the certificate and the private key do not belong together: use the key that the first certificate was issued \
         for"
    )]
    Mismatch,
}

impl KeyPairError {
    /// Returns whether the key's text is at fault, and not the certificate's.
    pub fn is_of_key(&self) -> bool {
        matches!(
            self,
            KeyPairError::NoKey(_) | KeyPairError::Key(_) | KeyPairError::Mismatch
        )
    }
}

impl KeyPair {
    /// Returns the certificate chain and its key, in the form that a listener uses.
    ///
    /// # Errors
    /// If one of them is invalid, or the key does not match the certificate.
    pub fn certified(&self) -> Result<CertifiedKey, KeyPairError> {
        let chain = CertificateDer::pem_slice_iter(self.cert_pem.as_bytes()).take(MAX_CHAIN_LENGTH + 1);
        let chain = chain.collect::<Result<Vec<_>, _>>().map_err(KeyPairError::Chain)?;
        match chain.len() {
            0 => return Err(KeyPairError::NoCertificate),
            1..=MAX_CHAIN_LENGTH => {}
            _ => return Err(KeyPairError::LongChain),
        }
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).map_err(KeyPairError::NoKey)?;
        certified_key(chain, key)
    }
}

/// Combines a key and its certificate, which is the first of the chain.
///
/// # Errors
/// If one of them cannot be used, or the key does not match the certificate.
pub(crate) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, KeyPairError> {
    let version = |der: &CertificateDer<'_>| Some(X509Certificate::from_der(der).ok()?.1.version());
    let own = chain.first().cloned();
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        rustls::Error::InvalidCertificate(_) if own.as_ref().and_then(version) == Some(X509Version::V1) => {
            KeyPairError::OldVersion
        }
        rustls::Error::InconsistentKeys(_) => KeyPairError::Mismatch,
        rustls::Error::InvalidCertificate(why) => KeyPairError::Certificate(why),
        error => KeyPairError::Key(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Credentials;

    fn made() -> KeyPair {
        let made = rcgen::generate_simple_self_signed(vec!["shop.example".to_owned()]).unwrap();
        KeyPair {
            cert_pem: made.cert.pem(),
            key_pem: made.signing_key.serialize_pem(),
        }
    }

    #[test]
    fn a_certificate_goes_with_its_own_key() {
        let (own, other) = (made(), made());
        assert_eq!(own.certified().unwrap().cert.len(), 1);
        let wrong = |cert: &str, key: &str| {
            let pair = KeyPair {
                cert_pem: cert.to_owned(),
                key_pem: key.to_owned(),
            };
            pair.certified().unwrap_err()
        };
        let long = own.cert_pem.repeat(MAX_CHAIN_LENGTH + 1);
        for (cert, key, of_key, expected) in [
            (
                &*own.cert_pem,
                &*other.key_pem,
                true,
                "do not belong together: use the key that the first certificate was issued for",
            ),
            (&*own.cert_pem, "", true, "no private key"),
            (&*own.cert_pem, &*own.cert_pem, true, "no private key"),
            (&*own.key_pem, &*own.key_pem, false, "no certificate found"),
            ("", &*own.key_pem, false, "no certificate found"),
            (
                "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n",
                "",
                false,
                "is not valid PEM",
            ),
            (
                "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
                &*own.key_pem,
                false,
                "the certificate is invalid",
            ),
            (&*long, &*own.key_pem, false, "more than 16 certificates"),
        ] {
            let error = wrong(cert, key);
            assert!(error.to_string().contains(expected), "{error}");
            assert_eq!(error.is_of_key(), of_key, "{error}");
        }
        let chain = own.cert_pem.clone() + &other.cert_pem;
        let pair = KeyPair {
            cert_pem: chain,
            key_pem: own.key_pem,
        };
        assert_eq!(pair.certified().unwrap().cert.len(), 2);
    }

    #[test]
    fn what_openssl_accepts_is_refused_with_a_remedy() {
        const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIHSMIGFAhQFsgX5Z4ViEQGxFdJ3yyMca5n7FDAFBgMrZXAwDDEKMAgGA1UEAwwB
YTAeFw0yNzAxMDQwODUxNTVaFw0yNzAyMDMwODUxNTVaMAwxCjAIBgNVBAMMAWEw
KjAFBgMrZXADIQBHRo31YY0208mi4M3aM8DFNNAvcstYWfytnm0CYhatfjAFBgMr
ZXADQQDz0Nq5YluJf9qRALLcpmemXCsw8A9NawCxFScEPo3lzd8JTufWjc4cmYxN
LEYjixnX8MDo2p3isOA4CoRBcFAB
-----END CERTIFICATE-----";
        let old = KeyPair {
            cert_pem: VERSION_1.to_owned(),
            ..made()
        };
        assert!(old.certified().unwrap_err().to_string().contains("-extfile"));
        let key = rustls_pki_types::PrivatePkcs8KeyDer::from(vec![0; 8]);
        assert!(
            certified_key(Vec::new(), key.into())
                .unwrap_err()
                .to_string()
                .contains("P-384")
        );
    }

    #[test]
    fn credentials_say_that_certificate_and_key_do_not_belong_together() {
        let (own, other) = (made(), made());
        let mixed = KeyPair {
            cert_pem: own.cert_pem.clone(),
            key_pem: other.key_pem,
        };
        let error = Credentials::new(&own.cert_pem, &mixed).unwrap_err().to_string();
        assert!(error.ends_with(&KeyPairError::Mismatch.to_string()), "{error}");
    }
}
