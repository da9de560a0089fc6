//! Reads the endpoint of a context from a config file of kubectl.
use super::rest::Endpoint;
use anyhow::{Context, Result, anyhow, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use sampan_api::views::{self, List};
use sampan_manifests::manifest;
use std::{fs::File, path::Path};

views::declare! {
    Kubeconfig {
        current_context: Option<&'a str> = "current-context";
        contexts: List<'a, Entry<'a>>;
        clusters: List<'a, Entry<'a>>;
        users: List<'a, Entry<'a>>;
    }

    /// An entry has its name, and the one field that belongs to its list.
    Entry {
        name: Option<&'a str>;
        context: ContextNames<'a>;
        cluster: Cluster<'a>;
        user: User<'a>;
    }

    ContextNames {
        cluster: &'a str;
        user: &'a str;
    }

    Cluster {
        server: &'a str;
        proxy_url: &'a str = "proxy-url";
        ca_data: Option<&'a str> = "certificate-authority-data";
        ca_file: Option<&'a str> = "certificate-authority";
    }

    User {
        cert_data: Option<&'a str> = "client-certificate-data";
        cert_file: Option<&'a str> = "client-certificate";
        key_data: Option<&'a str> = "client-key-data";
        key_file: Option<&'a str> = "client-key";
        token: Option<&'a str>;
        token_file: Option<&'a str> = "tokenFile";
    }
}

fn find<'a>(entries: List<'a, Entry<'a>>, part: &str, name: &str, file: &Path) -> Result<Entry<'a>> {
    let found = entries.iter().find(|entry| entry.name() == Some(name));
    found.with_context(|| format!("{} has no {part} {name:?}", file.display()))
}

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
    let config = Kubeconfig::new(&config);

    let context = context.or(config.current_context()).filter(|name| !name.is_empty());
    let context = context.with_context(|| format!("{} has no current-context: name a context", file.display()))?;
    let names = find(config.contexts(), "context", context, file)?.context();
    let cluster = find(config.clusters(), "cluster", names.cluster(), file)?.cluster();
    let user = find(config.users(), "user", names.user(), file)?.user();

    // Without its own authority, the client would trust those of the machine.
    let cluster = Cluster::checked(cluster.json()).map_err(|wrong| {
        anyhow!(
            "the cluster {:?} in {} is invalid: {wrong}",
            names.cluster(),
            file.display()
        )
    })?;

    // A field has the content itself, or the path of a file from the folder of the kubeconfig.
    let content = |field: &str, data: Option<&str>, path: Option<&str>| -> Result<String> {
        match (data, path) {
            (Some(data), _) => decode(data).with_context(|| format!("{field}-data of {context:?} is invalid")),
            (None, Some(path)) => read(&file.parent().unwrap_or(file).join(path)),
            (None, None) => Ok(String::new()),
        }
    };

    let endpoint = Endpoint {
        url: cluster.server().to_owned(),
        proxy: cluster.proxy_url().to_owned(),
        ca_pem: content("certificate-authority", cluster.ca_data(), cluster.ca_file())?,
        cert_pem: content("client-certificate", user.cert_data(), user.cert_file())?,
        key_pem: content("client-key", user.key_data(), user.key_file())?,
        token: match user.token() {
            Some(token) => token.to_owned(),
            None => content("tokenFile", None, user.token_file())?.trim().to_owned(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_of_the_wrong_type_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("config");
        let config = "{contexts: [{name: a, context: {cluster: a, user: a}}], users: [{name: a, user: {token: t}}], \
                      clusters: [{name: a, cluster: {server: 'https://a', certificate-authority: [ca.pem]}}]}";
        std::fs::write(&file, config).unwrap();

        let error = read_kubeconfig(&file, Some("a")).map(drop).unwrap_err();
        assert!(error.to_string().contains("certificate-authority: expected"), "{error}");
    }
}
