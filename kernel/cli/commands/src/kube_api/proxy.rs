//! The HTTP proxy through which a member is reached.
use anyhow::{Context, Result};
use reqwest::Url;
use sampan_tls::Proxies;

/// Returns the host of a URL, without the brackets of IPv6.
fn host(url: &str) -> Option<String> {
    Some(Url::parse(url).ok()?.host_str()?.trim_matches(['[', ']']).to_owned())
}

/// Returns the proxy that `HTTPS_PROXY` and `NO_PROXY` choose for a URL, with its credentials. As in kubectl, loopback has none.
pub fn of_environment(url: &str) -> Option<String> {
    let url = Url::parse(url).ok()?;
    Some(
        Proxies::from_env()
            .choose(true, url.host_str()?, url.port_or_known_default()?)?
            .url,
    )
}

/// Parses the URL of a proxy, whose scheme may be missing. The error does not repeat it, since it may have a password.
pub fn parse(proxy: &str) -> Result<Url> {
    let scheme = if proxy.contains("://") { "" } else { "http://" };
    let url = Url::parse(&format!("{scheme}{proxy}")).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
        .context("the proxy has no http:// or https:// URL")
}

/// Returns `NO_PROXY` for a worker, which reaches the hub directly. A hub on the member's host is left to its Service, for
/// which the node uses no proxy.
pub fn exceptions(hub_url: &str, member_url: &str) -> String {
    let hub = host(hub_url).filter(|hub| Some(hub) != host(member_url).as_ref());
    hub.unwrap_or_default()
}
