//! PKCS #10 requests of users, and the client certificates that are issued for them with the request's own subject.
//!
//! Keeps the invariant C3 of `docs/internals/security.md`.
use super::identity::{AUTHENTICATED, Identity, IdentityError};
use x509_parser::{
    asn1_rs::Any, certification_request::X509CertificationRequest, error::X509Error, extensions::ParsedExtension,
    pem::parse_x509_pem, prelude::FromDer,
};

/// Size limit of a request in PEM.
const MAX_REQUEST: usize = 16 << 10;

/// Prefix of the users and groups that the cluster itself assigns.
const RESERVED: &str = "system:";

/// Reserved groups that give no rights beyond those of their bindings.
const OPEN_GROUPS: [&str; 2] = [AUTHENTICATED, "system:monitoring"];

/// The position of the subject among the fields of a TBSCertificate (RFC 5280, 4.1).
const SUBJECT_FIELD: usize = 5;

const BIT_STRING: u8 = 0x03;
const IA5_STRING: u8 = 0x16;
const SEQUENCE: u8 = 0x30;

/// Why a request is invalid, or gets no client certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("the request has more than {MAX_REQUEST} bytes")]
    TooLarge,
    #[error("PEM block type must be CERTIFICATE REQUEST")]
    NotPem,
    #[error("the request is not in the format PKCS #10")]
    Unreadable,
    #[error("the signature of the request is wrong, or its RSA key has fewer than 2048 bits")]
    Signature,
    #[error("the key or its signature algorithm is not supported: use ECDSA with P-256 or P-384, Ed25519 or RSA")]
    Algorithm,
    #[error("client certificates have no subject alternative names: leave them out of the request")]
    AlternativeNames,
    #[error("{name} {sort} is not allowed: names that begin with \"{RESERVED}\" are the cluster's own")]
    Reserved { name: String, sort: &'static str },
    #[error(transparent)]
    Subject(#[from] IdentityError),
}

/// A parsed request.
#[derive(Debug)]
pub struct SigningRequest {
    /// In DER, as is the key.
    pub(super) subject: Vec<u8>,
    pub(super) public_key: Vec<u8>,
    identity: Result<Identity, IdentityError>,
    /// False if the algorithm is unknown here. Another signer may know it.
    is_verified: bool,
    has_alternative_names: bool,
}

impl SigningRequest {
    /// Parses a request in PEM, and verifies its signature.
    ///
    /// # Errors
    /// If it is too large or malformed, or its signature is wrong.
    pub fn parse(pem: &[u8]) -> Result<Self, RequestError> {
        if pem.len() > MAX_REQUEST {
            return Err(RequestError::TooLarge);
        }
        let block = parse_x509_pem(pem).ok().map(|(_, block)| block);
        let block = block.filter(|block| block.label == "CERTIFICATE REQUEST");
        let block = block.ok_or(RequestError::NotPem)?;
        let (_, request) = X509CertificationRequest::from_der(&block.contents).map_err(|_| RequestError::Unreadable)?;
        let is_verified = match request.verify_signature() {
            Ok(()) => true,
            Err(X509Error::SignatureUnsupportedAlgorithm) => false,
            Err(_) => return Err(RequestError::Signature),
        };
        let has_alternative_names = request.requested_extensions().into_iter().flatten().any(
            |extension| matches!(extension, ParsedExtension::SubjectAlternativeName(names) if !names.general_names.is_empty()),
        );
        let info = &request.certification_request_info;
        Ok(SigningRequest {
            subject: info.subject.as_raw().to_vec(),
            public_key: info.subject_pki.raw.to_vec(),
            identity: Identity::of_subject(&info.subject),
            is_verified,
            has_alternative_names,
        })
    }

    /// Checks that the request may get a client certificate of the cluster.
    ///
    /// # Errors
    /// If the subject is no user, or one with rights that do not come from bindings.
    pub fn check_for_client(&self) -> Result<(), RequestError> {
        let who = self.identity.clone()?;
        let groups = who.groups.iter().filter(|group| !OPEN_GROUPS.contains(&group.as_str()));
        let mut names = groups.map(|group| (group, "group")).chain([(&who.user, "user")]);
        if let Some((name, sort)) = names.find(|(name, _)| name.starts_with(RESERVED)) {
            let name = name.clone();
            return Err(RequestError::Reserved { name, sort });
        }
        if self.has_alternative_names {
            return Err(RequestError::AlternativeNames);
        }
        if !self.is_verified {
            return Err(RequestError::Algorithm);
        }
        Ok(())
    }
}

/// Returns a certificate with another subject, and the signature that `sign` makes. The crate `rcgen` cannot write a subject
/// with several organisations.
pub(super) fn with_subject(
    certificate: &[u8],
    subject: &[u8],
    sign: impl FnOnce(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let [signed, algorithm, _] = elements(certificate)?[..] else {
        return None;
    };
    let mut fields = elements(signed)?;
    *fields.get_mut(SUBJECT_FIELD)? = subject;
    let signed = encode(SEQUENCE, &fields);
    // The first byte of a bit string is the number of its unused bits.
    let signature = encode(BIT_STRING, &[&[0], &sign(&signed)?]);
    Some(encode(SEQUENCE, &[&signed, algorithm, &signature]))
}

/// Returns an ASCII text in DER.
pub(super) fn ia5_string(text: &str) -> Vec<u8> {
    encode(IA5_STRING, &[text.as_bytes()])
}

/// Returns the elements of a sequence, each with its tag and length.
fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        found.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(found)
}

/// Returns an element in DER (X.690, 8.1.3 and 10.1).
fn encode(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let length = match u8::try_from(content.len()) {
        Ok(short) if short < 0x80 => vec![short],
        _ => {
            let bytes = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
            let count = bytes.clone().fold(0x80_u8, |count, _| count + 1);
            std::iter::once(count).chain(bytes).collect()
        }
    };
    [vec![tag], length, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_of_all_lengths_are_read_as_written() {
        for length in (0..300).chain(65_525..65_540) {
            let (text, empty) = (ia5_string(&"a".repeat(length)), ia5_string(""));
            let sequence = encode(SEQUENCE, &[&text, &empty]);
            assert_eq!(elements(&sequence), Some(vec![&text[..], &empty[..]]), "{length}");
        }
    }
}
