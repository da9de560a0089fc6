//! Mutual TLS connections to the servers of a context, and error messages for failed ones.
use super::certificate_warnings::ContextCertificate;
use crate::{
    contexts::Access,
    failure::{Unreachable, UnusableServer},
};
use anyhow::{Context, Result, anyhow, bail};
use http::Uri;
use sampan_api::{ApiError, rpc};
use sampan_tls::{Credentials, KeyPair, Proxies, RacingDialer, grpc, servers::Servers};
use std::{error::Error, io, sync::Arc};
use tonic::{ConnectError, Status, transport::Channel};

/// The next step for a user who has given kubectl's file.
const OWN_FILE: &str = "use the file that `sampan up` writes, by default ~/.sampan/config, and not that of kubectl";

/// Returns a channel that connects on first use.
///
/// # Errors
/// If the address or the certificates are malformed.
pub fn channel(access: &Access) -> Result<Channel> {
    channel_to(access, Servers::parse(&access.server))
}

/// As [`channel`], but connects to the next of these servers.
///
/// # Errors
/// As [`channel`].
pub fn channel_to(access: &Access, servers: Servers) -> Result<Channel> {
    let host = match access.tls_server_name.as_str() {
        "" => host_of(&access.server)?,
        name => name.to_owned(),
    };
    let dialer = credentials(access)?.dialer(servers.with_proxies(Proxies::from_env()), &host)?;
    let endpoint = sampan_tls::servers::endpoint()
        .max_frame_size(rpc::MAX_FRAME_SIZE)
        .initial_stream_window_size(rpc::STREAM_WINDOW)
        .initial_connection_window_size(rpc::CONNECTION_WINDOW);
    Ok(grpc::Connector::new(RacingDialer(dialer)).connect_lazy(&endpoint))
}

/// Returns the client's certificate and trusted CA.
///
/// # Errors
/// If the certificates are malformed.
pub fn credentials(access: &Access) -> Result<Arc<Credentials>> {
    if [&access.ca_pem, &access.cert_pem, &access.key_pem]
        .iter()
        .any(|pem| pem.is_empty())
    {
        bail!(
            "the context \"{}\" lacks certificate-authority-data, client-certificate-data or client-key-data, and `sampan` \
             uses no other credentials: {OWN_FILE}",
            access.context
        );
    }
    let own = KeyPair {
        cert_pem: access.cert_pem.clone(),
        key_pem: access.key_pem.clone(),
    };
    Credentials::new(&access.ca_pem, &own)
        .with_context(|| format!("the certificates of context \"{}\" cannot be used", access.context))
}

/// Returns the host of the first server. Joined machines store servers as HOST:PORT, without a scheme.
fn host_of(servers: &str) -> Result<String> {
    let first = servers.split(',').next().unwrap_or_default().trim();
    let first = first.split_once("://").map_or(first, |(_, rest)| rest);
    let wrong = || anyhow!("invalid server address \"{servers}\": expected https://HOST:PORT");
    let uri: Uri = format!("https://{first}").parse().map_err(|_| wrong())?;
    let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(wrong)?;
    Ok(host.trim_matches(['[', ']']).to_owned())
}

/// Converts the error of a call: to the server's error, or to the reason why the server cannot be reached.
pub fn explain(status: Status, server: &str, certificate: &ContextCertificate) -> anyhow::Error {
    if sampan_tls::is_json_response(&status) {
        return UnusableServer(format!(
            "{server} is the address of a Kubernetes API, but `sampan` needs that of --listen, by default port 7443: {OWN_FILE}"
        ))
        .into();
    }
    if status.code() == tonic::Code::Unimplemented && status.message().is_empty() {
        return anyhow!("the server {server} is too old for this command: upgrade all servers first");
    }

    let source = match status.source() {
        Some(source) if status.details().is_empty() => source,
        _ => return ApiError::from(status).into(),
    };
    if let Some(rejected) = sampan_tls::refused(source) {
        return UnusableServer(certificate.server_rejected(server, rejected)).into();
    }
    if let Some(alert) = sampan_tls::alert(source) {
        return UnusableServer(certificate.client_rejected(server, Some(alert))).into();
    }
    if was_refused(source) {
        return Unreachable(format!(
            "the connection to the server {server} was refused: is it running? {}, or choose another with --context \
             or --server",
            crate::advice::how_to_start_server()
        ))
        .into();
    }

    // A server that rejects a certificate may close the connection before its TLS alert arrives.
    if !certificate.is_valid() && !never_connected(source) {
        return anyhow!(certificate.client_rejected(server, None));
    }

    Unreachable(format!(
        "the server {server} cannot be reached: {}",
        sampan_tls::origin(source)
    ))
    .into()
}

/// Returns whether a server may have received the request of a failed call: not if there was no connection.
pub fn may_have_been_sent(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            return false;
        }
        cause = error.source();
    }
    true
}

fn was_refused(error: &(dyn Error + 'static)) -> bool {
    io_error_kind(error) == Some(io::ErrorKind::ConnectionRefused)
}

/// Reports whether there was no connection, so that the certificate cannot be the reason.
fn never_connected(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, NotFound, TimedOut};
    matches!(
        io_error_kind(error),
        Some(HostUnreachable | NetworkUnreachable | NotFound | TimedOut)
    )
}

/// Returns the kind of the first I/O error among an error's causes.
fn io_error_kind(error: &(dyn Error + 'static)) -> Option<io::ErrorKind> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let dial_error = match error.downcast_ref() {
            Some(sampan_tls::DialError::Io(error)) => Some(error),
            _ => None,
        };
        if let Some(error) = dial_error.or_else(|| error.downcast_ref::<io::Error>()) {
            return Some(error.kind());
        }
        cause = error.source();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_connection_was_not_sent() {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let status = Status::from_error(Box::new(ConnectError(refused().into())));
        assert!(!may_have_been_sent(&status), "{status:?}");
        assert!(may_have_been_sent(&Status::from_error(refused().into())));
        assert!(may_have_been_sent(&Status::unavailable("the server has no leader")));
    }

    #[test]
    fn the_tls_host_is_that_of_the_first_server() {
        for (servers, host) in [
            ("https://10.0.0.1:7443", "10.0.0.1"),
            ("10.0.0.1:7443,10.0.0.2:7443", "10.0.0.1"),
            ("https://[::1]:7443", "::1"),
            ("https://cluster.example/", "cluster.example"),
        ] {
            assert_eq!(host_of(servers).unwrap(), host, "{servers}");
        }
        assert!(
            host_of("https://")
                .unwrap_err()
                .to_string()
                .contains("https://HOST:PORT")
        );
    }
}
