//! Description of a CertificateSigningRequest, with the names that it asks for.
use super::page::Page;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use sampan_api::views::CertificateSigningRequest;
use sampan_kinds::certificate_signing_request::state;
use sampan_manifests::doc::Doc;
use sampan_printers::age;
use std::net::IpAddr;
use x509_parser::{
    certification_request::X509CertificationRequest,
    extensions::{GeneralName, ParsedExtension},
    pem::parse_x509_pem,
    prelude::FromDer,
};

/// The attributes of a subject by their identifiers (X.520).
const ATTRIBUTES: [(&str, &str); 9] = [
    ("2.5.4.3", "Common Name"),
    ("2.5.4.5", "Serial Number"),
    ("2.5.4.6", "Country"),
    ("2.5.4.7", "Locality"),
    ("2.5.4.8", "Province"),
    ("2.5.4.9", "StreetAddress"),
    ("2.5.4.10", "Organization"),
    ("2.5.4.11", "Organizational Unit"),
    ("2.5.4.17", "PostalCode"),
];

pub fn describe(doc: &Doc, page: &mut Page) {
    let spec = CertificateSigningRequest::new(&doc.value).spec();
    page.field(0, "Name", doc.name());
    page.metadata(doc);
    page.field(0, "Requesting User", spec.username());
    page.field_if(0, "Signer", spec.signer_name());
    page.field_if_some(0, "Requested Duration", spec.expiration_seconds().map(age::human));
    page.field(0, "Status", state(&doc.value));

    if names(spec.request(), page).is_none() {
        page.field(0, "Subject", "<the request is not in the format PKCS #10>");
    }
}

fn names(encoded: &str, page: &mut Page) -> Option<()> {
    let pem = STANDARD.decode(encoded).ok()?;
    let (_, block) = parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;

    page.head(0, "Subject");
    for attribute in request.certification_request_info.subject.iter_attributes() {
        let id = attribute.attr_type().to_id_string();
        let known = ATTRIBUTES.iter().find(|(known, _)| *known == id);
        let name = known.map_or(id.as_str(), |(_, name)| *name);
        page.field(1, name, attribute.as_str().unwrap_or("<not text>").escape_debug());
    }

    for extension in request.requested_extensions().into_iter().flatten() {
        if let ParsedExtension::SubjectAlternativeName(alternative) = extension {
            page.head(0, "Subject Alternative Names");
            for (sort, name) in alternative.general_names.iter().map(alternative_name) {
                page.field(1, sort, name.escape_debug());
            }
        }
    }
    Some(())
}

fn alternative_name(name: &GeneralName<'_>) -> (&'static str, String) {
    match *name {
        GeneralName::DNSName(host) => ("DNS Names", host.to_owned()),
        GeneralName::RFC822Name(address) => ("Email Addresses", address.to_owned()),
        GeneralName::URI(uri) => ("URIs", uri.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            (
                "IP Addresses",
                address.map_or_else(|_| name.to_string(), |ip| ip.to_string()),
            )
        }
        _ => ("Other", name.to_string()),
    }
}
