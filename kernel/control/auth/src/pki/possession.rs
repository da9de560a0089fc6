//! Proves that a machine has the key of a certificate which TLS no longer accepts: it signs its request for the next one.
use rcgen::SigningKey;
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use sampan_tls::{Certificate, KeyPair};
use x509_parser::parse_x509_certificate;

/// The prefix keeps signatures for other purposes from counting.
fn message(csr_pem: &str) -> String {
    format!("sampan rejoin\n{csr_pem}")
}

/// Returns the signature of a request, or `None` if the key is damaged.
pub fn prove(earlier: &KeyPair, csr_pem: &str) -> Option<Vec<u8>> {
    let key = rcgen::KeyPair::from_pem(&earlier.key_pem).ok()?;
    key.sign(message(csr_pem).as_bytes()).ok()
}

/// Returns the certificate if one of the authorities has issued it, and its key has signed the request. Its validity in time is
/// not checked.
pub fn verify(ca_pem: &str, cert_pem: &str, csr_pem: &str, signature: &[u8]) -> Option<Certificate> {
    let certificate = Certificate::of_pem(cert_pem).ok()?;
    let (_, parsed) = parse_x509_certificate(certificate.der()).ok()?;
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &*parsed.public_key().subject_public_key.data);
    key.verify(message(csr_pem).as_bytes(), signature).ok()?;
    let is_issued = Certificate::all_of_pem(ca_pem)
        .iter()
        .any(|ca| certificate.is_issued_by(ca));
    is_issued.then(|| certificate.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::Authority;

    #[test]
    fn a_proof_needs_the_authority_the_key_and_the_request() {
        let [ours, theirs] = ["one", "one"].map(|name| Authority::make(name).unwrap());
        let [own, other, foreign] = [&ours, &ours, &theirs].map(|ca| ca.issue_node("n1", &[]).unwrap());
        let holds = |shown: &KeyPair, signer: &KeyPair, signed: &str| {
            verify(
                &ours.ca_pem(),
                &shown.cert_pem,
                "request",
                &prove(signer, signed).unwrap(),
            )
            .is_some()
        };
        assert!(holds(&own, &own, "request"));
        assert!(!holds(&own, &other, "request"));
        assert!(!holds(&own, &own, "another request"));
        assert!(!holds(&foreign, &foreign, "request"));
    }
}
