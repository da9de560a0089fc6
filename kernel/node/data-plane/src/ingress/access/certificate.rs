//! Checks the certificate of a client's connection, and describes it to the backend in ingress-nginx's headers.
use super::RESERVED;
use crate::ingress::{
    body::Body,
    client::ClientInfo,
    error_response::{bad_request, redirect, text_response},
    expressions,
    spellings::remove_spellings,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use pem::{EncodeConfig, LineEnding, Pem};
use percent_encoding::percent_encode;
use regex::bytes::Regex;
use sampan_node_plugins::ingress::ClientCertificate;
use x509_parser::{
    objects::{oid_registry, oid2abbrev},
    x509::{AttributeTypeAndValue, X509Name},
};

#[derive(Debug)]
pub struct CertificateCheck {
    rule: ClientCertificate,
    /// None: the rule has none, or an invalid one.
    subject: Option<Regex>,
}

impl CertificateCheck {
    pub fn new(rule: ClientCertificate) -> Self {
        let subject = rule.subject.as_deref().and_then(expressions::compile);
        CertificateCheck { rule, subject }
    }

    /// Sets the headers, or returns the response for a client that is refused.
    pub fn apply(&self, client: &ClientInfo, headers: &mut HeaderMap) -> Option<Response<Body>> {
        // The handshake may have been for a narrower host, or by the rule of another Ingress.
        let is_ours = client
            .validation
            .as_ref()
            .is_some_and(|made| made.authorities == std::slice::from_ref(&self.rule.authority));
        let certificate = client.certificate.as_ref().filter(|_| is_ours);
        let is_verified = certificate.is_some_and(|certificate| certificate.is_verified);

        if self.rule.required && !is_verified {
            return Some(match (&self.rule.error_page, certificate) {
                (Some(url), _) => redirect(StatusCode::FOUND, HeaderValue::try_from(url).ok()),
                _ if !is_ours => bad_request(
                    "this path needs a client certificate, but TLS has ended elsewhere, or the host has another authority",
                ),
                (None, Some(_)) => bad_request("the client certificate is not valid for this path"),
                (None, None) => bad_request("this path needs a client certificate"),
            });
        }

        let parsed = certificate.and_then(|certificate| x509_parser::parse_x509_certificate(&certificate.der).ok());
        let (subject, issuer) = parsed
            .map(|(_, parsed)| (distinguished(parsed.subject()), distinguished(parsed.issuer())))
            .unzip();
        let is_named =
            matches!((&self.subject, &subject), (Some(regex), Some(text)) if regex.is_match(text.as_bytes()));
        if self.rule.subject.is_some() && !(is_verified && is_named) {
            return Some(text_response(
                StatusCode::FORBIDDEN,
                "the client certificate's subject may not use this path",
            ));
        }

        let verdict = certificate.map_or("NONE", |_| if is_verified { "SUCCESS" } else { "FAILED" });
        for (name, value) in [
            ("ssl-client-verify", Some(verdict.to_owned())),
            ("ssl-client-subject-dn", subject),
            ("ssl-client-issuer-dn", issuer),
            (
                "ssl-client-cert",
                certificate.filter(|_| self.rule.pass).map(|one| escaped_pem(&one.der)),
            ),
        ] {
            remove_spellings(headers, name);
            if let Some(Ok(value)) = value.map(HeaderValue::try_from) {
                headers.insert(name, value);
            }
        }

        None
    }
}

/// Writes a name as RFC 4514 does: the last part first.
fn distinguished(name: &X509Name<'_>) -> String {
    let mut parts = Vec::from_iter(
        name.iter()
            .map(|part| Vec::from_iter(part.iter().map(attribute)).join("+")),
    );
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let mut text = match oid2abbrev(attribute.attr_type(), oid_registry()) {
        // OpenSSL's name, which the expressions of users have.
        Ok("Email") => "emailAddress=".to_owned(),
        Ok(name) => format!("{name}="),
        Err(_) => format!("{}=", attribute.attr_type()),
    };
    for byte in attribute.attr_value().data {
        match byte {
            b',' | b'+' | b'"' | b'\\' | b'<' | b'>' | b';' | b'=' => text.extend(['\\', char::from(*byte)]),
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => text += &format!("\\{byte:02X}"),
        }
    }
    text
}

fn escaped_pem(der: &[u8]) -> String {
    let pem = pem::encode_config(
        &Pem::new("CERTIFICATE", der),
        EncodeConfig::new().set_line_ending(LineEnding::LF),
    );
    percent_encode(pem.as_bytes(), RESERVED).to_string()
}
