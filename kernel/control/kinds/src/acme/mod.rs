//! The AcmeConfiguration, with which Ingresses and Gateways get certificates, and the servers' records of those.
use crate::{Causes, Document, Strategy, singleton};
use sampan_api::views::{AcmeCertificate, AcmeConfiguration};
use sampan_printers::columns::{AGE, NAME, first, or_none, standard};

pub(crate) const CONFIGURATION: Strategy = Strategy {
    kinds: &["AcmeConfiguration"],
    validate,
    columns: &[
        NAME,
        standard("DIRECTORY", |o, _| {
            AcmeConfiguration::new(o).spec().directory().to_owned()
        }),
        standard("EMAIL", |o, _| AcmeConfiguration::new(o).spec().email().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const CERTIFICATE: Strategy = Strategy {
    kinds: &["AcmeCertificate"],
    columns: &[
        NAME,
        standard("HOSTS", |o, _| {
            first(AcmeCertificate::new(o).hosts().iter().map(str::to_owned), "<none>")
        }),
        standard("PHASE", |o, _| AcmeCertificate::new(o).phase().to_owned()),
        standard("EXPIRES", |o, _| {
            or_none(AcmeCertificate::new(o).issued().not_after().unwrap_or_default())
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    singleton::check_name(object, causes);

    let spec = object.get(AcmeConfiguration::SPEC);
    causes.add_if(
        !is_directory(spec.directory()),
        "spec.directory",
        "must be an HTTPS address such as https://ca.example.com/directory",
    );
    causes.add_if(
        !is_email(spec.email()),
        "spec.email",
        "must be one address such as admin@example.com",
    );
}

fn is_directory(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._~:/?[]=&%+".contains(letter);
    let rest = text.strip_prefix("https://").unwrap_or_default();
    rest.starts_with(|letter: char| letter.is_ascii_alphanumeric() || letter == '[') && rest.chars().all(is_plain)
}

/// The address becomes a `mailto:` URL, in which RFC 8555 allows neither fields nor a list.
fn is_email(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._+'=".contains(letter);
    let is_part = |part: &str| !part.is_empty() && part.chars().all(is_plain);
    text.split_once('@')
        .is_some_and(|(user, domain)| is_part(user) && is_part(domain))
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::json;

    #[test]
    fn an_authority_needs_https_and_one_address() {
        for (directory, email, wrong) in [
            ("https://ca.test:14000/dir", "a.b+c@site.test", None),
            ("http://ca.test/dir", "a@site.test", Some("spec.directory")),
            ("https://ca.test/a b", "a@site.test", Some("spec.directory")),
            ("https:///dir", "a@site.test", Some("spec.directory")),
            ("https://ca.test/dir", "a@site.test,b@site.test", Some("spec.email")),
            ("https://ca.test/dir", "a@site.test?cc=b", Some("spec.email")),
            ("https://ca.test/dir", "admin", Some("spec.email")),
        ] {
            let object = json!({"apiVersion": "sampan.dev/v1", "kind": "AcmeConfiguration",
                "metadata": {"name": "default"}, "spec": {"directory": directory, "email": email}});
            let error = manifest(object.to_string().as_bytes()).err().map(|one| one.to_string());
            assert_eq!(error.is_some(), wrong.is_some(), "{directory} {email}: {error:?}");
            assert!(error.unwrap_or_default().contains(wrong.unwrap_or_default()));
        }
    }
}
