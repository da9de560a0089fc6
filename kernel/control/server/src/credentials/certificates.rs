//! The gRPC services for certificates: listing those in use, renewing the caller's, and this server's own.
//!
//! Keeps the invariants C2 and C3 of `docs/internals/security.md`.
use crate::{
    membership::{
        join::{addresses, check_csr},
        service::member_named,
    },
    node_clients::NodeClients,
};
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError, Key, Reason, Selection,
    rpc::{self, own_certificate_client::OwnCertificateClient},
};
use sampan_auth::{
    authentication::caller,
    authorization,
    keys::SharedKeys,
    pki::{Authority, Identity},
    rotation::{Machines, Rotator},
};
use sampan_objects::RpcResult;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_tls::{Certificate, Credentials, Renewer};
use std::{future::Future, sync::Arc, time::Duration};
use tonic::{Request, Response, transport::Channel};

/// Timeout of asking a server or node for its certificate.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a node's renewal. The node may have to find a server first.
const ROTATE_TIMEOUT: Duration = Duration::from_secs(20);
/// Concurrent requests to servers and nodes.
const MAX_CONCURRENT: usize = 64;

const AUTHORITY: &str = "authority";
const SERVER: &str = "server";
const NODE: &str = "node";

/// A server or node with a certificate, and the connection to it.
struct CertificateHolder {
    role: &'static str,
    name: String,
    channel: Result<Channel, ApiError>,
}

/// Implementation of the service `Certificates`.
pub struct Certificates {
    pub cluster_name: String,
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub nodes: Arc<NodeClients>,
    pub authority: Arc<Authority>,
    pub keys: Arc<SharedKeys>,
    pub own: OwnCertificateService,
}

#[tonic::async_trait]
impl Machines for Certificates {
    async fn survey(&self) -> Vec<rpc::Certificate> {
        let mut others: Vec<rpc::Certificate> = stream::iter(self.others().await)
            .map(|bearer| async move { bearer.show().await })
            .buffer_unordered(MAX_CONCURRENT)
            .collect()
            .await;
        // Servers before nodes.
        others.sort_by(|one, other| (&other.role, &one.name).cmp(&(&one.role, &other.name)));
        others.insert(0, self.own.current());
        others
    }

    async fn renew_node(&self, name: &str) -> Result<rpc::Certificate, ApiError> {
        let role = NODE.to_owned();
        let name = name.to_owned();
        self.rotate(&rpc::RotateRequest { role, name }).await
    }
}

impl Certificates {
    async fn list(&self) -> Vec<rpc::Certificate> {
        let machines = self.survey().await.into_iter().map(|shown| rpc::Certificate {
            ca_pem: String::new(),
            clients: Vec::new(),
            ..shown
        });
        let authorities = Certificate::all_of_pem(&self.authority.ca_pem())
            .into_iter()
            .map(|authority| rpc::Certificate {
                role: AUTHORITY.to_owned(),
                name: self.cluster_name.clone(),
                der: authority.der().to_vec().into(),
                ..Default::default()
            });
        authorities.chain(machines).collect()
    }

    /// Returns the other servers and all nodes.
    async fn others(&self) -> Vec<CertificateHolder> {
        let own = self.peers.own().member;
        let peers = self.peers.book().all().into_iter().filter(|peer| peer.id != own);
        let peers = peers.map(|peer| async move {
            CertificateHolder {
                role: SERVER,
                channel: self.peers.channel(peer.id).await,
                name: peer.name,
            }
        });
        let mut bearers = futures::future::join_all(peers).await;
        let state = self.replica.snapshot();
        let nodes = Selection::of("nodes");
        bearers.extend(state.list(&nodes).map(|(_, node)| CertificateHolder {
            role: NODE,
            name: node.metadata.name.clone(),
            channel: self.nodes.node(&node).map(|node| node.channel),
        }));
        bearers
    }

    fn renew(&self, who: &Identity, request: &rpc::RenewRequest) -> Result<rpc::RenewResponse, ApiError> {
        check_csr(&request.csr_pem)?;

        let authority = &self.authority;
        let signed = match (who.node(), who.server()) {
            (Some(node), _) => {
                let key = Key::new("nodes", "", node);
                if self.replica.snapshot().get(&key).is_none() {
                    let message = format!(
                        "node \"{node}\" is no longer in the cluster: it must join again (`sampan token create`, \
                         `sampan join`)"
                    );
                    return Err(ApiError::new(Reason::Forbidden, message));
                }
                authority.renew_node(node, who.lineage, &addresses(&request.addresses)?, &request.csr_pem)
            }
            (None, Some(_)) => {
                let message = format!("user \"{}\" is a server: it issues its certificate itself", who.user);
                return Err(ApiError::new(Reason::Forbidden, message));
            }
            (None, None) if who.is_by_request() => {
                let message = format!(
                    "the certificate of user \"{}\" was approved for a limited time: create another CertificateSigningRequest",
                    who.user
                );
                return Err(ApiError::new(Reason::Forbidden, message));
            }
            (None, None) => authority.sign_client(who, &request.csr_pem),
        };
        let cert_pem = signed.map_err(|error| ApiError::bad_request(error.to_string()))?;

        tracing::info!(user = who.user, "renewed a certificate");
        self.own.credentials.note_client(&cert_pem);
        Ok(rpc::RenewResponse {
            cert_pem,
            ca_pem: authority.ca_pem(),
        })
    }

    async fn rotate(&self, request: &rpc::RotateRequest) -> Result<rpc::Certificate, ApiError> {
        let name = request.name.clone();
        let (role, channel) = match request.role.as_str() {
            NODE => (NODE, self.nodes.node_named(&name).map(|node| node.channel)?),
            SERVER => {
                let peer = member_named(&self.replica.snapshot(), &name)?;
                if peer.id == self.peers.own().member {
                    return self.own.renew().await;
                }
                (SERVER, self.peers.channel(peer.id).await?)
            }
            other => {
                let message = format!("\"{other}\" is neither a server nor a node");
                return Err(ApiError::bad_request(message));
            }
        };
        let request = rpc::RotateOwnRequest {};
        let mut client = OwnCertificateClient::new(channel);
        answered(role, &name, ROTATE_TIMEOUT, client.rotate(request)).await
    }
}

impl CertificateHolder {
    async fn show(self) -> rpc::Certificate {
        let CertificateHolder { role, name, channel } = self;
        let asked = async {
            let mut client = OwnCertificateClient::new(channel?);
            answered(role, &name, QUERY_TIMEOUT, client.show(rpc::ShowOwnRequest {})).await
        };
        match asked.await {
            Ok(shown) => rpc::Certificate {
                role: role.to_owned(),
                name,
                ..shown
            },
            Err(error) => rpc::Certificate {
                role: role.to_owned(),
                name,
                problem: error.message,
                ..Default::default()
            },
        }
    }
}

/// Returns the response of a server or node, or an error that names it.
async fn answered<T>(
    role: &str,
    name: &str,
    time_limit: Duration,
    answer: impl Future<Output = RpcResult<T>>,
) -> Result<T, ApiError> {
    let away = |why: &str| ApiError::unavailable(format!("cannot reach {role} \"{name}\": {why}"));
    match tokio::time::timeout(time_limit, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) if !status.details().is_empty() => Err(status.into()),
        Ok(Err(status)) => {
            let source = std::error::Error::source(&status);
            Err(away(
                &source.map_or_else(|| status.message().to_owned(), sampan_tls::origin),
            ))
        }
        Err(_) => Err(away("no answer in time")),
    }
}

impl rpc::certificates_server::Certificates for Certificates {
    async fn list(&self, request: Request<rpc::ListCertificatesRequest>) -> RpcResult<rpc::ListCertificatesResponse> {
        authorization::check_admin(&caller(&request)?, "list the cluster's certificates")?;
        let certificates = self.list().await;
        Ok(Response::new(rpc::ListCertificatesResponse { certificates }))
    }

    async fn renew(&self, request: Request<rpc::RenewRequest>) -> RpcResult<rpc::RenewResponse> {
        let who = caller(&request)?;
        Ok(Response::new(self.renew(&who, request.get_ref())?))
    }

    async fn renew_for_overlay(&self, request: Request<rpc::RenewRequest>) -> RpcResult<rpc::RenewResponse> {
        let who = caller(&request)?;
        let csr_pem = &request.get_ref().csr_pem;
        // The Node need not exist yet: the overlay admits only the peers that have one.
        let refusal = || ApiError::new(Reason::Forbidden, "only a node gets a certificate for the overlay");
        let node = who.node().ok_or_else(refusal)?;
        check_csr(csr_pem)?;
        let signed = self.authority.sign_for_overlay(node, who.lineage, csr_pem);
        Ok(Response::new(rpc::RenewResponse {
            cert_pem: signed.map_err(|error| ApiError::bad_request(error.to_string()))?,
            ca_pem: self.authority.ca_pem(),
        }))
    }

    async fn rotate(&self, request: Request<rpc::RotateRequest>) -> RpcResult<rpc::Certificate> {
        authorization::check_admin(&caller(&request)?, "renew the certificates of servers and nodes")?;
        Ok(Response::new(self.rotate(request.get_ref()).await?))
    }

    async fn rotate_authority(
        &self,
        request: Request<rpc::RotateAuthorityRequest>,
    ) -> RpcResult<rpc::RotationProgress> {
        authorization::check_admin(&caller(&request)?, "replace the cluster's authority")?;
        let rotator = Rotator {
            cluster_name: &self.cluster_name,
            replica: &self.replica,
            keys: &self.keys,
            authority: &self.authority,
            machines: self,
            request: request.get_ref(),
        };
        Ok(Response::new(rotator.advance().await?))
    }
}

/// Implementation of the service `OwnCertificate`, for this server's certificate.
#[derive(Clone)]
pub struct OwnCertificateService {
    pub peers: Arc<Peers>,
    pub credentials: Arc<Credentials>,
    pub renewer: Renewer,
}

impl OwnCertificateService {
    fn current(&self) -> rpc::Certificate {
        let own = self.peers.own().member;
        let name = self.peers.book().get(own).map(|peer| peer.name).unwrap_or_default();
        let clients = self
            .credentials
            .seen_clients()
            .into_iter()
            .map(|(client, idle)| rpc::SeenClient {
                der: client.der().to_vec().into(),
                idle_seconds: idle.as_secs(),
            });
        rpc::Certificate {
            role: SERVER.to_owned(),
            name,
            der: self.credentials.certificate().der().to_vec().into(),
            problem: String::new(),
            ca_pem: self.credentials.authority_pem(),
            clients: clients.collect(),
        }
    }

    async fn renew(&self) -> Result<rpc::Certificate, ApiError> {
        self.renewer
            .now()
            .await
            .map_err(|error| ApiError::unavailable(error.to_string()))?;
        Ok(self.current())
    }
}

impl rpc::own_certificate_server::OwnCertificate for OwnCertificateService {
    async fn show(&self, request: Request<rpc::ShowOwnRequest>) -> RpcResult<rpc::Certificate> {
        authorization::check_admin(&caller(&request)?, "read a server's certificate")?;
        Ok(Response::new(self.current()))
    }

    async fn rotate(&self, request: Request<rpc::RotateOwnRequest>) -> RpcResult<rpc::Certificate> {
        authorization::check_admin(&caller(&request)?, "renew a server's certificate")?;
        Ok(Response::new(self.renew().await?))
    }
}
