//! The gRPC service for the reports of nodes, and for those who ask why a release was stopped. Followers forward to the leader.
use super::store::{REPLICA_SETS, TrialStore, trial_of};
use rollout_model::{Counts, Sample};
use sampan_api::{
    ApiError, Key, Reason,
    rpc::{self, rollouts_client::RolloutsClient},
};
use sampan_auth::{
    authentication::caller,
    authorization::{self, Verb},
};
use sampan_objects::RpcResult;
use sampan_replica::{ReplicaHandle, peers::Peers};
use std::{sync::Arc, time::Duration};
use tonic::{Request, Response, transport::Channel};

/// For this time after a stop its log line may still come, and a caller waits for it.
const LOG_DELAY_MS: u64 = 1500;
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Implementation of the service `Rollouts`.
pub struct Rollouts {
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub store: Arc<TrialStore>,
}

impl Rollouts {
    /// Returns a client of the leader; `None` if this server leads.
    async fn leader(&self) -> Result<Option<RolloutsClient<Channel>>, ApiError> {
        let leader = self.replica.status().leader;
        if leader == self.peers.own().member {
            return Ok(None);
        }
        Ok(Some(RolloutsClient::new(self.peers.channel(leader).await?)))
    }

    async fn trial_here(&self, deployment: &Key) -> Result<rpc::GetTrialResponse, ApiError> {
        let state = self.replica.snapshot();
        let owned = state.owned_by(&state.require(deployment)?.metadata.uid).into_iter();
        let sets = owned.filter(|(key, _)| key.resource == REPLICA_SETS && key.namespace == deployment.namespace);
        let trials = sets.filter_map(|(key, set)| Some((key, trial_of(&set)?)));
        let Some((set, trial)) = trials.max_by_key(|(_, trial)| trial.id) else {
            return Ok(rpc::GetTrialResponse::default());
        };

        let is_recent = |stopped: u64| self.replica.now_millis().abs_diff(stopped) < LOG_DELAY_MS;
        while self.store.evidence(&set, trial.id).log_line.is_none() && trial.stopped.is_some_and(is_recent) {
            tokio::time::sleep(LOG_POLL_INTERVAL).await;
        }

        let evidence = self.store.evidence(&set, trial.id);
        let Sample { new, old } = evidence.samples.sum_from(1);
        let counts = |counts: Counts| rpc::TrialCounts {
            requests: counts.answered(),
            failed: counts.failed,
        };
        Ok(rpc::GetTrialResponse {
            replica_set: set.name.to_string(),
            new_pods: Some(counts(new)),
            old_pods: Some(counts(old)),
            failed_request: evidence.failed_request.map(|failed| failed.text).unwrap_or_default(),
            log_line: evidence.log_line.unwrap_or_default(),
        })
    }
}

impl rpc::rollouts_server::Rollouts for Rollouts {
    async fn report(&self, request: Request<rpc::TrialReports>) -> RpcResult<rpc::TrialReportsResponse> {
        let who = caller(&request)?;
        let mut request = request.into_inner();
        if who.server().is_none() {
            let Some(node) = who.node() else {
                let message = format!(
                    "user \"{}\" may not report answers: only the agents of nodes may",
                    who.user
                );
                return Err(ApiError::new(Reason::Forbidden, message).into());
            };
            node.clone_into(&mut request.node);
            if let Some(mut leader) = self.leader().await? {
                return leader.report(request).await;
            }
        }

        let state = self.replica.snapshot();
        for report in request
            .reports
            .iter()
            .filter_map(|text| serde_json::from_str(text).ok())
        {
            self.store.record(&request.node, report, &state);
        }
        Ok(Response::new(rpc::TrialReportsResponse {}))
    }

    async fn get_trial(&self, request: Request<rpc::GetTrialRequest>) -> RpcResult<rpc::GetTrialResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let deployment = Key::new("deployments.apps", &request.namespace, &request.deployment);
        if who.server().is_some() {
            return Ok(Response::new(self.trial_here(&deployment).await?));
        }

        let may_read_logs = {
            let state = self.replica.snapshot();
            authorization::check(&who, Verb::Get, &deployment, &state)?;
            let pods = Key::new("pods", &request.namespace, "");
            authorization::check_subresource(&who, Verb::Get, &pods, "log", &state).is_ok()
        };

        let mut trial = match self.leader().await? {
            Some(mut leader) => leader.get_trial(request).await?.into_inner(),
            None => self.trial_here(&deployment).await?,
        };
        // A path may hold a secret, as a log may.
        if !may_read_logs {
            trial.failed_request.clear();
            trial.log_line.clear();
        }
        Ok(Response::new(trial))
    }
}
