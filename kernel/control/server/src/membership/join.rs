//! Handles joins. Of two joins decided on the same state only one commits, and the other is decided again. So two nodes that
//! join through two servers never receive the same range of addresses.
use super::{pod_range, returning, service::Membership};
use crate::{
    new_object,
    own_objects::cluster_object::{self, Build},
    plugins::builtins::components,
    token::{self, Role, Token},
};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Write, dual_stack::DualStackRange, is_name, rpc, views::MemberSpec,
};
use sampan_auth::revocation;
use sampan_replica::{
    clock::now_millis,
    peers::{self, Peer, is_better, members},
};
use sampan_state::{Snapshot, features, ranges};
use serde_json::json;
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

/// Joins handled concurrently; they need no client certificate.
pub const MAX_CONCURRENT: usize = 8;

/// Delay before a failed join is answered, which makes guessing tokens slow.
const FAILED_JOIN_DELAY: Duration = Duration::from_secs(1);

/// Time for retries of a join that conflicts with others.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Size limit of a certificate request.
const MAX_CSR: usize = 16 << 10;
const MAX_ADDRESSES: usize = 16;

/// The writes for a machine, and the answer to it once they are committed.
type Decision = (Vec<Write>, rpc::JoinResponse);

/// A join request, parsed.
struct JoinAttempt<'a> {
    request: &'a rpc::JoinRequest,
    token: Token,
    role: Role,
    build: Build,
}

impl Membership {
    /// Admits a machine to the cluster.
    ///
    /// # Errors
    /// The reason for the refusal, and what to do.
    pub(super) async fn admit_machine(&self, request: &rpc::JoinRequest) -> Result<rpc::JoinResponse, ApiError> {
        let Ok(_turn) = self.join_turns.acquire().await else {
            return Err(ApiError::unavailable("the control plane is shutting down"));
        };
        let admitted = match self.parse_request(request) {
            Ok(attempt) => self.admit(&attempt).await,
            Err(error) => Err(error),
        };
        if let Err(error) = &admitted {
            tracing::warn!(%error, "refused a join");
            tokio::time::sleep(FAILED_JOIN_DELAY).await;
        }
        admitted
    }

    fn parse_request<'a>(&self, request: &'a rpc::JoinRequest) -> Result<JoinAttempt<'a>, ApiError> {
        let token: Token = request.token.parse()?;
        let role: Role = request.role.parse()?;
        if !is_name(&request.name) {
            let message = format!(
                "\"{}\" cannot be a machine's name: use lower-case letters, digits, '-' and '.'",
                request.name
            );
            return Err(ApiError::bad_request(message));
        }
        check_csr(&request.csr_pem)?;
        if token.fingerprint != self.authority.fingerprint() {
            let message = "the token belongs to another cluster: its authority is not this one's";
            return Err(ApiError::new(Reason::Unauthorized, message));
        }
        let build = Build {
            version: request.version.clone(),
            level: request.level.max(1),
        };
        build.check_supported()?;
        Ok(JoinAttempt {
            request,
            token,
            role,
            build,
        })
    }

    async fn admit(&self, attempt: &JoinAttempt<'_>) -> Result<rpc::JoinResponse, ApiError> {
        // Joins share this round. The state then has each earlier join of this server as soon as that releases the lock.
        self.replica.barrier().await?;
        let _deciding = self.deciding_join.lock().await;
        let until = Instant::now() + RETRY_TIMEOUT;
        loop {
            let state = self.replica.snapshot();
            revocation::update_generation(&self.authority.generation, &self.replica);

            let name = &attempt.request.name;
            let stored = state.get(&attempt.token.key());
            let used = attempt
                .token
                .admit(stored.as_deref(), attempt.role, name, now_millis())?;
            // The node of a server has further rights, also while its object is deleted.
            if attempt.role == Role::Node && sampan_auth::authorization::runs_agent(name, &state) == Some(true) {
                return Err(explained(ApiError::already_exists(&Key::new("nodes", "", name)), name));
            }

            let (machine, welcome) = match attempt.role {
                Role::Node => self.node(attempt, &state).await?,
                Role::Server => self.server(attempt, &state)?,
            };
            if attempt.role == Role::Server {
                components::store(&self.replica, self.precompiled).await?;
            }

            let mut writes = vec![cluster_object::join_write(&state)?, used];
            writes.extend(machine);
            match self.replica.commit_one(Plan { writes }).await {
                Ok(_) => return self.complete(attempt, welcome),
                Err(error) if Instant::now() < until && is_stale_state(&error, name) => self.replica.barrier().await?,
                Err(error) => return Err(explained(error, name)),
            }
        }
    }

    fn sign_node(&self, request: &rpc::JoinRequest) -> Result<String, ApiError> {
        let addresses = addresses(std::slice::from_ref(&request.address))?;
        let signed = self.authority.sign_node(&request.name, &addresses, &request.csr_pem);
        signed.map_err(|error| ApiError::bad_request(error.to_string()))
    }

    async fn node(&self, attempt: &JoinAttempt<'_>, state: &Snapshot) -> Result<Decision, ApiError> {
        let request = attempt.request;
        let cert_pem = self.sign_node(request)?;
        let cluster = ranges::of(state);
        if let Some(node) = state.get(&Key::new("nodes", "", &request.name)) {
            return self.returning_node(attempt, &node, state).await;
        }
        let range = pod_range::free(state, &cluster, request.max_pods)?;
        let node = new_object("nodes", &request.name)?.with_field("spec", &spec_of(range));
        let create = Write::new(Key::new("nodes", "", &request.name), Operation::Create(node));
        let welcome = rpc::JoinResponse {
            cert_pem,
            pod_cidr: range.to_string(),
            ..rpc::JoinResponse::default()
        };
        Ok((vec![create], welcome))
    }

    async fn returning_node(
        &self,
        attempt: &JoinAttempt<'_>,
        node: &Object,
        state: &Snapshot,
    ) -> Result<Decision, ApiError> {
        let request = attempt.request;
        let name = &request.name;
        let is_invited = state
            .get(&attempt.token.key())
            .is_some_and(|stored| token::node_of(&stored).as_ref() == Some(name));
        if !is_invited && !returning::has_certificate(node, request, &self.authority.ca_pem(), state) {
            let message = format!(
                "\"{name}\" is in the cluster already: choose another --name, or remove the old one first (`sampan delete \
                 node {name}`). To keep its labels and taints, join with a token of `sampan token create --node {name}`"
            );
            return Err(ApiError::new(Reason::AlreadyExists, message));
        }

        let range = returning::check_free(node, request.max_pods, &self.nodes).await?;
        // The Node must not have been deleted meanwhile.
        let unchanged = Write::new(
            Key::new("nodes", "", name),
            Operation::MergeStatus(json!({"status": {}})),
        );
        let mut writes = vec![unchanged.expecting(node.metadata.resource_version)];
        writes.push(revocation::for_rejoin(name, state, self.authority.generation.get())?);
        let welcome = rpc::JoinResponse {
            pod_cidr: range.to_string(),
            keeps_node: true,
            ..rpc::JoinResponse::default()
        };
        Ok((writes, welcome))
    }

    fn server(&self, attempt: &JoinAttempt<'_>, state: &Snapshot) -> Result<Decision, ApiError> {
        let request = attempt.request;
        attempt.build.check(state)?;
        sampan_auth::rotation::check_server_join(state, &self.authority)?;
        let known = members(state);
        check_address(&request.address, &known)?;

        let id = loop {
            let id = u64::from(rand::random::<u32>());
            if id > 1 && known.iter().all(|peer| peer.id != id) {
                break id;
            }
        };
        let kept = returning::range_of_server(state, request);
        let range = kept.map_or_else(|| pod_range::free(state, &ranges::of(state), request.max_pods), Ok)?;

        let mut spec = spec_of(range);
        spec[MemberSpec::ID] = id.into();
        spec[MemberSpec::ADDRESS] = request.address.clone().into();
        if request.standby {
            spec[MemberSpec::STANDBY] = true.into();
        }
        let member = new_object(peers::RESOURCE, &request.name)?
            .with_field("spec", &spec)
            .with_field("status", &attempt.build.status());
        let create = Write::new(Key::new(peers::RESOURCE, "", &request.name), Operation::Create(member));

        let welcome = rpc::JoinResponse {
            ca_key_pem: self.authority.key_pem(),
            member: id,
            keeps_node: kept.is_some(),
            keys: self.keys.all(),
            generation: self.authority.generation.get(),
            pod_cidr: range.to_string(),
            ..rpc::JoinResponse::default()
        };
        Ok((vec![create], welcome))
    }

    /// Adds what all joining machines receive.
    fn complete(
        &self,
        attempt: &JoinAttempt<'_>,
        mut welcome: rpc::JoinResponse,
    ) -> Result<rpc::JoinResponse, ApiError> {
        if attempt.role == Role::Node && welcome.keeps_node {
            // The join has revoked all certificates that were signed before it.
            revocation::update_generation(&self.authority.generation, &self.replica);
            welcome.cert_pem = self.sign_node(attempt.request)?;
        }
        let state = self.replica.snapshot();
        let known = members(&state);
        let ranges = ranges::of(&state);
        Ok(rpc::JoinResponse {
            cluster_cidr: ranges.pods.to_string(),
            service_cidr: ranges.services.to_string(),
            cluster: self.peers.own().cluster.clone(),
            cluster_name: self.cluster_name.clone(),
            ca_pem: self.authority.ca_pem(),
            servers: known.iter().map(|peer| peer.address.clone()).collect(),
            members: match attempt.role {
                Role::Server => known.into_iter().map(address_of).collect(),
                Role::Node => Vec::new(),
            },
            ..welcome
        })
    }
}

/// Checks that the other servers can reach a new one at an address, which none of them has.
fn check_address(address: &str, known: &[Peer]) -> Result<(), ApiError> {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    if host.is_empty() || port.parse::<u16>().map_or(true, |port| port == 0) {
        let message =
            format!("\"{address}\" is not an address that other servers can reach: give HOST:PORT with --advertise");
        return Err(ApiError::bad_request(message));
    }

    if let Some(other) = known.iter().find(|peer| !is_better(address, &peer.address)) {
        let message = format!(
            "other servers, such as \"{}\" at {}, cannot reach {address}: give an address with --listen or --advertise",
            other.name, other.address
        );
        return Err(ApiError::bad_request(message));
    }
    if let Some(other) = known.iter().find(|peer| peer.address == address) {
        let message = format!("server \"{}\" is at {} already", other.name, other.address);
        return Err(ApiError::new(Reason::AlreadyExists, message));
    }
    Ok(())
}

pub fn check_csr(csr: &str) -> Result<(), ApiError> {
    if csr.len() > MAX_CSR {
        return Err(ApiError::bad_request(format!(
            "a request for a certificate has at most {MAX_CSR} bytes"
        )));
    }
    Ok(())
}

/// Checks the IP addresses for a certificate. Callers cannot request other names.
pub fn addresses(given: &[String]) -> Result<Vec<String>, ApiError> {
    if given.len() > MAX_ADDRESSES {
        return Err(ApiError::bad_request(format!(
            "at most {MAX_ADDRESSES} addresses can be given"
        )));
    }
    let parse = |text: &String| -> Result<String, ApiError> {
        let address: IpAddr = text
            .parse()
            .map_err(|_| ApiError::bad_request(format!("\"{text}\" is not an IP address")))?;
        Ok(address.to_string())
    };
    given.iter().filter(|text| !text.is_empty()).map(parse).collect()
}

/// Returns whether a join failed because the state has changed meanwhile.
fn is_stale_state(error: &ApiError, name: &str) -> bool {
    let is_about = |key: Key| error.message.starts_with(&key.to_string());
    matches!(error.reason, Reason::Conflict | Reason::AlreadyExists)
        && (is_about(features::key()) || is_about(Key::new("nodes", "", name)))
}

fn explained(error: ApiError, name: &str) -> ApiError {
    match error.reason {
        Reason::AlreadyExists => {
            let message = format!(
                "\"{name}\" is in the cluster already: choose another --name, or remove the old one first (`sampan delete \
                 node {name}`, `sampan member remove {name}`)"
            );
            ApiError::new(Reason::AlreadyExists, message)
        }
        Reason::Conflict => ApiError::new(
            Reason::Conflict,
            "another machine used the token at the same time: try again, or create another token",
        ),
        _ => error,
    }
}

fn address_of(peer: Peer) -> rpc::MemberAddress {
    rpc::MemberAddress {
        id: peer.id,
        name: peer.name,
        address: peer.address,
        standby: peer.standby,
    }
}

/// Returns the spec with the pod ranges of a Node or a Member.
pub(crate) fn spec_of(range: DualStackRange) -> serde_json::Value {
    let all = range.texts();
    json!({"podCIDR": all[0], "podCIDRs": all})
}
