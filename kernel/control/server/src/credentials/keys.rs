//! The gRPC service for the servers' secret keys.
use sampan_api::rpc;
use sampan_auth::{
    authentication::{AccountTokens, caller},
    authorization::check_admin,
    keys::SharedKeys,
};
use sampan_objects::RpcResult;
use sampan_replica::ReplicaHandle;
use std::sync::Arc;
use tonic::{Request, Response};

/// Implementation of the service `Keys`.
pub struct Keys {
    pub replica: ReplicaHandle,
    pub shared: Arc<SharedKeys>,
    pub accounts: Arc<AccountTokens>,
}

impl rpc::keys_server::Keys for Keys {
    async fn push(&self, request: Request<rpc::PushKeysRequest>) -> RpcResult<rpc::PushKeysResponse> {
        check_admin(&caller(&request)?, "give keys to a server")?;
        self.shared.update(request.into_inner().keys).await?;
        Ok(Response::new(rpc::PushKeysResponse {}))
    }

    async fn encrypt(&self, request: Request<rpc::EncryptRequest>) -> RpcResult<rpc::EncryptResponse> {
        check_admin(&caller(&request)?, "change the encryption of the servers' files")?;
        sampan_auth::keys::request_encryption(&self.replica, request.get_ref().rotate).await?;
        Ok(Response::new(rpc::EncryptResponse {}))
    }

    async fn rotate_token_key(
        &self,
        request: Request<rpc::RotateTokenKeyRequest>,
    ) -> RpcResult<rpc::RotateTokenKeyResponse> {
        check_admin(&caller(&request)?, "rotate the key of tokens")?;
        let authority = self.accounts.key_of_authority().ok();
        let grace = request.get_ref().grace_seconds;
        Ok(Response::new(
            sampan_auth::revocation::token_keys::rotate(&self.shared, authority, grace).await?,
        ))
    }
}
