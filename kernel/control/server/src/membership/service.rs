//! The gRPC service for tokens and members; joins are in `join.rs`.
//!
//! Keeps the invariant S14 of `docs/internals/state.md`.
use super::leadership;
use crate::{
    node_clients::NodeClients,
    token::{Role, Token},
};
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Write,
    plan::Deletion,
    rpc::{self, membership_client::MembershipClient},
    views::TokenSpec,
};
use sampan_auth::{authentication::caller, authorization, pki::Authority, revocation};
use sampan_objects::RpcResult;
use sampan_replica::{
    ReplicaHandle,
    clock::now_millis,
    peers::{self, Peer, Peers, members},
};
use sampan_sandbox::Precompiled;
use sampan_state::Snapshot;
use serde_json::json;
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};
use tonic::{Request, Response};

/// Minimum and maximum lifetime of a token, in seconds.
const TTL: std::ops::RangeInclusive<u32> = 1..=365 * 24 * 60 * 60;

/// Implementation of the service `Membership`.
pub struct Membership {
    pub cluster_name: String,
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub nodes: Arc<NodeClients>,
    pub authority: Arc<Authority>,
    pub keys: Arc<sampan_auth::keys::SharedKeys>,
    pub precompiled: Precompiled,
    pub join_turns: Semaphore,
    /// Serializes the joins on this server, so a join conflicts only with joins on other servers.
    pub deciding_join: Mutex<()>,
}

impl Membership {
    async fn create_token(&self, request: &rpc::CreateTokenRequest) -> Result<rpc::CreateTokenResponse, ApiError> {
        let role: Role = request.role.parse()?;
        if !TTL.contains(&request.ttl_seconds) {
            let message = format!("a token lives from 1 second to 365 days, not {} s", request.ttl_seconds);
            return Err(ApiError::bad_request(message));
        }

        let token = Token::new(self.authority.fingerprint());
        let expires = now_millis() + u64::from(request.ttl_seconds) * 1000;
        let mut object = token.object(role, expires, request.single_use, &request.description)?;
        if !request.node.is_empty() {
            self.check_node_of_token(&request.node, role).await?;
            let mut spec = object.field_value("spec");
            spec[TokenSpec::NODE_NAME] = json!(request.node);
            spec[TokenSpec::SINGLE_USE] = json!(true);
            object.set_field("spec", &spec);
        }

        let write = Write::new(token.key(), Operation::Create(object));
        let committed = self.replica.commit_one(Plan::from(write)).await?;
        let object = committed.objects.first().and_then(Option::as_ref);
        Ok(rpc::CreateTokenResponse {
            token: token.reveal(),
            object: object.map(|object| rpc::Object::new(&token.key(), object)),
        })
    }

    async fn check_node_of_token(&self, name: &str, role: Role) -> Result<(), ApiError> {
        if role == Role::Server {
            return Err(ApiError::bad_request(
                "a server gets its node back with any token for servers: omit --node",
            ));
        }
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        let key = Key::new("nodes", "", name);
        let message = format!(
            "the cluster has no node {name:?}: see `sampan get nodes`, or omit --node for a new or deleted one"
        );
        state
            .get(&key)
            .map(drop)
            .ok_or(ApiError::new(Reason::NotFound, message))
    }

    /// Removes a member. Runs on the leader, which knows the active members.
    async fn remove(&self, name: &str) -> Result<(), ApiError> {
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        let peer = member_named(&state, name)?;

        let status = self.replica.status();
        let active = |id: &u64| {
            *id == status.leader
                || status
                    .progress
                    .iter()
                    .any(|progress| progress.member == *id && progress.active)
        };
        let rest: Vec<u64> = status.voters.iter().copied().filter(|id| *id != peer.id).collect();
        let alive = rest.iter().filter(|id| active(id)).count();
        if status.voters.contains(&peer.id) && alive < rest.len() / 2 + 1 {
            let message = format!(
                "without \"{name}\" only {alive} of {} servers would be running, which is not a majority: nothing could be \
                 written. Restart another one, or let a new one join, first",
                rest.len()
            );
            return Err(ApiError::new(Reason::Conflict, message));
        }

        let deletion = Deletion {
            final_: true,
            ..Deletion::default()
        };
        let mut writes = vec![Write::new(
            Key::new(peers::RESOURCE, "", name),
            Operation::Delete(deletion),
        )];
        writes.extend(revocation::for_deletions(
            &writes,
            &state,
            self.authority.generation.get(),
        )?);
        self.replica.commit_one(Plan { writes }).await.map(drop)
    }

    /// Makes a standby a voter.
    async fn promote(&self, name: &str) -> Result<(), ApiError> {
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        let peer = member_named(&state, name)?;
        if !peer.standby {
            let message = format!("\"{name}\" is not a standby: it votes, or will once it has caught up");
            return Err(ApiError::bad_request(message));
        }
        let patch = json!({"spec": {"standby": null}});
        let write = Write::new(Key::new(peers::RESOURCE, "", name), Operation::Merge(patch));
        self.replica.commit_one(Plan::from(write)).await.map(drop)
    }

    /// Transfers leadership, and returns once the new leader leads. Runs on the leader, which knows the active members.
    async fn transfer(&self, name: &str) -> Result<String, ApiError> {
        let state = self.replica.snapshot();
        let named = (!name.is_empty()).then(|| member_named(&state, name)).transpose()?;
        let next = leadership::next_leader(members(&state), &self.replica.status(), named)?;
        leadership::transfer(&self.replica, &next).await?;
        Ok(next.name)
    }
}

/// Returns the member with a name.
pub fn member_named(state: &Snapshot, name: &str) -> Result<Peer, ApiError> {
    let known = members(state);
    known.iter().find(|peer| peer.name == name).cloned().ok_or_else(|| {
        let names: Vec<&str> = known.iter().map(|peer| peer.name.as_str()).collect();
        let message = format!("no server \"{name}\": the members are {}", names.join(", "));
        ApiError::new(Reason::NotFound, message)
    })
}

impl rpc::membership_server::Membership for Membership {
    async fn join(&self, request: Request<rpc::JoinRequest>) -> RpcResult<rpc::JoinResponse> {
        Ok(Response::new(self.admit_machine(&request.into_inner()).await?))
    }

    async fn create_token(&self, request: Request<rpc::CreateTokenRequest>) -> RpcResult<rpc::CreateTokenResponse> {
        authorization::check_admin(&caller(&request)?, "create tokens")?;
        Ok(Response::new(self.create_token(request.get_ref()).await?))
    }

    async fn remove_member(&self, request: Request<rpc::RemoveMemberRequest>) -> RpcResult<rpc::RemoveMemberResponse> {
        authorization::check_admin(&caller(&request)?, "remove servers")?;
        if let Some(leader) = self.peers.leader_channel(&self.replica).await? {
            return MembershipClient::new(leader).remove_member(request.into_inner()).await;
        }
        self.remove(&request.get_ref().name).await?;
        Ok(Response::new(rpc::RemoveMemberResponse {}))
    }

    async fn promote_member(
        &self,
        request: Request<rpc::PromoteMemberRequest>,
    ) -> RpcResult<rpc::PromoteMemberResponse> {
        authorization::check_admin(&caller(&request)?, "promote servers")?;
        self.promote(&request.get_ref().name).await?;
        Ok(Response::new(rpc::PromoteMemberResponse {}))
    }

    async fn transfer_leadership(
        &self,
        request: Request<rpc::TransferLeadershipRequest>,
    ) -> RpcResult<rpc::TransferLeadershipResponse> {
        authorization::check_admin(&caller(&request)?, "transfer leadership")?;
        if let Some(leader) = self.peers.leader_channel(&self.replica).await? {
            return MembershipClient::new(leader)
                .transfer_leadership(request.into_inner())
                .await;
        }
        let name = self.transfer(&request.get_ref().name).await?;
        Ok(Response::new(rpc::TransferLeadershipResponse { name }))
    }
}
