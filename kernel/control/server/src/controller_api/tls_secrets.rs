//! Checks the certificate and key in a Secret with the TLS library that the nodes serve them with.
//!
//! Controllers have no such library, and read the result as the Secret `NAME/certificate`. The ConfigMap of such a
//! name has the result for the authorities in `ca.crt`.
use k8s_openapi::api::core::v1::Secret;
use sampan_api::{Key, Object};
use sampan_state::Snapshot;
use sampan_tls::{KeyPair, authorities_in};
use std::sync::Arc;

/// Returns the result for such a key: an object whose field `problem` says why the certificate is unusable, or is null.
pub fn document(key: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    let name = key
        .name
        .strip_suffix("/certificate")
        .filter(|_| &*key.resource == "secrets" || &*key.resource == "configmaps")?;
    let object = state.get(&key.sibling(name))?;
    let problem = match &*key.resource {
        "secrets" => problem(&object),
        _ => authorities_problem(&object),
    };
    Some(Arc::new(Object::default().with_field("problem", &problem)))
}

fn authorities_problem(config_map: &Object) -> Option<String> {
    let data = config_map.field_value("data");
    let found = authorities_in(data["ca.crt"].as_str().unwrap_or_default().as_bytes());
    found
        .is_empty()
        .then(|| "its key ca.crt has no certificate in PEM".to_owned())
}

fn problem(secret: &Object) -> Option<String> {
    let secret: Secret = match secret.typed() {
        Ok(secret) => secret,
        Err(error) => return Some(error.message),
    };
    let kind = secret.type_.as_deref().unwrap_or("Opaque");
    if kind != "kubernetes.io/tls" {
        return Some(format!("its type is {kind}, but must be kubernetes.io/tls"));
    }
    let mut data = secret.data.unwrap_or_default();
    let texts = ["tls.crt", "tls.key"].map(|name| match data.remove(name) {
        None => Err(format!("it has no {name}")),
        Some(bytes) => String::from_utf8(bytes.0).map_err(|_| format!("{name} is not PEM")),
    });
    let error = match texts {
        [Ok(cert_pem), Ok(key_pem)] => KeyPair { cert_pem, key_pem }.certified().err()?,
        [Err(why), _] | [_, Err(why)] => return Some(why),
    };
    let field = if error.is_of_key() { "tls.key" } else { "tls.crt" };
    Some(format!("{field}: {error}"))
}
