//! `config kubeconfig --forward`: passes connections on to the Kubernetes API of a server that answers. TLS is between the
//! client and that server, so the forwarder lends nobody its rights.
use anyhow::{Context, Result, bail};
use futures::{StreamExt, stream::FuturesUnordered};
use sampan_api::rpc;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use sampan_tls::{Proxies, Proxy};
use std::{io, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};

/// Further connections wait in the listener's backlog.
const MAX_CONNECTIONS: usize = 256;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the address of the Kubernetes API at a server of the context that answers.
pub async fn api_address(session: &Session) -> Result<String> {
    // The kinds are not needed, so this asks for just one.
    let request = rpc::DiscoverRequest {
        api_version: "v1".to_owned(),
        plural: "pods".to_owned(),
        schemas: false,
    };
    let discover = || async { session.objects().discover(request.clone()).await };
    let address = session.retry(discover).await?.kube_api;
    if address.is_empty() {
        bail!("this server does not serve the Kubernetes API: start it without `--kube-api off`");
    }
    Ok(address)
}

/// Forwards until the command is interrupted.
pub async fn serve(listener: &TcpListener, session: &Session) -> Result<()> {
    sampan_system::process::ignore_sigpipe();
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if open.len() < MAX_CONNECTIONS => {
                open.push(pass(accepted.context("cannot accept a connection")?.0, session));
            }
            Some(ended) = open.next() => {
                if let Err(error) = ended {
                    terminal::warn(&failure::words(&error));
                }
            }
        }
    }
}

async fn pass(mut client: TcpStream, session: &Session) -> Result<()> {
    let address = api_address(session).await?;
    let server = connect(&address, |host, port| Proxies::from_env().choose(true, host, port)).await;
    let mut server = server.with_context(|| format!("cannot connect to {address}"))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    // Either side may reset the connection; the client notices that itself.
    let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    Ok(())
}

/// Connects as the session does: directly, or else through the proxy.
async fn connect(address: &str, proxy_for: impl Fn(&str, u16) -> Option<Proxy>) -> io::Result<TcpStream> {
    let direct = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let direct = direct.unwrap_or_else(|elapsed| Err(elapsed.into()));
    if direct.is_err()
        && let Some((host, port)) = address.rsplit_once(':')
        && let Ok(port) = port.parse()
        && let Some(proxy) = proxy_for(host, port)
    {
        return timeout(CONNECT_TIMEOUT, proxy.plain_tunnel(host, port)).await?;
    }
    direct
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn a_server_that_is_not_reached_directly_is_reached_through_the_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let proxy = tokio::spawn(async move {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            head
        });
        connect("127.0.0.1:1", |_, _| Proxy::parse(&url)).await.unwrap();
        assert!(proxy.await.unwrap().starts_with(b"CONNECT 127.0.0.1:1 "));
    }
}
