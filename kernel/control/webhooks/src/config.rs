//! The field `clientConfig`: the address of a webhook, and the authorities of its certificate.
use sampan_api::Cause;
use serde::Deserialize;
use url::Url;

const HTTPS_PORT: u16 = 443;

/// Has either `url` or `service`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientConfig {
    pub url: Option<String>,
    pub service: Option<ServiceReference>,
    /// Certificates in PEM, in base64. Without any, those of the server's machine are trusted.
    pub ca_bundle: Option<String>,
    /// It is an extension API server, which is shown the certificate of the front proxy.
    #[serde(skip)]
    pub is_extension: bool,
    /// Its own certificate is not verified.
    #[serde(skip)]
    pub is_unverified: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceReference {
    pub namespace: String,
    pub name: String,
    pub path: Option<String>,
    pub port: Option<i64>,
}

impl ServiceReference {
    pub(super) fn port(&self) -> Option<u16> {
        let port = self.port.map_or(Some(HTTPS_PORT), |port| port.try_into().ok());
        port.filter(|port| *port != 0)
    }
}

impl ClientConfig {
    /// Returns the URL of the webhook, for messages.
    pub fn address(&self) -> String {
        let Some(service) = &self.service else {
            return self.url.clone().unwrap_or_default();
        };
        let port = service.port().unwrap_or_default();
        let path = service.path.as_deref().unwrap_or_default();
        format!("https://{}.{}.svc:{port}{path}", service.name, service.namespace)
    }

    /// Adds what is wrong with the config at the field `path`. As in Kubernetes, `caBundle` is not read before a call: charts
    /// install a placeholder and replace it later.
    pub fn check(&self, path: &str, causes: &mut Vec<Cause>) {
        let mut cause = |field: &str, message: &str| {
            causes.push(Cause::new(format!("{path}{field}"), message));
        };

        match (&self.url, &self.service) {
            (Some(url), None) => {
                if let Err(error) = parse_url(url) {
                    cause(".url", &error.to_string());
                }
            }
            (None, Some(service)) => {
                for (field, value) in [
                    (".service.namespace", &service.namespace),
                    (".service.name", &service.name),
                ] {
                    if value.is_empty() {
                        cause(field, "required");
                    }
                }

                if service.port().is_none() {
                    cause(".service.port", "must be between 1 and 65535");
                }

                let is_plain = |c: char| c.is_ascii_graphic() && !"?#".contains(c);
                let path = service.path.as_deref().filter(|path| !path.is_empty()).unwrap_or("/");
                if !path.starts_with('/') || !path.chars().all(is_plain) {
                    cause(
                        ".service.path",
                        "must start with a '/', and have no spaces, query or fragment",
                    );
                }
            }
            _ => cause("", "exactly one of url or service is required"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error("must be a URL such as https://host[/path]: {0}")]
    Syntax(#[from] url::ParseError),
    #[error("'https' is the only allowed URL scheme")]
    Scheme,
    #[error("user information, a query and a fragment are not permitted in the URL")]
    Parts,
}

pub(super) fn parse_url(text: &str) -> Result<Url, UrlError> {
    let url = Url::parse(text)?;
    if url.scheme() != "https" {
        return Err(UrlError::Scheme);
    }
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(UrlError::Parts);
    }
    Ok(url)
}
