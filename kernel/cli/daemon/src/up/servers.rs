//! The servers of a machine that has joined as a node: finds one that answers, and stores the addresses of `up --server`.
use super::notify;
use anyhow::{Result, bail};
use futures::{StreamExt, stream::FuturesUnordered};
use sampan_agent::UNREACHABLE_ADVICE;
use sampan_api::{
    ApiError, DEFAULT_NAMESPACE, Key, Reason, SERVERS_HOST,
    rpc::{self, objects_client::ObjectsClient},
};
use sampan_client::{Backoff, Servers};
use sampan_output::terminal;
use sampan_replica::peers::{self, Peer};
use sampan_server::{
    enroll::{Enrolled, enrolled, node_identity},
    token::Role,
};
use sampan_session::{channel, contexts::Access};
use sampan_tls::KeyPair;
use std::{
    error::Error,
    path::Path,
    time::{Duration, Instant},
};
use tonic::{Status, transport::Channel};

type Client = ObjectsClient<Channel>;

/// Timeout of a request to one server. One without a leader says so after three seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Time without a server after which a starting node warns. Running servers elect a leader in it.
const WARNING_DELAY: Duration = Duration::from_secs(3);

const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The answer of a server about an object.
pub struct Lookup {
    /// `HOST:PORT`
    pub server: String,
    pub exists: bool,
}

/// Why no server has answered.
pub struct NoAnswer {
    pub why: String,
    /// A server of the cluster runs, but the certificate is revoked or of a retired authority.
    pub is_refused: bool,
}

impl From<String> for NoAnswer {
    fn from(why: String) -> Self {
        NoAnswer { why, is_refused: false }
    }
}

/// Returns the addresses of all servers that the machine knows: `first`, then those that its agent has learned.
pub fn known(data: &Path, first: &[String]) -> Vec<String> {
    sampan_agent::known_servers(&data.join("node"), first)
}

/// Returns the access to these servers with a certificate.
pub fn access(cluster_name: &str, servers: &[String], ca_pem: &str, keys: &KeyPair) -> Access {
    Access {
        context: cluster_name.to_owned(),
        server: servers.join(","),
        tls_server_name: SERVERS_HOST.to_owned(),
        namespace: DEFAULT_NAMESPACE.to_owned(),
        ca_pem: ca_pem.to_owned(),
        cert_pem: keys.cert_pem.clone(),
        key_pem: keys.key_pem.clone(),
    }
}

/// Returns the access of a machine that has joined as a node.
///
/// # Errors
/// If its certificate cannot be read.
pub fn node_access(data: &Path, node: &Enrolled) -> Result<Access> {
    let (ca_pem, keys) = node_identity(data)?;
    Ok(access(&node.cluster_name, &known(data, &node.servers), &ca_pem, &keys))
}

/// Asks all servers at once for an object, and returns the first answer.
///
/// # Errors
/// Each address with the reason why it gave no answer.
pub async fn look_up(access: &Access, key: &Key) -> Result<Lookup, NoAnswer> {
    let get = |mut client: Client| async move {
        match client.get(rpc::GetRequest::of(key)).await {
            Ok(_) => Ok(true),
            Err(status) if ApiError::from(status.clone()).reason == Reason::NotFound => Ok(false),
            Err(status) => Err(status),
        }
    };
    let (server, exists) = first_answer(access, get).await?;
    Ok(Lookup { server, exists })
}

/// Returns the first server that answers, with the members in its state. That needs no majority.
///
/// # Errors
/// As [`look_up`].
pub async fn members(access: &Access) -> Result<(String, Vec<Peer>), NoAnswer> {
    let list = |mut client: Client| async move {
        let request = rpc::ListRequest {
            selection: Some(rpc::Selection {
                resource: peers::RESOURCE.to_owned(),
                ..Default::default()
            }),
            stale: true,
            ..Default::default()
        };
        let listed = client.list(request).await?.into_inner().objects;
        let members = listed.iter().filter_map(|member| Peer::of(&member.object().ok()?));
        Ok::<_, Status>(members.collect::<Vec<_>>())
    };
    first_answer(access, list).await
}

/// Makes a call on all servers at once, and returns the first answer with its server.
async fn first_answer<T, F>(access: &Access, call: impl Fn(Client) -> F) -> Result<(String, T), NoAnswer>
where
    F: Future<Output = Result<T, Status>>,
{
    let call = &call;
    let ask = |server: String| async move { (answer(access, &server, call).await, server) };
    let mut requests: FuturesUnordered<_> = Servers::parse(&access.server).all().into_iter().map(ask).collect();
    let mut failures = Vec::new();
    let mut is_refused = false;
    while let Some((result, server)) = requests.next().await {
        match result {
            Ok(first) => return Ok((server, first)),
            Err(failure) => {
                failures.push(format!("{server}: {}", failure.why));
                is_refused |= failure.is_refused;
            }
        }
    }
    let why = failures.join("; ");
    Err(NoAnswer { why, is_refused })
}

async fn answer<T, F>(access: &Access, server: &str, call: impl Fn(Client) -> F) -> Result<T, NoAnswer>
where
    F: Future<Output = Result<T, Status>>,
{
    let access = Access {
        server: server.to_owned(),
        ..access.clone()
    };
    let client = ObjectsClient::new(channel(&access).map_err(|error| format!("{error:#}"))?);
    let status = match tokio::time::timeout(REQUEST_TIMEOUT, call(client)).await {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(status)) => status,
        Err(_) => return Err(format!("no answer within {REQUEST_TIMEOUT:?}").into()),
    };
    if status.details().is_empty()
        && let Some(source) = status.source()
    {
        let why = sampan_tls::refused(source).map_or_else(|| sampan_tls::origin(source), ToString::to_string);
        let is_refused = sampan_tls::is_issuer_refused(source);
        return Err(NoAnswer { why, is_refused });
    }
    let error = ApiError::from(status);
    Err(NoAnswer {
        is_refused: error.is_revoked(),
        why: error.message,
    })
}

/// Returns the address of a server that serves this node now.
async fn reach(access: &Access) -> Result<String, NoAnswer> {
    let lookup = look_up(access, &Key::new("namespaces", "", DEFAULT_NAMESPACE)).await?;
    // Every cluster has this namespace. Another service of a server's machine may answer "not found", too.
    if lookup.exists {
        Ok(lookup.server)
    } else {
        Err(format!("{}: this is not the port of a server's --listen", lookup.server).into())
    }
}

/// Waits without limit until a server answers, and returns its address. Warns once if that takes long, unless `is_quiet`.
pub async fn wait_for_one(access: &Access, is_quiet: bool) -> String {
    let began = Instant::now();
    let mut is_reported = false;
    let mut retry = Backoff::default();
    retry.limit(MAX_RETRY_DELAY);
    loop {
        match reach(access).await {
            Ok(server) => return server,
            Err(NoAnswer { why, is_refused }) if !is_reported && (is_refused || began.elapsed() >= WARNING_DELAY) => {
                is_reported = true;
                // The agent explains a refusal.
                if !is_quiet && !is_refused {
                    terminal::warn(&format!("no server answers ({why}). {UNREACHABLE_ADVICE}"));
                }
                // The agent manages its pods, so systemd must not end it for a start that takes too long.
                notify::ready();
            }
            Err(_) => {}
        }
        retry.wait().await;
    }
}

/// Stores the addresses of `--server` as those of the node's servers, for this start and later ones.
///
/// # Errors
/// If the machine is not a node without a server, or no server of its cluster answers there. Nothing is changed then.
pub async fn replace(data: &Path, given: &str) -> Result<()> {
    let Some(before) = enrolled(data)?.filter(|enrolled| enrolled.role == Role::Node.as_str()) else {
        bail!(
            "--server gives a node the new address of its servers, and {} is not the directory of a machine that has \
             joined as a node: a server's own address is set with --listen or --advertise, and a new node needs \
             `sampan join`",
            data.display()
        );
    };

    let servers = Servers::parse(given).all();
    if servers.is_empty() {
        bail!("--server is empty: expected HOST:PORT, or several with commas between them");
    }
    // A systemd service may pass the same flag at every start, even while the servers are down.
    if servers == before.servers {
        return Ok(());
    }

    let (ca_pem, keys) = node_identity(data)?;
    if let Err(NoAnswer { why, .. }) = reach(&access(&before.cluster_name, &servers, &ca_pem, &keys)).await {
        bail!(
            "--server: no server of this node's cluster answers ({why}). The node keeps its addresses ({}). Check the \
             address; if the cluster was restored from a snapshot, run `sampan join HOST:PORT --token TOKEN --rejoin`",
            before.servers.join(", ")
        );
    }

    let after = Enrolled { servers, ..before };
    after.save(data)?;
    terminal::note(&format!(
        "node \"{}\" uses the server at {}, also at later starts",
        after.name,
        after.servers.join(", ")
    ));
    Ok(())
}
