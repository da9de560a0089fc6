//! Commits plans, each atomically.
use super::{
    super::authorization::{self, Verb},
    ApiServer,
    chain::Author,
    planned::PlanAdmission,
};
use crate::{pki::Identity, replica::MAX_KEY_BYTES};
use sampan_api::{ApiError, Operation, Plan, Reason, rbac, rpc, validate};
use sampan_state::{Committed, Snapshot, digest_of};
use std::collections::HashSet;

const MAX_PLANS: usize = 20_000;
const MAX_KEY: usize = 128;

impl ApiServer {
    pub(super) async fn commit(
        &self,
        who: &Identity,
        request: &rpc::CommitRequest,
    ) -> Result<rpc::CommitResponse, ApiError> {
        if request.plans.len() > MAX_PLANS {
            let message = format!(
                "the request has {} plans, and {MAX_PLANS} are the limit",
                request.plans.len()
            );
            return Err(ApiError::new(Reason::TooLarge, message));
        }
        if request.plans.is_empty() {
            return Err(ApiError::bad_request("the request has no plans"));
        }
        let key = &request.idempotency_key;
        if key.len() > MAX_KEY {
            return Err(ApiError::bad_request(format!(
                "the idempotency key is longer than {MAX_KEY} bytes"
            )));
        }
        let state = self.replica.snapshot();
        let mut plans = Vec::with_capacity(request.plans.len());
        let (chain, mut admitted) = (self.chain(&state), Vec::with_capacity(request.plans.len()));
        for plan in &request.plans {
            let plan = match admit_plan(who, plan, &state) {
                Ok(mut plan) => chain
                    .admit_plan(Author::client(who), &mut plan.writes, false)
                    .await
                    .map(|_| plan),
                refused => refused,
            };
            admitted.push(plan.map(|plan| plans.push(plan)));
        }
        let results = if key.is_empty() {
            self.replica.commit(plans).await?
        } else {
            // The results stored under a key belong to the whole request, and to one user.
            if let Some(Err(error)) = admitted.iter().find(|plan| plan.is_err()) {
                return Err(error.clone());
            }
            self.replica.commit_keyed(plans, key_of_user(&who.user, key)).await?
        };
        let mut results = results.into_iter();
        let result = |admitted: Result<(), ApiError>| match admitted {
            Ok(()) => results
                .next()
                .unwrap_or_else(|| Err(ApiError::internal("the result of this plan is missing"))),
            Err(error) => Err(error),
        };
        Ok(rpc::CommitResponse {
            results: admitted.into_iter().map(result).map(message).collect(),
        })
    }
}

/// Returns the replica's key for a key of a user. A user name that is too long for it is replaced by its digest.
fn key_of_user(user: &str, key: &str) -> String {
    if user.len() + 1 + key.len() <= MAX_KEY_BYTES {
        format!("{user}\n{key}")
    } else {
        format!("{}\n{key}", digest_of(user.as_bytes()))
    }
}

fn admit_plan(who: &Identity, plan: &rpc::Plan, state: &Snapshot) -> Result<Plan, ApiError> {
    let mut admitted = Plan::try_from(plan)?;
    let mut admission = PlanAdmission::new(&admitted.writes, state);
    let has_only_roles = || who.node().is_none() && !authorization::is_admin(who, state);
    let mut roles = HashSet::new();
    for (write, message) in admitted.writes.iter_mut().zip(&plan.writes) {
        authorization::check(who, Verb::of_write(write), &write.key, state)?;
        // The patch would be checked against the stored role, but applied to what the earlier write leaves.
        if rbac::is_resource(&write.key.resource)
            && !roles.insert(write.key.clone())
            && matches!(write.operation, Operation::Merge(_))
            && !authorization::is_admin(who, state)
        {
            let message = format!(
                "{} is patched after another write of the plan: make them one write",
                write.key
            );
            return Err(ApiError::bad_request(message));
        }
        // An earlier plan of the request could create the object, and this write would change it without all checks.
        if matches!(write.operation, Operation::Replace(_) | Operation::Merge(_))
            && has_only_roles()
            && admission.stored(&write.key).is_none()
        {
            return Err(ApiError::not_found(&write.key));
        }
        admission.write(write, Some(json_of(message)))?;
        // Plans are spared some rules of pods. A user with a role must not get around them in this way.
        if matches!(&write.operation, Operation::Create(object) if object.kind_info().is_ok()) && has_only_roles() {
            validate::manifest(json_of(message))?;
        }
        authorization::check_planned(who, write, state)?;
    }
    Ok(admitted)
}

/// Returns the JSON of a write's object.
fn json_of(write: &rpc::Write) -> &[u8] {
    use rpc::write::Operation::{Create, Replace};
    match &write.operation {
        Some(Create(json) | Replace(json)) => json,
        _ => &[],
    }
}

fn message(result: Result<Committed, ApiError>) -> rpc::PlanResult {
    use rpc::plan_result::Result as Message;
    let result = match result {
        Ok(committed) => Message::Committed(rpc::Committed {
            revision: committed.revision,
            keys: committed.keys.iter().map(rpc::Key::from).collect(),
        }),
        Err(error) => Message::Failure(rpc::Failure::from(&error)),
    };
    rpc::PlanResult { result: Some(result) }
}
