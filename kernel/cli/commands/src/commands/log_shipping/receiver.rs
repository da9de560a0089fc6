//! The flags of `logs ship` that describe the receiver: its protocol, its URL and its credentials.
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use http::Uri;
use sampan_manifests::manifest::read_text;
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fs::File,
    net::IpAddr,
    path::{Path, PathBuf},
};

/// Elasticsearch makes a data stream of a name of this form.
const DEFAULT_INDEX: &str = "logs-sampan-default";

/// Leaves out of a bulk response what the shipper does not read.
const BULK_QUERY: &str = "filter_path=errors,items.*.status,items.*.error.type,items.*.error.reason";

const LOKI_PATH: &str = "/loki/api/v1/push";
const OTLP_PATH: &str = "/v1/logs";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// The bulk API of Elasticsearch and OpenSearch
    #[value(alias = "opensearch")]
    Elasticsearch,
    /// The push API of Loki 3
    Loki,
    /// OTLP over HTTP, as JSON
    Otlp,
}

#[derive(Debug, Default, Args)]
pub struct ReceiverArgs {
    /// Protocol of the receiver [default: by the URL's path, or its port: 9200, 3100 or 4318]
    #[arg(long, value_enum)]
    protocol: Option<Protocol>,
    /// Index or data stream of Elasticsearch [default: logs-sampan-default]
    #[arg(long, value_name = "NAME")]
    index: Option<String>,
    /// Tenant, for the header X-Scope-OrgID
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    /// User for basic authentication
    #[arg(long, value_name = "NAME", requires = "password_file", group = "credentials")]
    username: Option<String>,
    /// File with the password of --username
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// File with an encoded API key of Elasticsearch
    #[arg(long, value_name = "FILE", group = "credentials")]
    api_key_file: Option<PathBuf>,
    /// File with a bearer token
    #[arg(long, value_name = "FILE", group = "credentials")]
    token_file: Option<PathBuf>,
    /// File with the certificate authorities of the receiver, as PEM
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Your own Secret in kube-system, with the keys username and password, apiKey or token, and ca.crt
    #[arg(long, value_name = "NAME", group = "credentials", conflicts_with = "ca_file")]
    secret: Option<String>,
    /// HTTP proxy between the pods and the receiver, with USER:PASSWORD@ if it needs them
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
}

pub struct Receiver {
    pub protocol: Protocol,
    /// Of the requests.
    pub url: String,
    pub tenant: Option<String>,
    /// The user's Secret, in place of the shipper's own.
    pub secret: Option<String>,
    /// The content of the shipper's own Secret.
    pub data: BTreeMap<&'static str, String>,
}

impl Receiver {
    /// Returns a warning if credentials would be sent without TLS.
    pub fn warning(&self) -> Option<&'static str> {
        let has_credentials = self.secret.is_some() || self.data.keys().any(|key| !matches!(*key, "ca.crt" | "proxy"));
        let warning = "with http:// the shipper sends its credentials unencrypted: use https:// in --to";
        (has_credentials && self.url.starts_with("http://")).then_some(warning)
    }

    /// Returns a warning if the URL names loopback. It is no error, since the pods of a node without root share the machine's.
    pub fn loopback_warning(&self) -> Option<&'static str> {
        let uri: Uri = self.url.parse().ok()?;
        let host = uri.host()?.trim_matches(['[', ']']);
        let is_loopback =
            host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let warning = "on a node that runs as root, a loopback address is the shipper's own pod: \
                       give --to another address of the receiver's machine, or a Service";
        is_loopback.then_some(warning)
    }
}

impl ReceiverArgs {
    /// # Errors
    /// If the URL is invalid, or a file cannot be read.
    pub fn read(&self, to: &str) -> Result<Receiver> {
        let (protocol, url) = self.endpoint(to)?;

        let mut data = BTreeMap::new();
        data.extend(self.username.clone().map(|name| ("username", name)));
        for (key, file) in [
            ("password", &self.password_file),
            ("apiKey", &self.api_key_file),
            ("token", &self.token_file),
        ] {
            let Some(file) = file else { continue };
            let text = text_of(file)?;
            let line = text.trim_end_matches(['\r', '\n']);
            let is_one_line = !line.is_empty() && !line.contains(char::is_control);
            ensure!(is_one_line, "{} must have one line of text", file.display());
            data.insert(key, line.to_owned());
        }

        if let Some(file) = &self.ca_file {
            let text = text_of(file)?;
            let has_certificate = text.contains("-----BEGIN CERTIFICATE-----");
            ensure!(has_certificate, "{} has no certificate in PEM", file.display());
            data.insert("ca.crt", text);
        }

        if let Some(proxy) = &self.proxy {
            let uri: Uri = proxy.parse().unwrap_or_default();
            let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
            ensure!(is_http, "--proxy must be a URL such as http://proxy.example:3128");
            data.insert("proxy", proxy.clone());
        }

        Ok(Receiver {
            protocol,
            url,
            tenant: self.tenant.clone(),
            secret: self.secret.clone(),
            data,
        })
    }

    /// Returns the protocol, and the URL with the protocol's path.
    fn endpoint(&self, to: &str) -> Result<(Protocol, String)> {
        let invalid = "--to must be a URL such as https://search.example:9200";
        let uri: Uri = to.parse().context(invalid)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            bail!("{invalid}");
        };
        ensure!(
            !authority.as_str().contains('@'),
            "all who may read pods could read credentials in --to: use --username and --password-file"
        );

        let path = uri.path().trim_end_matches('/');
        let protocol = match (self.protocol, uri.port_u16()) {
            (Some(protocol), _) => protocol,
            _ if path.ends_with(LOKI_PATH) => Protocol::Loki,
            _ if path.ends_with(OTLP_PATH) => Protocol::Otlp,
            _ if path.ends_with("/_bulk") || self.index.is_some() => Protocol::Elasticsearch,
            (_, Some(9200)) => Protocol::Elasticsearch,
            (_, Some(3100)) => Protocol::Loki,
            (_, Some(4318)) => Protocol::Otlp,
            _ => bail!("the URL does not show the receiver's protocol: add --protocol elasticsearch, loki or otlp"),
        };

        let mut query: Vec<&str> = uri.query().into_iter().collect();
        let base = |suffix: &str| path.strip_suffix(suffix).unwrap_or(path);
        let path = match (protocol, self.index.as_deref()) {
            (Protocol::Elasticsearch, index) => {
                query.push(BULK_QUERY);
                bulk_path(path, index)?
            }
            (_, Some(_)) => bail!("--index is only for Elasticsearch and OpenSearch"),
            (Protocol::Loki, None) => format!("{}{LOKI_PATH}", base(LOKI_PATH)),
            (Protocol::Otlp, None) => format!("{}{OTLP_PATH}", base(OTLP_PATH)),
        };

        let url = format!("{scheme}://{authority}{path}?{}", query.join("&"));
        Ok((protocol, url.trim_end_matches('?').to_owned()))
    }
}

/// A path that ends with `INDEX/_bulk` stays as it is.
fn bulk_path(path: &str, index: Option<&str>) -> Result<String> {
    let base = path.strip_suffix("/_bulk");
    if index.is_none() && base.is_some_and(|base| !base.is_empty()) {
        return Ok(path.to_owned());
    }
    let index = index.unwrap_or(DEFAULT_INDEX);
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    ensure!(
        index.starts_with(is_plain) && index.chars().all(|c| is_plain(c) || "-_.".contains(c)),
        "--index must begin with a small letter or a digit, and have only these and -_."
    );
    Ok(format!("{}/{index}/_bulk", base.unwrap_or(path)))
}

fn text_of(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
    Ok(read_text(file, &name)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_shows_the_protocol_and_gets_its_path() {
        let endpoint = |to: &str| ReceiverArgs::default().endpoint(to).unwrap();
        let bulk = |url: &str| (Protocol::Elasticsearch, format!("{url}{BULK_QUERY}"));
        let default = bulk("https://a.example:9200/logs-sampan-default/_bulk?");
        assert_eq!(endpoint("https://a.example:9200/"), default);
        assert_eq!(endpoint("https://a.example:9200/_bulk"), default);
        let own = bulk("http://a.example/mine/_bulk?pipeline=p&");
        assert_eq!(endpoint("http://a.example/mine/_bulk?pipeline=p"), own);
        let loki = (Protocol::Loki, "http://[::1]:3100/loki/api/v1/push".to_owned());
        assert_eq!(endpoint("http://[::1]:3100"), loki);
        let otlp = (Protocol::Otlp, "http://a.example:3100/otlp/v1/logs".to_owned());
        assert_eq!(endpoint(&otlp.1), otlp);
    }

    #[test]
    fn credentials_without_tls_get_a_warning() {
        let warns = |to: &str, secret: Option<&str>, key: &'static str| {
            let mut receiver = ReceiverArgs::default().read(to).unwrap();
            receiver.secret = secret.map(str::to_owned);
            receiver.data.insert(key, String::new());
            receiver.warning().is_some()
        };
        assert!(warns("http://a.example:9200", None, "token"));
        assert!(warns("http://a.example:9200", Some("mine"), "ca.crt"));
        assert!(!warns("http://a.example:9200", None, "ca.crt"));
        assert!(!warns("https://a.example:9200", None, "token"));
    }

    #[test]
    fn a_receiver_on_loopback_gets_a_warning() {
        for (host, warns) in [
            ("localhost", true),
            ("127.0.0.1", true),
            ("[::1]", true),
            ("192.0.2.1", false),
            ("localhost.example", false),
        ] {
            let receiver = ReceiverArgs::default().read(&format!("http://{host}:9200")).unwrap();
            assert_eq!(receiver.loopback_warning().is_some(), warns, "{host}");
        }
    }

    #[test]
    fn a_url_that_cannot_work_is_refused() {
        for (to, advice) in [
            ("a.example:9200", "must be a URL"),
            ("ftp://a.example:9200", "must be a URL"),
            ("https://me:secret@a.example:9200", "--password-file"),
            ("https://a.example", "--protocol"),
        ] {
            let error = ReceiverArgs::default().endpoint(to).unwrap_err().to_string();
            assert!(error.contains(advice), "{to}: {error}");
        }
        assert!(bulk_path("", Some("../Logs")).is_err());
    }
}
