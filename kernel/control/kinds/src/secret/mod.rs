//! Secrets.
use crate::{Causes, Document, Strategy, config_map};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{service_account, views::Secret};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::{Map, Value};

pub(crate) const SECRET: Strategy = Strategy {
    kinds: &["Secret"],
    is_confidential: true,
    validate,
    validate_client,
    normalize,
    check_immutable: config_map::check_immutable,
    columns: &[
        NAME,
        standard("TYPE", |o, _| Secret::new(o).type_().to_owned()),
        standard("DATA", |o, _| Secret::new(o).data().len().to_string()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(secret: &Document, causes: &mut Causes) {
    causes.data_keys(secret, [Secret::DATA.name, Secret::STRING_DATA.name]);
    let account = secret.metadata.annotations.get(service_account::NAME_ANNOTATION);
    if secret.get(Secret::TYPE) == service_account::SECRET_TYPE && account.is_none_or(String::is_empty) {
        let field = format!("metadata.annotations[{}]", service_account::NAME_ANNOTATION);
        causes.add(field, "required: the name of the ServiceAccount");
    }
}

/// Moves `stringData` to `data`.
fn normalize(secret: &mut Document) {
    config_map::join_lines(secret, Secret::DATA.name);

    let texts = secret.get(Secret::STRING_DATA);
    if texts.json().is_object() {
        let mut data = secret.get(Secret::DATA).json().as_object().cloned().unwrap_or_default();
        for (name, text) in texts.iter() {
            data.insert(name.to_owned(), STANDARD.encode(text).into());
        }
        secret.remove(Secret::STRING_DATA.name);
        secret.set(Secret::DATA.name, data);
    }
}

/// Checks the size of a Secret, and that it has the keys of its type.
fn validate_client(_: Option<&Document>, secret: &Document, causes: &mut Causes) {
    config_map::check_size(secret.get(Secret::STRING_DATA), secret.get(Secret::DATA), causes);

    let data = secret.get(Secret::DATA);
    let keys: &[&str] = match secret.get(Secret::TYPE) {
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/basic-auth" if data.get("password").is_none() => &["username"],
        _ => &[],
    };

    for key in keys {
        let is_json = |text: &str| {
            let bytes = STANDARD.decode(text).unwrap_or_default();
            serde_json::from_slice::<Map<String, Value>>(&bytes).is_ok()
        };
        let message = match data.get(key) {
            None => "required for this type of Secret",
            Some(value) if key.starts_with(".docker") && !is_json(value) => "is not an object in JSON",
            Some(_) => continue,
        };
        causes.add(format_args!("data[{key}]"), message);
    }
}

#[cfg(test)]
mod tests {
    use crate::config_map::tests::wrong;
    use serde_json::json;

    #[test]
    fn a_secret_for_a_token_names_its_account() {
        let of = |kind: &str| wrong("Secret", &json!({ "type": kind }));
        assert_eq!(of("example.com/token"), []);
        let refused = of("kubernetes.io/service-account-token");
        assert!(
            refused[0].0 == "metadata.annotations[kubernetes.io/service-account.name]",
            "{refused:?}"
        );
    }
}
