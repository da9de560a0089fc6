//! `config kubeconfig --forward`: passes connections on to the Kubernetes API of a server that answers. TLS is between the
//! client and that server, so the forwarder lends nobody its rights.
use anyhow::{Context, Result, bail};
use futures::{StreamExt, stream::FuturesUnordered};
use sampan_api::rpc;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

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
    terminal::ignore_sigpipe();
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
    let server = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await;
    let server = server.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let mut server = server.with_context(|| format!("cannot connect to {address}"))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    // Either side may reset the connection; the client notices that itself.
    let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    Ok(())
}
