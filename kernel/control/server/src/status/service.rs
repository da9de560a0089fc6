//! The gRPC service for the cluster's status, metrics and snapshots.
use super::servers::ServerStatus;
use crate::{
    backup::{self, ClusterKeys},
    plugins::builtins::components,
};
use sampan_api::{ApiError, Reason, rpc};
use sampan_auth::{
    authentication::{ANONYMOUS, AccountTokens, caller},
    authorization,
};
use sampan_objects::{ResponseStream, RpcResult};
use sampan_replica::ReplicaHandle;
use sampan_sandbox::Precompiled;
use std::sync::Arc;
use tonic::{Request, Response};

/// Implementation of the service `Cluster`.
pub struct Cluster {
    pub replica: ReplicaHandle,
    pub key_files: sampan_auth::keys::KeyFiles,
    pub status: Arc<ServerStatus>,
    pub accounts: Arc<AccountTokens>,
    pub precompiled: Precompiled,
}

impl rpc::cluster_server::Cluster for Cluster {
    async fn status(&self, request: Request<rpc::StatusRequest>) -> RpcResult<rpc::StatusResponse> {
        authorization::check_admin(&caller(&request)?, "read the cluster's status")?;
        Ok(Response::new(if request.get_ref().here {
            self.status.here()
        } else {
            self.status.of_all().await
        }))
    }

    async fn version(&self, request: Request<rpc::VersionRequest>) -> RpcResult<rpc::VersionResponse> {
        caller(&request)?;
        let version = self.status.build.version.clone();
        Ok(Response::new(rpc::VersionResponse { version }))
    }

    async fn metrics(&self, request: Request<rpc::MetricsRequest>) -> RpcResult<rpc::MetricsResponse> {
        authorization::check_path(&caller(&request)?, "/metrics", &self.replica.snapshot())?;
        let status = self.status.clone();
        let text = sampan_tasks::spawn_blocking(move || status.metrics()).await;
        let text = text.map_err(|error| ApiError::internal(format!("the metrics could not be read: {error}")))?;
        Ok(Response::new(rpc::MetricsResponse { text }))
    }

    async fn token_issuer(&self, request: Request<rpc::TokenIssuerRequest>) -> RpcResult<rpc::TokenIssuerResponse> {
        let (path, document) = self.accounts.document(request.get_ref().keys, &self.replica.snapshot());
        let who = caller(&request)?;
        match authorization::check_path(&who, path, &self.replica.snapshot()) {
            Err(error) if who.user == ANONYMOUS => Err(ApiError::new(Reason::Unauthorized, error.message)),
            checked => checked,
        }?;
        let json = document?.to_string().into();
        Ok(Response::new(rpc::TokenIssuerResponse { json }))
    }

    type SnapshotStream = ResponseStream<rpc::SnapshotPiece>;

    async fn snapshot(&self, request: Request<rpc::SnapshotRequest>) -> RpcResult<Self::SnapshotStream> {
        let who = caller(&request)?;
        // The keys need no further right: an administrator also gets them by joining a server.
        authorization::check_admin(&who, "take a snapshot, which contains all Secrets")?;
        // The error is ignored: a cluster at its quota must get its snapshot, too, and a snapshot opens without the components.
        let _ = components::store(&self.replica, self.precompiled).await;
        // The snapshot must include everything acknowledged before, on any server.
        self.replica.barrier().await?;
        let (header, store) = self.replica.state().await?;
        let mut keys = Vec::new();
        if request.get_ref().with_keys {
            let read = ClusterKeys::read(self.key_files.dir(), |name| self.key_files.read(name));
            keys = read.map_err(|error| ApiError::internal(error.to_string()))?.encode();
            tracing::warn!(user = who.user, "a user takes a snapshot with the cluster's keys");
        }
        let recipients = match &self.status.snapshots {
            Some(snapshots) => snapshots.recipients().await,
            None => Vec::new(),
        };
        Ok(Response::new(backup::stream(header, store, keys.into(), recipients)))
    }
}
