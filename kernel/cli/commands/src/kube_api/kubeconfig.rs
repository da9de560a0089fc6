//! Reads the endpoint of a context from a config file of kubectl.
use super::rest::Endpoint;
use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use federation_model::{items, text};
use sampan_manifests::manifest;
use serde_json::Value;
use std::{fs::File, path::Path};

/// Returns the endpoint of a context, by default of the current one.
///
/// # Errors
/// If the file is invalid or lacks the context, or its user has neither a certificate nor a token.
pub fn read_kubeconfig(file: &Path, context: Option<&str>) -> Result<Endpoint> {
    let read = |path: &Path| -> Result<String> {
        let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(manifest::read_text(file, &path.display().to_string())?)
    };
    let documents = manifest::parse(&read(file)?).with_context(|| format!("{} is not valid YAML", file.display()))?;
    let config = documents
        .into_iter()
        .next()
        .map(|document| document.value)
        .unwrap_or_default();

    let entry = |part: &str, name: &str| -> Result<Value> {
        let found = items(&config[format!("{part}s")])
            .iter()
            .find(|entry| entry["name"] == name);
        let found = found.with_context(|| format!("{} has no {part} {name:?}", file.display()))?;
        Ok(found[part].clone())
    };

    let context = context
        .or(config["current-context"].as_str())
        .filter(|name| !name.is_empty());
    let context = context.with_context(|| format!("{} has no current-context: name a context", file.display()))?;
    let names = entry("context", context)?;
    let cluster = entry("cluster", text(&names["cluster"]))?;
    let user = entry("user", text(&names["user"]))?;

    // A field has the content itself, or the path of a file from the folder of the kubeconfig.
    let content = |of: &Value, field: &str| -> Result<String> {
        match (of[format!("{field}-data")].as_str(), of[field].as_str()) {
            (Some(data), _) => decode(data).with_context(|| format!("{field}-data of {context:?} is invalid")),
            (None, Some(path)) => read(&file.parent().unwrap_or(file).join(path)),
            (None, None) => Ok(String::new()),
        }
    };

    let endpoint = Endpoint {
        url: text(&cluster["server"]).to_owned(),
        proxy: text(&cluster["proxy-url"]).to_owned(),
        ca_pem: content(&cluster, "certificate-authority")?,
        cert_pem: content(&user, "client-certificate")?,
        key_pem: content(&user, "client-key")?,
        token: match user["token"].as_str() {
            Some(token) => token.to_owned(),
            None => content(&user, "tokenFile")?.trim().to_owned(),
        },
    };
    ensure!(
        !endpoint.cert_pem.is_empty() || !endpoint.token.is_empty(),
        "the user of {context:?} has neither a certificate nor a token, and credential plugins are not run: give it a \
         token with `kubectl config set-credentials --token`"
    );
    Ok(endpoint)
}

/// Decodes a text from base64.
pub(crate) fn decode(data: &str) -> Result<String> {
    Ok(String::from_utf8(BASE64_STANDARD.decode(data)?)?)
}
