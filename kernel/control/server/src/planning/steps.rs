//! Makes the steps of a change in a fork, through the server's own write path and with the caller's rights.
use super::{budget::Budget, fork::ForkedServer};
use crate::plugins::service::activation;
use futures::FutureExt;
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Revision, Write, rbac,
    rpc::{self, plan_step::Action, write_request::Call, write_response::Outcome},
    time::Timestamp,
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_objects::{BUDGET_CAUSE, Writer, status_of_silent_node};
use sampan_replica::origin;
use sampan_state::Snapshot;
use serde_json::json;
use std::collections::VecDeque;

/// An eviction that disruption budgets have refused. As in a drain, it is tried again and holds up no other step.
pub struct Blocked {
    index: usize,
    pub pod: Key,
    pub why: String,
    /// The revision of the state that has refused it.
    tried_at: Revision,
}

#[derive(Default)]
pub struct Steps {
    who: Identity,
    all: Vec<rpc::PlanStep>,
    /// Those of the steps that were made so far.
    results: Vec<rpc::StepResult>,
    pub blocked: VecDeque<Blocked>,
    /// The object that must be gone before the next step, with its uid.
    awaited: Option<(Key, String)>,
    /// True if the next step was refused, and gets one more attempt when the loops have reacted to the earlier steps.
    is_deferred: bool,
    /// The revision at which the loops last had nothing to do.
    rested_at: Option<Revision>,
    pub lost_nodes: Vec<String>,
}

impl Steps {
    pub fn new(who: &Identity, steps: &[rpc::PlanStep]) -> Self {
        Steps {
            who: who.clone(),
            all: steps.to_vec(),
            ..Steps::default()
        }
    }

    /// Makes a step if one is due, and returns whether it has. `is_at_rest` says that loops and nodes have nothing to do now.
    pub fn next(&mut self, server: &ForkedServer, real: &Snapshot, budget: &Budget, is_at_rest: bool) -> bool {
        let state = server.fork.replica.snapshot();
        if is_at_rest || self.rested_at.is_none() {
            (self.rested_at, self.is_deferred) = (Some(state.revision()), false);
        }
        let exists = |(key, uid): &(Key, String)| state.get(key).is_some_and(|object| object.metadata.uid == *uid);
        self.awaited = self.awaited.take().filter(exists);
        let is_due = self.results.len() < self.all.len() && self.awaited.is_none() && !self.is_deferred;
        let is_outdated = |blocked: &mut Blocked| self.rested_at.is_some_and(|at| blocked.tried_at < at);
        let retried = (!is_due).then(|| self.blocked.pop_front_if(is_outdated)).flatten();
        let Some(index) = retried
            .map(|blocked| blocked.index)
            .or(is_due.then_some(self.results.len()))
        else {
            return false;
        };
        let result = self.make(index, &server.writer, real, budget);
        self.conclude(index, result, &state);
        true
    }

    fn make(
        &self,
        index: usize,
        writer: &Writer,
        real: &Snapshot,
        budget: &Budget,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let author = origin::of_user(&self.who.user, None);
        let step = origin::scope(author, make(&self.all[index], &self.who, writer, real).boxed());
        budget.block_on(step)
    }

    /// Records the result of a step that was made on this state.
    fn conclude(&mut self, index: usize, result: Result<rpc::WriteResponse, ApiError>, state: &Snapshot) {
        let step = &self.all[index];
        let deletion = match &step.action {
            Some(Action::Write(rpc::WriteRequest {
                call: Some(Call::Delete(request)),
            })) => Some(request),
            _ => None,
        };
        let deleted = deletion.and_then(|request| request.key.as_ref()).map(Key::from);
        let is_eviction = deletion.is_some_and(|request| request.evict);

        let mut concluded = rpc::StepResult::default();
        match (result, deleted) {
            (Ok(response), deleted) => {
                let stored = deleted
                    .filter(|_| step.waits)
                    .and_then(|key| Some((state.get(&key)?, key)));
                self.awaited = stored.map(|(object, key)| (key, object.metadata.uid.clone()));
                (concluded.outcome, concluded.warnings) = (response.outcome, response.warnings);
                if let Some(Action::LoseNode(name)) = &step.action {
                    self.lost_nodes.push(name.clone());
                    let is_lost = concluded.outcome() == Outcome::Unchanged;
                    concluded.warnings.extend(is_lost.then(|| {
                        format!("the node {name} is lost already, so the plan leaves out its pods: `sampan status` shows them")
                    }));
                }
            }
            (Err(error), Some(pod)) if is_eviction && is_blocked(&error) => {
                let why = error
                    .causes
                    .first()
                    .map_or(&error.message, |cause| &cause.message)
                    .clone();
                let tried_at = state.revision();
                self.blocked.push_back(Blocked {
                    index,
                    pod,
                    why,
                    tried_at,
                });
            }
            // A controller has deleted it meanwhile.
            (Err(error), Some(_)) if error.reason == Reason::NotFound => concluded.set_outcome(Outcome::Deleted),
            (Err(error), _) if index == self.results.len() && self.may_pass_later(&error, state) => {
                self.is_deferred = true;
                return;
            }
            (Err(error), _) => concluded.failure = Some((&error).into()),
        }

        match self.results.get_mut(index) {
            Some(earlier) => *earlier = concluded,
            None => self.results.push(concluded),
        }
    }

    /// A real client leaves the controllers time between its calls, in which they may create what a step lacks.
    fn may_pass_later(&self, error: &ApiError, state: &Snapshot) -> bool {
        matches!(error.reason, Reason::NotFound | Reason::Forbidden) && self.rested_at != Some(state.revision())
    }

    /// Returns whether there are steps, and all have failed.
    pub fn are_all_refused(&self) -> bool {
        let is_over = !self.all.is_empty() && self.results.len() == self.all.len();
        is_over && self.results.iter().all(|result| result.failure.is_some())
    }

    /// Returns a result for each step. One that was never made has failed.
    pub fn results(&self) -> Vec<rpc::StepResult> {
        let why = match &self.awaited {
            Some((key, _)) => format!("it waits for the deletion of {key}, which does not end"),
            None => "the plan has ended before this step".to_owned(),
        };
        let unmade = rpc::StepResult {
            failure: Some((&ApiError::new(Reason::Timeout, why)).into()),
            ..rpc::StepResult::default()
        };
        let mut results = self.results.clone();
        results.resize(self.all.len(), unmade);
        results
    }
}

fn is_blocked(error: &ApiError) -> bool {
    error.reason == Reason::TooManyRequests || error.causes.iter().any(|cause| cause.field == BUDGET_CAUSE)
}

async fn make(
    step: &rpc::PlanStep,
    who: &Identity,
    writer: &Writer,
    real: &Snapshot,
) -> Result<rpc::WriteResponse, ApiError> {
    let state = writer.replica.snapshot();
    let now = Timestamp::from_millis(writer.replica.now_millis());
    let writes = match &step.action {
        Some(Action::Write(rpc::WriteRequest { call: Some(call) })) => return write(call, who, writer, real).await,
        Some(Action::Activate(name)) => {
            authorization::check_admin(who, "activate plugins")?;
            activation(&state, name, now)?.writes
        }
        Some(Action::LoseNode(name)) => {
            let key = Key::new("nodes", "", name);
            authorization::check(who, Verb::Get, &key, real)?;
            let status = status_of_silent_node(&*state.require(&key)?, now);
            Vec::from_iter(status.map(|status| Write::new(key, Operation::MergeStatus(json!({ "status": status })))))
        }
        _ => {
            return Err(ApiError::bad_request(
                "this server does not know the step: upgrade all servers",
            ));
        }
    };

    let outcome = if writes.is_empty() {
        Outcome::Unchanged
    } else {
        Outcome::Configured
    };
    writer.replica.commit_one(Plan { writes }).await?;
    Ok(rpc::WriteResponse {
        outcome: outcome.into(),
        ..rpc::WriteResponse::default()
    })
}

async fn write(call: &Call, who: &Identity, writer: &Writer, real: &Snapshot) -> Result<rpc::WriteResponse, ApiError> {
    if let Call::Create(_) = call {
        return Err(ApiError::bad_request(
            "a plan takes no creation, which may issue a token: apply the object",
        ));
    }
    let state = writer.replica.snapshot();
    let roles = [
        rbac::ROLES,
        rbac::ROLE_BINDINGS,
        rbac::CLUSTER_ROLES,
        rbac::CLUSTER_ROLE_BINDINGS,
    ];
    if roles
        .iter()
        .any(|resource| state.changed_at(resource) > real.revision())
    {
        writer.authorize_in(real, who, call).await?;
    }
    writer.write(who, call).await
}
