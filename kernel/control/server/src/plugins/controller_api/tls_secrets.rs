//! Checks the certificate and key in a Secret with the TLS library that the nodes serve them with.
//!
//! Controllers have no such library, and read the result as the Secret `NAME/certificate`. The ConfigMap of such a
//! name has the result for the authorities in `ca.crt`.
use k8s_openapi::api::core::v1::Secret;
use sampan_api::{Key, Object};
use sampan_state::Snapshot;
use sampan_tls::{Certificate, KeyPair, authorities_in};
use std::sync::Arc;

/// Returns the result for such a key: an object whose field `problem` says why the certificate is unusable, or is null. A usable
/// one also has the fields that `network_annotations::certificates` reads.
pub fn document(key: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    let name = key
        .name
        .strip_suffix("/certificate")
        .filter(|_| &*key.resource == "secrets" || &*key.resource == "configmaps")?;
    let object = state.get(&key.sibling(name))?;
    let with_problem = |problem: Option<String>| Object::default().with_field("problem", &problem);
    Some(Arc::new(match &*key.resource {
        "secrets" => match pair(&object).map(|pair| Certificate::of_pem(&pair.cert_pem)) {
            Ok(Ok(certificate)) => described(with_problem(None), certificate),
            other => with_problem(other.err()),
        },
        _ => with_problem(authorities_problem(&object)),
    }))
}

fn described(object: Object, certificate: Certificate) -> Object {
    let mut names = certificate.names;
    // ingress-nginx and curl fall back to the common name, too.
    if names.is_empty() {
        names.push(certificate.user);
    }
    object
        .with_field("beginsMs", &certificate.not_before.as_millisecond().max(0))
        .with_field("endsMs", &certificate.not_after.as_millisecond().max(0))
        .with_field("ends", &certificate.not_after.to_string())
        .with_field("names", &names)
}

fn authorities_problem(config_map: &Object) -> Option<String> {
    let data = config_map.field_value("data");
    let found = authorities_in(data["ca.crt"].as_str().unwrap_or_default().as_bytes());
    found
        .is_empty()
        .then(|| "its key ca.crt has no certificate in PEM".to_owned())
}

/// Returns the certificate and key of a Secret, or why they are unusable.
fn pair(secret: &Object) -> Result<KeyPair, String> {
    let secret: Secret = secret.typed().map_err(|error| error.message)?;
    let kind = secret.type_.as_deref().unwrap_or("Opaque");
    if kind != "kubernetes.io/tls" {
        return Err(format!("its type is {kind}, but must be kubernetes.io/tls"));
    }
    let mut data = secret.data.unwrap_or_default();
    let mut text = |name: &str| {
        let bytes = data.remove(name).ok_or_else(|| format!("it has no {name}"))?;
        String::from_utf8(bytes.0).map_err(|_| format!("{name} is not PEM"))
    };
    let pair = KeyPair {
        cert_pem: text("tls.crt")?,
        key_pem: text("tls.key")?,
    };
    match pair.certified() {
        Ok(_) => Ok(pair),
        Err(error) if error.is_of_key() => Err(format!("tls.key: {error}")),
        Err(error) => Err(format!("tls.crt: {error}")),
    }
}
