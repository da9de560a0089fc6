//! The HTTP proxy through which a member is reached.
use anyhow::{Context, Result};
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;
use std::{env, net::IpAddr};

/// Returns the host of a URL, without the brackets of IPv6.
fn host(url: &str) -> Option<String> {
    Some(Url::parse(url).ok()?.host_str()?.trim_matches(['[', ']']).to_owned())
}

/// Returns the proxy that `HTTPS_PROXY` and `NO_PROXY` choose for a URL, with its credentials. As in kubectl, loopback has none.
pub fn of_environment(url: &str) -> Option<String> {
    let host = host(url)?;
    if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
        return None;
    }
    Matcher::from_env().intercept(&url.parse().ok()?)?;
    let mut values = ["HTTPS_PROXY", "https_proxy"]
        .into_iter()
        .filter_map(|name| env::var(name).ok());
    values.find(|value| !value.is_empty())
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
