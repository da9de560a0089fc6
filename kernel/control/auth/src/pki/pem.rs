//! Certificates in PEM: their encoding, and their fingerprints.
use pem::{EncodeConfig, LineEnding, Pem};
use x509_parser::pem::parse_x509_pem;

/// Returns the SHA-256 of a certificate in hexadecimal digits; empty if it cannot be read.
pub fn fingerprint(cert_pem: &str) -> String {
    let Ok((_, pem)) = parse_x509_pem(cert_pem.as_bytes()) else {
        return String::new();
    };
    let digest = sampan_state::digest_of(&pem.contents);
    digest.trim_start_matches("sha256:").to_owned()
}

/// Converts a certificate from DER to PEM.
pub fn pem_of(der: &[u8]) -> String {
    pem::encode_config(
        &Pem::new("CERTIFICATE", der),
        EncodeConfig::new().set_line_ending(LineEnding::LF),
    )
}
