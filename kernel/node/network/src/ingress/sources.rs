//! Finds the Secrets and ConfigMaps that entries name, and the data in them.
use k8s_openapi::ByteString;
use sampan_api::{Key, Object};
use sampan_data_plane::tables::{Credential, CredentialSource, Users};
use sampan_node_plugins::ingress::{Authority, Entry, Pool, TlsMode, VirtualHost};
use sampan_tls::KeyPair;
use std::collections::BTreeMap;

pub fn named_by(entry: &Entry) -> Vec<CredentialSource> {
    let (certificates, authorities) = match entry {
        Entry::Pool(Pool { tls: Some(tls), .. }) => (
            tls.client_certificate.as_slice(),
            tls.validation.as_ref().map(|validation| &validation.authorities),
        ),
        Entry::Host(VirtualHost {
            tls: Some(TlsMode::Https(tls) | TlsMode::Terminate(tls)),
            ..
        }) => (
            tls.certificates.as_slice(),
            tls.clients.as_ref().map(|clients| &clients.authorities),
        ),
        Entry::Route(route) => {
            return Vec::from_iter(route.access.basic.as_ref().map(|basic| CredentialSource::Users {
                secret: basic.secret.clone(),
                key_per_user: basic.key_per_user,
            }));
        }
        _ => return Vec::new(),
    };

    let authorities = authorities
        .into_iter()
        .flatten()
        .cloned()
        .map(CredentialSource::Authority);
    certificates
        .iter()
        .cloned()
        .map(CredentialSource::Certificate)
        .chain(authorities)
        .collect()
}

/// None: the source is no object.
pub fn key_of(source: &CredentialSource) -> Option<Key> {
    let (resource, reference) = match source {
        CredentialSource::Certificate(secret)
        | CredentialSource::Users { secret, .. }
        | CredentialSource::Authority(Authority::Secret(secret)) => ("secrets", secret),
        CredentialSource::Authority(Authority::ConfigMap(map)) => ("configmaps", map),
        CredentialSource::Authority(Authority::System) => return None,
    };
    Some(Key::new(resource, &reference.namespace, &reference.name))
}

/// Returns whether an authority comes with a list of revoked certificates, as ingress-nginx reads it.
pub fn has_revocations(source: &CredentialSource, object: &Object) -> bool {
    matches!(source, CredentialSource::Authority(_)) && !object.field_value("data")["ca.crl"].is_null()
}

/// None: the object lacks a key, or cannot be used.
pub fn read(source: &CredentialSource, object: &Object) -> Option<Credential> {
    let text = |bytes: &[u8]| encoding_rs::UTF_8.decode(bytes).0.into_owned();
    let mut data: BTreeMap<String, String> = match source {
        CredentialSource::Authority(Authority::ConfigMap(_)) => {
            let data: BTreeMap<String, String> = object.field("data").ok()?;
            data.into_iter()
                .map(|(name, value)| (name, text(value.as_bytes())))
                .collect()
        }
        _ => {
            let data: BTreeMap<String, Option<ByteString>> = object.field("data").ok()?;
            data.into_iter()
                .filter_map(|(name, bytes)| Some((name, text(&bytes?.0))))
                .collect()
        }
    };

    Some(match source {
        CredentialSource::Certificate(_) => {
            let cert_pem = data.remove("tls.crt")?;
            let key_pem = data.remove("tls.key")?;
            Credential::Certificate(KeyPair { cert_pem, key_pem }.into())
        }
        CredentialSource::Authority(_) => Credential::Authority(data.remove("ca.crt")?),
        CredentialSource::Users {
            key_per_user: false, ..
        } => Credential::Users(htpasswd(&data.remove("auth")?)),
        CredentialSource::Users { .. } => Credential::Users(
            data.into_iter()
                .map(|(user, hash)| (user, hash.trim().to_owned()))
                .collect(),
        ),
    })
}

/// Parses lines of `USER:HASH[:COMMENT]`. As in nginx, the first line of a user counts.
fn htpasswd(text: &str) -> Users {
    let user = |line: &str| {
        let mut fields = line.split(':').map(str::to_owned);
        fields.next().zip(fields.next())
    };
    let lines = text.lines().rev().map(str::trim);
    lines.filter(|line| !line.starts_with('#')).filter_map(user).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_node_plugins::ingress::Reference;
    use serde_json::json;

    #[test]
    fn passwords_are_read_as_people_save_them() {
        let file = "\u{feff}ann:first:comment\r\n#bob:gone\r\n\r\nann:second\r\n";
        for (key, text, key_per_user) in [("auth", file, false), ("ann", "first\n", true)] {
            let object = Object::default().with_field("data", &json!({key: ByteString(text.into())}));
            let secret = Reference {
                namespace: "a".into(),
                name: "users".into(),
            };
            let found = read(&CredentialSource::Users { secret, key_per_user }, &object);
            assert_eq!(json!(found), json!({"Users": {"ann": "first"}}));
        }
    }
}
