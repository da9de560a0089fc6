//! `port-forward`: forwards local ports to a pod.
use crate::{owner_pods, targets};
use anyhow::{Context, Result, bail};
use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use sampan_api::{
    Reason,
    rpc::PortForwardRequest,
    views::{Container, ContainerPort, IntOrString, Pod, ServicePort},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use sampan_system::process::NO_ADDRESS_FAMILY;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

const EXAMPLES: &str = "Examples:
  sampan port-forward web-6d4cf56db6-abcde 8080:80
  sampan port-forward svc/web 8080:http            # a Service's port, by number or name
  sampan port-forward deploy/web 8080 :5432        # the same local port; any local port
  sampan port-forward --address 0.0.0.0 pod/db 5432";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PortForwardArgs {
    /// A pod, or a resource with pods as TYPE/NAME
    #[arg(value_name = "POD | TYPE/NAME")]
    target: String,
    /// Ports to forward: REMOTE, LOCAL:REMOTE, or :REMOTE for a random local port
    #[arg(value_name = "[LOCAL:]REMOTE", required = true)]
    ports: Vec<Ports>,
    /// Addresses to listen on (comma separated); localhost means 127.0.0.1 and, if available, ::1
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', default_value = "localhost")]
    address: Vec<String>,
}

/// A local port, and a port of the pod by number or name.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Ports {
    local: Option<u16>,
    remote: String,
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("invalid port \"{text}\": expected REMOTE, LOCAL:REMOTE or :REMOTE");
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        if remote.is_empty() {
            return Err(wrong());
        }
        // Only the local port may be 0, for any free one.
        for (port, lowest) in [(remote, 1), (local, 0)] {
            if port
                .parse::<u64>()
                .is_ok_and(|number| !(lowest..=65535).contains(&number))
            {
                return Err(format!("port {port} is out of range: expected {lowest} to 65535"));
            }
        }
        let local = match (local, local == remote) {
            ("", _) => Some(0),
            // For a named port, the local port is chosen once its number is known.
            (local, true) => local.parse().ok(),
            (local, false) => Some(local.parse().map_err(|_| wrong())?),
        };
        Ok(Ports {
            local,
            remote: remote.to_owned(),
        })
    }
}

/// The pod that connections are forwarded to.
pub struct ForwardTarget {
    pub session: Session,
    pub namespace: String,
    pub pod: String,
}

impl ForwardTarget {
    fn first_request(&self, port: u16) -> PortForwardRequest {
        PortForwardRequest {
            namespace: self.namespace.clone(),
            pod: self.pod.clone(),
            port: port.into(),
            ..PortForwardRequest::default()
        }
    }

    /// Fails if the server would refuse a connection for this reason. Other failures may be over by the next connection.
    async fn check(&self, port: u16, reason: Reason) -> Result<()> {
        let request = PortForwardRequest {
            check_only: true,
            ..self.first_request(port)
        };
        let call = sampan_relay::port_forward(self.session.channel(), stream::iter([request]));
        match self.session.once(call).await {
            Err(error) if failure::reason(&error) == Some(reason) => Err(error),
            _ => Ok(()),
        }
    }
}

pub async fn run(args: PortForwardArgs, session: &Session) -> Result<()> {
    let key = targets::pod_or_typed(&args.target, &session.namespace)?;
    let named = session.get(&key).await?;
    let pod = match named.kind.kind {
        "Pod" => named.clone(),
        _ => owner_pods::pods_of(&named, session).await?.remove(0),
    };
    let way = Arc::new(ForwardTarget {
        session: session.clone(),
        namespace: pod.namespace().to_owned(),
        pod: pod.name().to_owned(),
    });

    let places = args.address.iter().map(|text| addresses(text));
    let places = places.collect::<Result<Vec<_>>>()?;
    let mut listeners = Vec::new();
    for ports in &args.ports {
        let remote = remote(&named, &pod, &ports.remote)?;
        way.check(remote, Reason::Forbidden).await?;

        let mut local = ports.local.unwrap_or(remote);
        for place in &places {
            for listener in listen(place, local).await? {
                let at = listener.local_addr()?;
                println!("Forwarding from {at} -> {remote}");
                // A random port is the same on all addresses.
                local = at.port();
                listeners.push(accept(listener, remote, way.clone()));
            }
        }
    }

    futures::future::try_join_all(listeners).await?;
    Ok(())
}

/// Parses an address to listen on. `localhost` gives two, of which one must be available.
fn addresses(text: &str) -> Result<Vec<IpAddr>> {
    if text == "localhost" {
        return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
    }
    let address = text.trim_start_matches('[').trim_end_matches(']').parse();
    Ok(vec![address.with_context(|| {
        format!("\"{text}\" is not an address to listen on")
    })?])
}

/// Listens on the same port of all addresses.
async fn listen(place: &[IpAddr], mut port: u16) -> Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    let mut failures = Vec::new();
    for address in place {
        let at = SocketAddr::new(*address, port);
        let bound = TcpListener::bind(at).await.and_then(|listener| {
            port = listener.local_addr()?.port();
            Ok(listener)
        });
        match bound {
            Ok(listener) => listeners.push(listener),
            Err(error) => failures.push((at, error)),
        }
    }
    let listen_error = |at: SocketAddr| format!("unable to listen on {at}: is the port in use?");
    if listeners.is_empty()
        && let Some((at, error)) = failures.pop()
    {
        return Err(error).context(listen_error(at));
    }
    // No warning on hosts without IPv6.
    for (at, error) in failures {
        if error.kind() != std::io::ErrorKind::AddrNotAvailable && error.raw_os_error() != Some(NO_ADDRESS_FAMILY) {
            terminal::warn(&format!("{}: {error}", listen_error(at)));
        }
    }
    Ok(listeners)
}

/// Returns the number of the pod's port; for a port of a Service, that of its target port.
fn remote(named: &Doc, pod: &Doc, wanted: &str) -> Result<u16> {
    let mut wanted = wanted.to_owned();
    if named.kind.kind == "Service" {
        let port = ServicePort::new(owner_pods::service_port(named, &wanted)?);
        wanted = port.target_port().unwrap_or(IntOrString::Int(port.port())).to_string();
    }
    if let Ok(number) = wanted.parse::<u16>()
        && number > 0
    {
        return Ok(number);
    }

    let containers = Pod::new(&pod.value).spec().containers();
    let ports = containers.iter().flat_map(Container::ports);
    let found = ports
        .clone()
        .find(|port| port.has(ContainerPort::NAME) && port.name() == wanted);
    if let Some(number) = found.and_then(|port| u16::try_from(port.container_port()).ok()) {
        return Ok(number);
    }

    let ports = Vec::from_iter(ports.map(|port| port.json().clone()));
    let has = owner_pods::format_ports(&ports, ContainerPort::CONTAINER_PORT.name);
    bail!("pod {} has no port {wanted}: it has {has}", pod.name())
}

/// Forwards the connections of a listener, until one finds that the pod is gone.
async fn accept(listener: TcpListener, port: u16, way: Arc<ForwardTarget>) -> Result<()> {
    let (failed, mut failures) = mpsc::unbounded_channel::<anyhow::Error>();
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            Some(error) = failures.recv() => {
                // A node also says so of a pod that it has yet to learn of.
                if failure::reason(&error) == Some(Reason::NotFound) {
                    way.check(port, Reason::NotFound).await?;
                }
                failure::print_error(&error);
                continue;
            }
        };

        println!("Handling connection for {}", listener.local_addr()?.port());
        let (way, failed) = (way.clone(), failed.clone());
        sampan_tasks::spawn(async move {
            if let Err(error) = carry(stream, port, &way).await {
                // It fails only if the command is ending.
                let _ = failed.send(error);
            }
        });
    }
}

/// Forwards the data of one connection in both directions. If either end breaks, the other is reset.
pub async fn carry(stream: TcpStream, port: u16, way: &ForwardTarget) -> Result<()> {
    stream.set_nodelay(true)?;
    let (chunks, mut writer) = sampan_relay::split_socket(stream)?;

    let has_client_failed = Arc::new(AtomicBool::new(false));
    let flag = has_client_failed.clone();
    let chunks = chunks.inspect_err(move |_| flag.store(true, Ordering::Relaxed));
    let requests = stream::iter([Ok(way.first_request(port))]).chain(chunks.map_ok(PortForwardRequest::from));

    let written = match sampan_relay::try_port_forward(way.session.channel(), requests).await {
        Ok(responses) => writer.write(responses.into_inner(), |response| response.data).await,
        Err(status) => Err(status),
    };
    // A client that resets its connection breaks the call, which is no failure of the server.
    if has_client_failed.load(Ordering::Relaxed) {
        return Ok(());
    }
    written.map_err(|status| way.session.error(status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_port_is_the_same_in_both_families() {
        let place = addresses("localhost").unwrap();
        let listeners = listen(&place, 0).await.unwrap();
        let ports: Vec<u16> = listeners.iter().map(|l| l.local_addr().unwrap().port()).collect();
        assert!(
            !ports.is_empty() && ports.iter().all(|port| *port == ports[0]),
            "{ports:?}"
        );
        // If one address is in use, the other one is enough.
        let error = listen(&place[..1], ports[0]).await.unwrap_err();
        assert!(error.to_string().contains("is the port in use?"), "{error}");
        drop(listeners);
        let _taken = TcpListener::bind((place[0], ports[0])).await.unwrap();
        let left = listen(&place, ports[0]).await;
        assert_eq!(left.is_ok(), ports.len() == 2, "{left:?}");
        assert_eq!(addresses("[::1]").unwrap(), addresses("::1").unwrap());
        assert!(addresses("here").unwrap_err().to_string().contains("\"here\""));
    }

    #[test]
    fn ports_as_kubectl_takes_them() {
        let of = |text: &str| text.parse::<Ports>().map(|ports| (ports.local, ports.remote));
        assert_eq!(of("80"), Ok((Some(80), "80".to_owned())));
        assert_eq!(of("8080:80"), Ok((Some(8080), "80".to_owned())));
        assert_eq!(of(":80"), Ok((Some(0), "80".to_owned())));
        assert_eq!(of("http"), Ok((None, "http".to_owned())));
        assert_eq!(of("8080:http"), Ok((Some(8080), "http".to_owned())));
        for wrong in ["99999", "80:65536", "70000:80", "0"] {
            assert!(of(wrong).unwrap_err().contains("out of range"), "{wrong}");
        }
        for wrong in ["8080:", "x:80"] {
            assert!(of(wrong).unwrap_err().contains("LOCAL:REMOTE"), "{wrong}");
        }
    }
}
