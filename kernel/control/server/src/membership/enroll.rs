//! Joins a machine to a cluster. It trusts only the authority that its token names, requests a certificate, and stores the
//! result. `enrolled.json` is written last, so an interrupted join is simply repeated.
use crate::{
    own_objects::cluster_object::Build,
    token::{Role, Token},
};
use rustls::pki_types::ServerName;
use sampan_api::{
    ApiError, SERVERS_HOST,
    dual_stack::ClusterRanges,
    rpc::{JoinRequest, JoinResponse, membership_client::MembershipClient},
};
use sampan_auth::pki::{self, KeyPair, fingerprint};
use sampan_replica::peers::Peer;
use sampan_tls::{
    Certificate, CertificateRejected, CredentialsError, Dialer, Request, Tcp, Validity,
    files::{private_dir, read_pair, read_small, write_pair, write_private},
    grpc,
};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

/// Timeout of the join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of certificates read from a server's chain.
const MAX_CHAIN: usize = 5;

const FILE: &str = "enrolled.json";
/// A node's key and certificate, in one file.
const NODE_FILE: &str = "node.pem";
const AUTHORITY_FILE: &str = "ca.crt";
const MAX_FILE: u64 = 1 << 20;

/// The files that a join replaces in the data directory.
pub const IDENTITY_FILES: [&str; 3] = [FILE, NODE_FILE, AUTHORITY_FILE];

/// A machine's role in its cluster, stored when it joins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Enrolled {
    pub role: String,
    pub name: String,
    pub cluster: String,
    pub cluster_name: String,
    /// A server's Raft id.
    pub member: u64,
    pub peers: Vec<Peer>,
    /// Addresses of the control plane, `HOST:PORT`.
    pub servers: Vec<String>,
    /// Range of the pods' addresses on this machine; empty if none was assigned.
    pub pod_cidr: String,
    /// The cluster's ranges of pod and Service addresses; empty: the default ones.
    #[serde(default)]
    pub cluster_cidr: String,
    #[serde(default)]
    pub service_cidr: String,
    /// A server's listen address, and this machine's advertised address, as given at the join.
    #[serde(default)]
    pub listen: String,
    #[serde(default)]
    pub advertise: String,
}

impl Enrolled {
    /// Returns the ranges of its cluster.
    pub fn ranges(&self) -> Result<ClusterRanges, sampan_api::dual_stack::RangeError> {
        ClusterRanges::read(&self.cluster_cidr, &self.service_cidr)
    }

    /// Stores it in a data directory, atomically.
    pub fn save(&self, dir: &Path) -> Result<(), EnrollError> {
        let path = dir.join(FILE);
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::from);
        let written = text.and_then(|text| write_private(&path, &text));
        written.map_err(io_error(&path))
    }
}

/// Why a machine could not join.
#[derive(Debug, thiserror::Error)]
pub enum EnrollError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot reach {address}: {reason}. Is a server listening on that address (--listen)?")]
    Away { address: String, reason: String },
    #[error(
        "the server at {address} does not belong to the token's cluster: its authority is {found}, and the token \
         names {wanted}"
    )]
    Foreign {
        address: String,
        found: String,
        wanted: String,
    },
    #[error("the server at {address} cannot be trusted: {refused}")]
    Untrusted {
        address: String,
        refused: Box<CertificateRejected>,
    },
    #[error(
        "{address} is the address of the cluster's Kubernetes API: join at that of the server's --listen, by default \
         port 7443"
    )]
    KubernetesApi { address: String },
    #[error(transparent)]
    Tls(#[from] CredentialsError),
    #[error("the cluster at {address} refused the join: {error}")]
    Refused { address: String, error: ApiError },
    #[error("{} is damaged ({reason}): restore it, or move it away, remove this machine from the cluster, and join \
             again with --rejoin and its --name, which keeps its volumes", path.display())]
    Damaged { path: PathBuf, reason: String },
    #[error(transparent)]
    Pki(#[from] pki::PkiError),
    #[error(transparent)]
    Token(#[from] ApiError),
}

/// Parameters of a join.
#[derive(Clone, Debug)]
pub struct Enroll {
    /// A server of the cluster, `HOST:PORT`.
    pub address: String,
    pub token: Token,
    pub role: Role,
    pub name: String,
    /// The address a server will listen on; stored for its next start.
    pub listen: String,
    /// The advertised address of a server, or the address of a node.
    pub advertise: String,
    /// A server that stays a learner until it is promoted.
    pub standby: bool,
    /// Number of pods that the machine's range must have addresses for. 0: the usual range.
    pub max_pods: u32,
    /// Version and feature level of this program.
    pub build: Build,
}

/// Returns this machine's role if it has joined a cluster.
///
/// # Errors
/// I/O, or a file that cannot be read.
pub fn enrolled(dir: &Path) -> Result<Option<Enrolled>, EnrollError> {
    let path = dir.join(FILE);
    let text = read_small(&path, MAX_FILE).map_err(io_error(&path))?;
    text.map(|text| {
        serde_json::from_str(&text).map_err(|error| EnrollError::Damaged {
            path,
            reason: error.to_string(),
        })
    })
    .transpose()
}

/// Returns the path of the file with a node's key and certificate; renewals replace it.
pub fn node_file(dir: &Path) -> PathBuf {
    dir.join(NODE_FILE)
}

/// Returns the path of the file with the authorities that a node trusts.
pub fn authority_file(dir: &Path) -> PathBuf {
    dir.join(AUTHORITY_FILE)
}

/// Returns the authority's certificate, and the node's current certificate and key.
///
/// # Errors
/// I/O, or if there are none.
pub fn node_identity(dir: &Path) -> Result<(String, KeyPair), EnrollError> {
    let missing = || io::Error::from(io::ErrorKind::NotFound);
    let authority = dir.join(AUTHORITY_FILE);
    let own = node_file(dir);
    let ca_pem = read_small(&authority, MAX_FILE).and_then(|text| text.ok_or_else(missing));
    let pair = read_pair(&own).and_then(|pair| pair.ok_or_else(missing));
    Ok((ca_pem.map_err(io_error(&authority))?, pair.map_err(io_error(&own))?))
}

/// Returns whether a node may join again: its certificate is not valid now, and the token belongs to the same cluster. The pods
/// on its disk are that cluster's.
///
/// # Errors
/// I/O, or a certificate that cannot be read.
pub fn may_join_again(dir: &Path, token: &Token) -> Result<bool, EnrollError> {
    let (ca_pem, pair) = node_identity(dir)?;
    let certificate = Certificate::of_pem(&pair.cert_pem).map_err(|error| EnrollError::Damaged {
        path: node_file(dir),
        reason: error.to_string(),
    })?;
    let is_invalid = certificate.validity(jiff::Timestamp::now()) != Validity::Good;
    Ok(is_invalid && fingerprint(&ca_pem) == token.fingerprint)
}

/// Joins a cluster. The machine's role is stored in `dir`, a server's authority in `server`.
///
/// # Errors
/// If the join is refused, or its result cannot be stored.
pub async fn enroll(ask: &Enroll, dir: &Path, server: &Path) -> Result<Enrolled, EnrollError> {
    private_dir(dir).map_err(io_error(dir))?;
    request_admission(ask, None).await?.store(dir, server)
}

/// A cluster's consent to a join, which is not stored yet.
pub struct Admission {
    /// The machine has its earlier Node again.
    pub keeps_node: bool,
    enrolled: Enrolled,
    ca_pem: String,
    secret: Secret,
    /// That of a server's certificates.
    generation: u64,
}

enum Secret {
    Node(KeyPair),
    /// The authority's key, and those that the servers share.
    Server(String, Vec<bytes::Bytes>),
}

impl Admission {
    /// Stores the machine's role in `dir`, and a server's authority in `server`.
    ///
    /// # Errors
    /// I/O, or an authority that cannot be used.
    pub fn store(self, dir: &Path, server: &Path) -> Result<Enrolled, EnrollError> {
        match &self.secret {
            Secret::Node(pair) => {
                let authority = dir.join(AUTHORITY_FILE);
                let own = node_file(dir);
                write_private(&authority, self.ca_pem.as_bytes()).map_err(io_error(&authority))?;
                write_pair(&own, pair).map_err(io_error(&own))?;
            }
            Secret::Server(key_pem, shared) => {
                let authority = pki::Authority::adopt(server, &self.ca_pem, key_pem)?;
                sampan_auth::keys::store_shared_keys(authority.files(), shared).map_err(io_error(server))?;
                pki::Generation::write(server, self.generation).map_err(io_error(server))?;
            }
        }
        self.enrolled.save(dir)?;
        Ok(self.enrolled)
    }
}

/// Asks a cluster to admit this machine, and changes nothing on it. With its `earlier` certificate a node can keep its Node.
///
/// # Errors
/// If the server cannot be reached or trusted, or refuses the join.
pub async fn request_admission(ask: &Enroll, earlier: Option<&KeyPair>) -> Result<Admission, EnrollError> {
    let ca_pem = pinned_authority(ask).await?;
    let request = Request::new()?;
    let welcome = call(ask, &ca_pem, request.csr_pem.clone(), earlier).await?;

    let enrolled = Enrolled {
        role: ask.role.as_str().to_owned(),
        name: ask.name.clone(),
        cluster: welcome.cluster.clone(),
        cluster_name: welcome.cluster_name.clone(),
        member: welcome.member,
        peers: welcome
            .members
            .iter()
            .map(|member| Peer {
                id: member.id,
                name: member.name.clone(),
                address: member.address.clone(),
                standby: member.standby,
            })
            .collect(),
        servers: welcome.servers.clone(),
        pod_cidr: welcome.pod_cidr.clone(),
        cluster_cidr: welcome.cluster_cidr.clone(),
        service_cidr: welcome.service_cidr.clone(),
        listen: ask.listen.clone(),
        advertise: ask.advertise.clone(),
    };

    let secret = match ask.role {
        Role::Node => Secret::Node(request.answered(welcome.cert_pem)),
        Role::Server => Secret::Server(welcome.ca_key_pem, welcome.keys),
    };
    Ok(Admission {
        keeps_node: welcome.keeps_node,
        enrolled,
        // During a rotation it has the new authority, too.
        ca_pem: welcome.ca_pem,
        secret,
        generation: welcome.generation,
    })
}

async fn call(
    ask: &Enroll,
    ca_pem: &str,
    csr_pem: String,
    earlier: Option<&KeyPair>,
) -> Result<JoinResponse, EnrollError> {
    let address = || ask.address.clone();
    let away = |error: tonic::transport::Error| match sampan_tls::refused(&error) {
        Some(refused) => EnrollError::Untrusted {
            address: address(),
            refused: Box::new(refused.clone()),
        },
        None => EnrollError::Away {
            address: address(),
            reason: sampan_tls::origin(&error),
        },
    };

    let dialer = Dialer::of_nobody(ca_pem, Tcp(address()), SERVERS_HOST)?;
    let endpoint = Endpoint::from_shared(format!("http://{}", ask.address))
        .map_err(away)?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(JOIN_TIMEOUT);
    let channel = grpc::Connector::new(dialer).connect(&endpoint).await.map_err(away)?;

    let signature = earlier.and_then(|pair| pki::possession::prove(pair, &csr_pem));
    let request = JoinRequest {
        token: ask.token.reveal(),
        role: ask.role.as_str().to_owned(),
        name: ask.name.clone(),
        csr_pem,
        address: ask.advertise.clone(),
        version: ask.build.version.clone(),
        level: ask.build.level,
        standby: ask.standby,
        max_pods: ask.max_pods,
        earlier_cert_pem: earlier.map(|pair| pair.cert_pem.clone()).unwrap_or_default(),
        earlier_signature: signature.unwrap_or_default().into(),
    };

    let answer = MembershipClient::new(channel).join(request).await;
    match answer {
        Ok(welcome) => Ok(welcome.into_inner()),
        Err(status) if sampan_tls::is_json_response(&status) => Err(EnrollError::KubernetesApi { address: address() }),
        Err(status) => Err(EnrollError::Refused {
            address: address(),
            error: status.into(),
        }),
    }
}

/// Returns the authority's certificate from the server's chain if its digest is the one in the token. Nothing secret is sent
/// before that.
async fn pinned_authority(ask: &Enroll) -> Result<String, EnrollError> {
    let away = |error: io::Error| EnrollError::Away {
        address: ask.address.clone(),
        reason: error.to_string(),
    };
    // This connection only reads the chain and is dropped. The next one trusts the authority found here, once its digest
    // matches the token's.
    let config = sampan_tls::unverified(&[b"h2"]).map_err(|error| away(io::Error::other(error)))?;
    let host = ServerName::try_from(SERVERS_HOST).map_err(|error| away(io::Error::other(error)))?;
    let handshake = async {
        let stream = TcpStream::connect(&ask.address).await?;
        tokio_rustls::TlsConnector::from(Arc::new(config))
            .connect(host, stream)
            .await
    };
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake)
        .await
        .map_err(|_| away(io::ErrorKind::TimedOut.into()))?
        .map_err(away)?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let pems: Vec<String> = chain.iter().take(MAX_CHAIN).map(|der| pki::pem_of(der)).collect();
    let found = pems.iter().find(|pem| fingerprint(pem) == ask.token.fingerprint);
    found.cloned().ok_or_else(|| EnrollError::Foreign {
        address: ask.address.clone(),
        found: pems.last().map(|pem| fingerprint(pem)).unwrap_or_default(),
        wanted: ask.token.fingerprint.clone(),
    })
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> EnrollError {
    let path = path.to_owned();
    |source| EnrollError::Io { path, source }
}
