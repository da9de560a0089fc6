//! Verifies signatures in cosign's two formats with public keys: simple signing, and Sigstore bundles.
//!
//! The formats are those of `specs/SIGNATURE_SPEC.md` and `specs/BUNDLE_SPEC.md` in cosign's repository. The key alone decides:
//! certificates, timestamps and entries of a transparency log are not read.

use crate::{
    digest::Digest,
    error::{ImageError, Result},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use serde_json::Value;
use std::{io, path::Path};

/// The DER of a SubjectPublicKeyInfo up to the point, for the curve P-256 (RFC 5480).
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
/// Length of an uncompressed point of P-256 in bytes.
const POINT_BYTES: usize = 65;
/// Limit of a file of keys in bytes.
const MAX_FILE: u64 = 64 << 10;

const SIMPLE_SIGNING_TYPE: &str = "cosign container image signature";
const IN_TOTO_TYPE: &str = "application/vnd.in-toto+json";
/// The predicate of `cosign sign`. An attestation has another, and does not approve an image.
const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

/// A public key for ECDSA with P-256 and SHA-256, as `cosign generate-key-pair` writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey(Vec<u8>);

impl PublicKey {
    /// Reads the keys of a PEM file.
    ///
    /// # Errors
    /// If the file cannot be read, has no public key, or has one of another type.
    pub fn read_all(path: &Path) -> Result<Vec<Self>> {
        let text = sampan_tls::files::read_small(path, MAX_FILE)
            .and_then(|text| text.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "there is no such file")))
            .map_err(|error| ImageError::io("reading the public key", path, error))?;
        Self::parse_all(&text).map_err(|reason| ImageError::malformed(path.display().to_string(), reason))
    }

    fn parse_all(text: &str) -> Result<Vec<Self>, &'static str> {
        let parse = |block: &pem::Pem| {
            let point = block.contents().strip_prefix(P256_PREFIX)?;
            (point.len() == POINT_BYTES).then(|| Self(point.to_vec()))
        };
        let blocks = pem::parse_many(text).map_err(|_| "a block of PEM is damaged: copy the file again")?;
        let public = blocks.iter().filter(|block| block.tag() == "PUBLIC KEY");
        let keys: Option<Vec<Self>> = public.map(parse).collect();
        match keys {
            None => Err("expected keys for ECDSA with the curve P-256, as `cosign generate-key-pair` writes them"),
            Some(keys) if keys.is_empty() => Err("the file has no public key in PEM format: name cosign.pub"),
            Some(keys) => Ok(keys),
        }
    }
}

fn is_signed(message: &[u8], signature: &str, keys: &[PublicKey]) -> bool {
    let Ok(signature) = STANDARD.decode(signature) else {
        return false;
    };
    keys.iter().any(|key| {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &key.0);
        key.verify(message, &signature).is_ok()
    })
}

/// Returns whether one of the keys has signed a payload of simple signing that names the manifest.
pub(crate) fn payload_approves(payload: &[u8], signature: &str, manifest: Digest, keys: &[PublicKey]) -> bool {
    if !is_signed(payload, signature, keys) {
        return false;
    }
    let payload: Value = serde_json::from_slice(payload).unwrap_or_default();
    let critical = &payload["critical"];
    let manifest = manifest.to_string();
    // cosign writes the first spelling, and its specification has the second.
    let fields = ["docker-manifest-digest", "Docker-manifest-digest"];
    critical["type"] == SIMPLE_SIGNING_TYPE && fields.iter().any(|field| critical["image"][*field] == manifest)
}

/// Returns whether one of the keys has signed a bundle whose statement approves the manifest.
pub(crate) fn bundle_approves(bundle: &[u8], manifest: Digest, keys: &[PublicKey]) -> bool {
    let bundle: Value = serde_json::from_slice(bundle).unwrap_or_default();
    let envelope = &bundle["dsseEnvelope"];
    let Some(payload) = envelope["payload"].as_str().and_then(|text| STANDARD.decode(text).ok()) else {
        return false;
    };
    let message = pre_authentication_encoding(&payload);
    // cosign writes one signature, and each further one would cost a hash of the payload.
    let signature = envelope["signatures"][0]["sig"].as_str().unwrap_or_default();
    if envelope["payloadType"] != IN_TOTO_TYPE || !is_signed(&message, signature, keys) {
        return false;
    }
    let statement: Value = serde_json::from_slice(&payload).unwrap_or_default();
    let mut subjects = statement["subject"].as_array().into_iter().flatten();
    let hex = manifest.hex();
    statement["predicateType"] == SIGN_PREDICATE && subjects.any(|subject| subject["digest"]["sha256"] == hex)
}

/// Returns the message that a DSSE envelope signs for an in-toto statement.
fn pre_authentication_encoding(payload: &[u8]) -> Vec<u8> {
    let head = format!("DSSEv1 {} {IN_TOTO_TYPE} {} ", IN_TOTO_TYPE.len(), payload.len());
    [head.as_bytes(), payload].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    // OpenSSL made the key and both signatures.
    const KEY: &str = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEHjlCheATw5SmISHwCb9xqsEAVgKK\n\
        /RayYcLBnvUnFqK4u200kSsT3tnZlT2fLnQp+6j7WAr9kkFU6orkOFpO/Q==";
    const PAYLOAD_SIGNATURE: &str =
        "MEUCIQC7kLItTkPkHmg/kyUy/bgkO+Rt4YegY6Fb9MCeke+/dgIgVwJAKzfAqyWCggxSI6+pnJPj4aGH8cs5lspXnrrHWqs=";
    const STATEMENT_SIGNATURE: &str =
        "MEUCIDf5uEzJsmarv982fenomsZ32n7LTNlrZjvVmnOYsclHAiEAoEf8d88oCG4e04lkkb85oeywEBzQNX18FaJjJHB/XuM=";
    const ATTESTATION_SIGNATURE: &str =
        "MEQCIAZlo3AGK092rElCWBBxzGbXvXivJIq6SzdyoOE2Tn2yAiAGz9fifyExepDSTX0A89fOutJYFCJYiZRyTKQTWxa76A==";
    const OTHER_KEY: &str = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAESOQfgSjtGb4CvwD2iqKg1FsSMbGb\n\
        LmLfbSBS84n7S8Z7hHxi8Wof9ToLUffxINGENUGokiUXEmv+L7H17EZD6w==";

    fn keys(base64: &[&str]) -> Vec<PublicKey> {
        let block = |key: &&str| format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n");
        PublicKey::parse_all(&base64.iter().map(block).collect::<Vec<_>>().concat()).unwrap()
    }

    #[test]
    fn a_payload_approves_only_its_manifest_and_only_with_its_key() {
        let (manifest, other) = (Digest::of(b"manifest"), Digest::of(b"other"));
        let payload = |digest: Digest| {
            let image = format!(r#"{{"docker-manifest-digest":"{digest}"}}"#);
            format!(r#"{{"critical":{{"image":{image},"type":"{SIMPLE_SIGNING_TYPE}"}},"optional":null}}"#)
        };
        let approves = |named, asked, trusted: &[&str]| {
            payload_approves(payload(named).as_bytes(), PAYLOAD_SIGNATURE, asked, &keys(trusted))
        };
        assert!(approves(manifest, manifest, &[OTHER_KEY, KEY]));
        assert!(!approves(manifest, manifest, &[OTHER_KEY]));
        assert!(!approves(manifest, other, &[KEY]), "a signature of another image");
        assert!(!approves(other, other, &[KEY]), "a changed payload");
    }

    #[test]
    fn a_bundle_approves_only_its_subject_and_is_no_attestation() {
        let manifest = Digest::of(b"manifest");
        let bundle = |predicate: &str, signature: &str| {
            let subject = format!(r#"{{"digest":{{"sha256":"{}"}}}}"#, manifest.hex());
            let statement = format!(r#"{{"subject":[{subject}],"predicateType":"{predicate}"}}"#);
            let envelope = json!({"payload": STANDARD.encode(statement), "payloadType": IN_TOTO_TYPE,
                "signatures": [{"sig": signature}]});
            json!({ "dsseEnvelope": envelope }).to_string().into_bytes()
        };
        let signed = bundle(SIGN_PREDICATE, STATEMENT_SIGNATURE);
        assert!(bundle_approves(&signed, manifest, &keys(&[KEY])));
        assert!(!bundle_approves(&signed, manifest, &keys(&[OTHER_KEY])));
        assert!(!bundle_approves(&signed, Digest::of(b"other"), &keys(&[KEY])));
        let attested = bundle("https://slsa.dev/provenance/v1", ATTESTATION_SIGNATURE);
        assert!(!bundle_approves(&attested, manifest, &keys(&[KEY])));
        assert!(!bundle_approves(b"[", manifest, &keys(&[KEY])));
    }

    #[test]
    fn a_file_without_a_key_of_p256_is_refused() {
        assert!(PublicKey::parse_all("").unwrap_err().contains("no public key"));
        let short = "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----";
        assert!(PublicKey::parse_all(short).unwrap_err().contains("P-256"));
    }
}
