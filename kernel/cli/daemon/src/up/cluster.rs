//! Server and node agent of this machine in one process. They communicate over gRPC as if they were remote.
mod launch;

use super::{Settings, addresses, ingress_addresses::IngressPlaces, quorum, readiness, servers};
use crate::maintenance::{self, Service};
use anyhow::Result;
use sampan_agent::Agent;
use sampan_api::Reason;
use sampan_auth::{authentication::Authenticator, pki::Authority, revocation};
use sampan_output::terminal;
use sampan_rest::Gateway;
use sampan_server::{Server, backup::REVOCATIONS_FILE};
use sampan_session::{contexts::Access, failure};
use sampan_tls::{Certificate, Validity, files::keep_stored};
use std::{
    net::SocketAddr,
    path::Path,
    sync::OnceLock,
    time::{Duration, Instant},
};

/// The server and node agent of this machine.
pub struct Cluster {
    /// `None` on machines that joined as a node.
    server: Option<Server>,
    /// The Kubernetes API of the server, with its address.
    gateway: Option<(Gateway, SocketAddr)>,
    agent: Option<Agent>,
    /// Access to the cluster as administrator, or on a machine without a server as its node.
    access: Access,
    /// The server that has answered, on a machine without a server.
    reached: OnceLock<String>,
    /// Set if the node has not become ready during the start.
    unready: OnceLock<()>,
    node: String,
    /// Ranges of the node's pods.
    pod_cidr: String,
    rootless: bool,
    ingress: Option<IngressPlaces>,
}

impl Cluster {
    /// Starts the cluster of the data directory, or a new one, and waits until its node is ready.
    ///
    /// # Errors
    /// If it cannot start: the directory or a port is in use, or the log is damaged.
    pub async fn start(settings: Settings) -> Result<Self> {
        let cluster = Self::launch(settings).await?;
        match cluster.wait_until_ready().await {
            Ok(()) => Ok(cluster),
            Err(error) => {
                cluster.stop(false).await;
                Err(error)
            }
        }
    }

    /// Waits without limit for a majority of the servers, or on a node for any server, then with a timeout for the node.
    ///
    /// # Errors
    /// If the server can never reach a majority.
    pub async fn wait_until_ready(&self) -> Result<()> {
        if let Some(server) = &self.server {
            quorum::wait_for_quorum(server).await?;
            // The other servers may have been unreachable because of this machine's clock.
            self.replace_invalid_node_certificate();
        } else {
            // With an expired certificate a node reaches no server; the agent logs what to do.
            let reached = servers::wait_for_one(&self.access, self.has_expired()?).await;
            self.reached.get_or_init(|| reached);
        }
        if self.agent.is_none() {
            return Ok(());
        }
        match self.wait_for_node().await {
            // Servers on other machines may be unreachable, and the leader may be gone again.
            Err(error) if self.server.is_none() || failure::reason(&error) == Some(Reason::Unavailable) => {
                terminal::warn(&format!(
                    "cannot get the status of node {} ({error:#}): the node continues with its last known state, and \
                     retries",
                    self.node
                ));
                Ok(())
            }
            result => result,
        }
    }

    fn has_expired(&self) -> Result<bool> {
        let certificate = Certificate::of_pem(&self.access.cert_pem)?;
        Ok(certificate.validity(jiff::Timestamp::now()) == Validity::Over)
    }

    /// Waits until the node reports the condition Ready, or warns after a timeout.
    async fn wait_for_node(&self) -> Result<()> {
        let access = Access {
            server: self.address().to_owned(),
            ..self.access()
        };
        let begun = Instant::now();
        if !readiness::is_node_ready(&access, &self.node).await? {
            self.unready.get_or_init(|| ());
            terminal::warn(&format!(
                "node {} is not ready after {}s: see `sampan describe node`",
                self.node,
                begun.elapsed().as_secs()
            ));
        }
        Ok(())
    }

    /// Returns the address on which the Kubernetes API listens.
    pub fn kube_api(&self) -> Option<SocketAddr> {
        self.gateway.as_ref().map(|(_, address)| *address)
    }

    /// Returns the address of this machine's server, or of the one that its node has reached.
    pub(super) fn address(&self) -> &str {
        self.reached.get().unwrap_or(&self.access.server)
    }

    /// Returns the access to the cluster. On a server it has a new certificate if the first one is due, as after a correction of
    /// the clock, or revoked, or of an earlier authority.
    pub fn access(&self) -> Access {
        let mut access = self.access.clone();
        let Some(server) = &self.server else { return access };
        access.ca_pem = server.authority().ca_pem();
        if Certificate::of_pem(&access.cert_pem).is_ok_and(|first| {
            first.is_due(jiff::Timestamp::now())
                || revocation::is_revoked(&server.replica().snapshot(), &first)
                || !server.authority().is_issuer_of(&first)
        }) && let Ok(keys) = server.authority().issue_admin()
        {
            (access.cert_pem, access.key_pem) = (keys.cert_pem, keys.key_pem);
        }
        access
    }

    /// Issues a certificate for the node beside the server if its own is not valid now: it may be unable to ask for one.
    pub(super) fn replace_invalid_node_certificate(&self) {
        let (Some(server), Some(agent)) = (&self.server, &self.agent) else {
            return;
        };
        let current = agent.credentials().certificate();
        if current.validity(jiff::Timestamp::now()) == Validity::Good {
            return;
        }
        let addresses = current.addresses.iter().map(ToString::to_string);
        let names: Vec<String> = addresses.chain(current.names.clone()).collect();
        let replace = || -> Result<()> {
            let keys = server.authority().issue_node(&self.node, &names)?;
            Ok(agent.credentials().replace(&keys)?)
        };
        if let Err(error) = replace() {
            tracing::warn!("cannot replace the node's certificate: {error:#}");
        }
    }

    /// Describes the node in the message that the cluster is ready.
    pub(super) fn describe_node(&self) -> String {
        match (&self.agent, self.rootless) {
            (None, _) => ", without a node".to_owned(),
            _ if self.unready.get().is_some() => format!(", but node {} is not", self.node),
            (Some(_), false) if self.server.is_none() => format!(", with this machine as node {}", self.node),
            (Some(_), false) => format!(", with node {}", self.node),
            (Some(_), true) => format!(", with node {} (no root: Wasm workloads only)", self.node),
        }
    }

    /// Describes where this machine reaches Services. `None` if it does not: without a node, or without root.
    pub(super) fn describe_services(&self) -> Option<String> {
        if self.agent.is_none() || self.rootless {
            return None;
        }
        let address = addresses::of_node_ports(&self.pod_cidr)?;
        Some(format!(
            "this machine reaches Services at their cluster IPs, and node ports at {address} or any other of its \
             addresses, by TCP also at localhost"
        ))
    }

    /// A node that has just joined knows the cluster's limits only once it is ready.
    pub(super) fn describe_ingress(&self) -> Option<String> {
        Some(self.ingress.as_ref()?.describe(self.agent.as_ref()?.ingress_limits()))
    }

    /// Stops the agent and the server. Pods keep running unless `stop_pods` is set.
    pub async fn stop(self, stop_pods: bool) {
        if let Some(agent) = self.agent {
            agent.shutdown(stop_pods).await;
        }
        if let Some(server) = self.server {
            server.shutdown().await;
        }
    }

    /// Stops the containers, the agent and the server, because the host shuts down.
    pub(super) async fn stop_with_host(mut self) {
        if let Some(agent) = self.agent.take() {
            agent.shutdown_with_host().await;
        }
        self.stop(false).await;
    }

    /// Returns the longest time that stopping the pods can take; `None` without a node.
    pub(super) async fn pods_stop_timeout(&self) -> Option<Duration> {
        Some(self.agent.as_ref()?.stop_timeout().await)
    }

    /// Returns the addresses of all servers, as `HOST:PORT`; none on a machine without a server.
    pub(super) fn servers(&self) -> Vec<String> {
        let server = self.server.iter();
        let all = server.flat_map(|server| std::iter::once(server.advertised().to_owned()).chain(server.others()));
        all.collect()
    }

    /// Stores the server's revocations outside of its directory, where a restore finds them. It never returns.
    pub(super) async fn keep_revocations(&self, data: &Path) {
        if let Some(server) = &self.server {
            let path = data.join(REVOCATIONS_FILE);
            let credentials = server.credentials();
            let stored = std::fs::read_to_string(&path).unwrap_or_else(|_| "[]".to_owned());
            let json = || serde_json::json!(*credentials.revocations().borrow()).to_string();
            keep_stored(path, stored, credentials.revocations(), json).await;
        }
        std::future::pending().await
    }

    /// Lets the node take part in each Maintenance, if it is the installed service. It never returns.
    pub(super) async fn follow_maintenance(&self, service: Option<&Service>) {
        if let Some((service, agent)) = service.zip(self.agent.as_ref()) {
            maintenance::follow(service, agent, &self.node, self.has_server()).await;
        }
        std::future::pending().await
    }

    pub(super) fn authority(&self) -> Option<&Authority> {
        self.server.as_ref().map(Server::authority)
    }

    pub(super) fn authenticator(&self) -> Option<&Authenticator> {
        self.server.as_ref().map(Server::authenticator)
    }

    /// Reports whether this machine runs a server.
    pub fn has_server(&self) -> bool {
        self.server.is_some()
    }
}
