//! Probes over HTTP and HTTPS.
use super::{ProbeError, USER_AGENT, authority, host_of};
use crate::reconcile::ProbeResult;
use http::Response;
use k8s_openapi::api::core::v1::HTTPGetAction;
use rustls::{ClientConfig, client::Resumption};
use sampan_http::{
    body,
    redirect::{Get, Policy},
};
use sampan_tls::Proxies;
use std::{
    error::Error,
    sync::{Arc, LazyLock},
};

/// Bytes of a response's body that are read.
const MAX_BODY: usize = 10 << 10;

/// As in the kubelet, the tenth redirect is an error.
const MAX_REDIRECTS: usize = 9;

/// All probes share it, since even a plain one may be redirected to HTTPS. Each makes a full handshake.
static TLS: LazyLock<Result<Arc<ClientConfig>, rustls::Error>> = LazyLock::new(|| {
    let mut config = sampan_tls::unverified(&[b"http/1.1"])?;
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
});

/// Sends a GET request, which succeeds with a status from 200 to 399. A redirect to another host is a success with a warning.
pub async fn get(action: &HTTPGetAction, port: u16, address: &str) -> Result<ProbeResult, ProbeError> {
    let response = request(action, port, address).await?;
    match response.status().as_u16() {
        200..300 => Ok(ProbeResult::Success),
        300..400 => {
            let body = String::from_utf8_lossy(response.body());
            Ok(ProbeResult::Warning(format!(
                "Probe terminated redirects, Response body: {body}"
            )))
        }
        status => Err(ProbeError::HttpStatus(status)),
    }
}

/// Sends a GET request, and returns the response. Redirects to the same host are followed. Certificates are not checked.
pub async fn request(action: &HTTPGetAction, port: u16, address: &str) -> Result<Response<Vec<u8>>, ProbeError> {
    let host = host_of(action.host.as_deref(), address);
    let https = action
        .scheme
        .as_deref()
        .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
    let scheme = if https { "https" } else { "http" };
    let path = action.path.as_deref().unwrap_or("/");
    let slash = if path.starts_with('/') { "" } else { "/" };
    let url = format!("{scheme}://{}{slash}{path}", authority(host, port));
    let given = action.http_headers.iter().flatten();
    let mut headers: Vec<(&str, &str)> = given.map(|header| (&*header.name, &*header.value)).collect();
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("user-agent")) {
        headers.insert(0, ("user-agent", USER_AGENT));
    }
    let response = fetch(&url, &headers).await;
    response.map_err(|error| ProbeError::Get(url, error))
}

async fn fetch(url: &str, headers: &[(&str, &str)]) -> Result<Response<Vec<u8>>, Box<dyn Error + Send + Sync>> {
    let tls = TLS.clone()?;
    let mut get = Get::new(url.parse()?, headers, Policy::SameHost, MAX_REDIRECTS);
    let (head, body) = get.fetch(&Proxies::default(), &tls).await?.into_parts();
    // The body is read so that the server does not see an aborted response. Only the status decides the result.
    let (prefix, _) = body::read_prefix(body, MAX_BODY).await;
    Ok(Response::from_parts(head, prefix))
}
