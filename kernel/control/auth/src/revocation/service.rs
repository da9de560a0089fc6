//! The gRPC service `Trust`: issues and revokes the certificates of users, and tells agents what the server trusts.
use super::{creation, has_machine, of_user, restored, stored, update_generation};
use crate::{
    authentication::caller,
    authorization::check_admin,
    keys::signing_id,
    pki::{Authority, Identity, MASTERS, NODE_PREFIX, SERVER_PREFIX},
};
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError, acme, ingress_limits,
    network_settings::NetworkSettings,
    rpc::{self, revoke_request::Target},
};
use sampan_replica::{ReplicaHandle, peers};
use sampan_state::{Snapshot, features};
use sampan_tls::{Certificate, Credentials, Revocation, Revocations};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, codegen::BoxStream};

/// Size limit of a user's name, and of a reason.
const MAX_TEXT: usize = 320;
const MAX_CSR: usize = 16 << 10;

/// Time for committed revocations to come into force on this server.
const ENFORCE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct TrustService {
    /// The cluster's id, which a restore changes.
    pub cluster: String,
    pub replica: ReplicaHandle,
    pub authority: Arc<Authority>,
    pub credentials: Arc<Credentials>,
    /// Ends the streams.
    pub serving: CancellationToken,
    /// Notified by [`TrustService::follow_cluster_object`].
    pub cluster_object: watch::Sender<()>,
    /// Reads the settings that agents get.
    pub network_settings: fn(&Snapshot) -> NetworkSettings,
}

impl TrustService {
    /// Tells the streams of each new key of tokens, and of changed settings and challenges. They do not follow the Cluster
    /// object themselves, since each join changes it.
    pub async fn follow_cluster_object(self) {
        let following = async {
            let mut known = None;
            loop {
                let state = self.replica.snapshot();
                let next = Some((signing_id(&state), (self.network_settings)(&state), challenges(&state)));
                if known != next {
                    known = next;
                    self.cluster_object.send_replace(());
                }
                // During an upgrade from 0.5, a plugin still has the trusted networks.
                let resources = [
                    features::RESOURCE,
                    ingress_limits::RESOURCE,
                    acme::CONFIGURATIONS,
                    sampan_api::plugin::RESOURCE,
                ];
                self.replica.changed_since(state, &resources).await;
            }
        };
        self.serving.run_until_cancelled(following).await;
    }

    /// Returns the cluster's current state for an administrator, who may have been admitted on an older one.
    async fn state_for(&self, who: &Identity, what: &str) -> Result<Snapshot, ApiError> {
        check_admin(who, what)?;
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        if stored(&state).iter().any(|(_, spec)| locks_out(&spec.revoked, who)) {
            return Err(ApiError::revoked("ask an administrator for a new one"));
        }
        update_generation(&self.authority.generation, &self.replica);
        Ok(state)
    }

    async fn issue_admin(&self, who: &Identity, request: &rpc::IssueRequest) -> Result<String, ApiError> {
        self.state_for(who, "issue certificates").await?;
        check_name(&request.user)?;
        if request.user.starts_with("system:") {
            return Err(ApiError::bad_request(
                "names that begin with \"system:\" are reserved: choose another",
            ));
        }
        if request.csr_pem.len() > MAX_CSR {
            return Err(ApiError::bad_request(format!(
                "a request for a certificate has at most {MAX_CSR} bytes"
            )));
        }
        let mut admin = Identity::new(request.user.clone(), vec![MASTERS.to_owned()]);
        admin.lineage = self.authority.generation.new_lineage();
        let signed = self.authority.sign_client(&admin, &request.csr_pem);
        let cert_pem = signed.map_err(|error| ApiError::bad_request(error.to_string()))?;
        self.credentials.note_client(&cert_pem);
        tracing::info!(
            user = admin.user,
            by = who.user,
            "issued an administrator's certificate"
        );
        Ok(cert_pem)
    }

    async fn create_revocation(&self, who: &Identity, request: &rpc::RevokeRequest) -> Result<rpc::Object, ApiError> {
        let state = self.state_for(who, "revoke certificates").await?;
        let revoked = match &request.target {
            Some(Target::User(user)) => {
                check_name(user)?;
                of_user(user.clone(), &state, self.authority.generation.get())
            }
            Some(Target::Certificate(der)) => self.of_certificate(der)?,
            None => return Err(ApiError::bad_request("the request names no user and no certificate")),
        };
        check_revocable(&revoked.user, &state)?;
        if request.reason.len() > MAX_TEXT {
            return Err(ApiError::bad_request(format!("a reason has at most {MAX_TEXT} bytes")));
        }
        if locks_out(&revoked, who) && !request.force {
            return Err(ApiError::bad_request(
                "this would revoke your own certificate: first get another with `sampan certificate issue NAME`, or add --force",
            ));
        }
        let write = creation(revoked.clone(), &request.reason, None)?;
        let key = write.key.clone();
        let committed = self.replica.commit_one(write.into()).await?;
        tracing::info!(user = revoked.user, by = who.user, "revoked certificates");
        let object = committed.objects.first().and_then(Option::as_ref);
        Ok(rpc::Object::new(&key, object.ok_or_else(|| ApiError::not_found(&key))?))
    }

    fn of_certificate(&self, der: &[u8]) -> Result<Revocation, ApiError> {
        let certificate = Certificate::of_der(der).map_err(|error| ApiError::bad_request(error.to_string()))?;
        let trusted = Certificate::all_of_pem(&self.credentials.authority_pem());
        if trusted.contains(&certificate) || !trusted.iter().any(|authority| certificate.is_issued_by(authority)) {
            return Err(ApiError::bad_request(format!(
                "the certificate of {:?} is not that of a user of this cluster: check the file and the context",
                certificate.user
            )));
        }
        Ok(Revocation::of_lineage(&certificate.user, certificate.lineage))
    }

    /// Takes over the revocations that a node has from before a restore. They are in force when this returns, so the node's first
    /// update has them.
    async fn take_over(&self, signed: &str) -> Result<(), ApiError> {
        let Some(earlier) = restored::of_earlier_cluster(&self.authority, &self.cluster, signed) else {
            return Ok(());
        };
        restored::take_over(&self.replica, &earlier).await?;

        let has_all = |now: &Revocations| earlier.iter().all(|one| now.all().binary_search(one).is_ok());
        let mut in_force = self.credentials.revocations();
        let waited = tokio::time::timeout(ENFORCE_TIMEOUT, in_force.wait_for(|now| has_all(now))).await;
        let late = |_| ApiError::unavailable("the revocations from before the restore are not in force yet");
        waited.map(drop).map_err(late)
    }

    fn update(&self) -> rpc::TrustUpdate {
        let message = |one: &Revocation| rpc::RevokedCertificates {
            user: one.user.clone(),
            generation: one.generation,
            lineage: one.lineage.clone(),
        };
        let in_force = self.credentials.revocations().borrow().clone();
        let state = self.replica.snapshot();
        let network = (self.network_settings)(&state);

        rpc::TrustUpdate {
            ca_pem: self.credentials.authority_pem(),
            revocations: in_force.all().iter().map(message).collect(),
            signed_revocations: restored::sign(&self.authority, &self.cluster, in_force.all()),
            token_key: signing_id(&state),
            kept_defaults: Some(rpc::KeptDefaults {
                names: network.ingress_limits.names(),
            }),
            trusted_networks: network.trusted_networks,
            acme_challenges: challenges(&state),
        }
    }
}

fn challenges(state: &Snapshot) -> Vec<rpc::AcmeChallenge> {
    let configuration = state.get(&acme::configuration_key());
    configuration.as_deref().map(acme::challenges).unwrap_or_default()
}

fn locks_out(revoked: &Revocation, who: &Identity) -> bool {
    who.token.is_none() && revoked.covers(&who.user, who.lineage)
}

fn check_name(user: &str) -> Result<(), ApiError> {
    if (1..=MAX_TEXT).contains(&user.len()) && user.trim() == user && !user.contains(char::is_control) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "a user's name has 1 to {MAX_TEXT} bytes, no control characters, and no spaces at its ends"
    )))
}

/// Refuses the users whose access ends in another way.
fn check_revocable(user: &str, state: &Snapshot) -> Result<(), ApiError> {
    let machine = |prefix: &str, resource: &str| {
        user.strip_prefix(prefix)
            .filter(|name| has_machine(state, resource, name))
    };
    let command = if let Some(name) = machine(NODE_PREFIX, "nodes") {
        format!("delete node {name}")
    } else if let Some(name) = machine(SERVER_PREFIX, peers::RESOURCE).or(machine(NODE_PREFIX, peers::RESOURCE)) {
        format!("member remove {name}")
    } else {
        return Ok(());
    };
    Err(ApiError::bad_request(format!(
        "{user:?} is a machine of the cluster: `sampan {command}` revokes its certificates"
    )))
}

impl rpc::trust_server::Trust for TrustService {
    async fn issue(&self, request: Request<rpc::IssueRequest>) -> Result<Response<rpc::IssueResponse>, Status> {
        let cert_pem = self.issue_admin(&caller(&request)?, request.get_ref()).await?;
        Ok(Response::new(rpc::IssueResponse { cert_pem }))
    }

    async fn revoke(&self, request: Request<rpc::RevokeRequest>) -> Result<Response<rpc::Object>, Status> {
        Ok(Response::new(
            self.create_revocation(&caller(&request)?, request.get_ref()).await?,
        ))
    }

    type FollowStream = BoxStream<rpc::TrustUpdate>;

    async fn follow(&self, request: Request<rpc::FollowTrustRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let who = caller(&request)?;
        if who.node().is_none() {
            check_admin(&who, "follow the revocations")?;
        }
        // A server that is behind must not make an agent forget revocations.
        self.replica.barrier().await?;
        self.take_over(&request.get_ref().signed_revocations).await?;

        let sources = (
            self.clone(),
            self.credentials.revocations(),
            self.credentials.pairs(),
            self.cluster_object.subscribe(),
        );
        let later = stream::unfold(sources, |(service, mut revocations, mut pairs, mut key)| async move {
            tokio::select! {
                () = service.serving.cancelled() => return None,
                _ = service.replica.leader_lost() => return None,
                changed = revocations.changed() => changed.ok()?,
                changed = pairs.changed() => changed.ok()?,
                changed = key.changed() => changed.ok()?,
            }
            Some((service.update(), (service, revocations, pairs, key)))
        });
        Ok(Response::new(Box::pin(
            stream::iter([self.update()]).chain(later).map(Ok),
        )))
    }
}
