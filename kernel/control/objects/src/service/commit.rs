//! Commits plans, each atomically.
use super::{Writer, planned::PlanAdmission, plugin_deletions::keep_policies, reports};
use crate::request_span;
use sampan_admission::Author;
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, Write, rbac, rpc};
use sampan_auth::{
    audit,
    authorization::{self, Verb},
    pki::Identity,
    revocation,
};
use sampan_kinds::validate;
use sampan_replica::{MAX_KEY_BYTES, ReplicaHandle};
use sampan_state::{Committed, Snapshot, digest_of, result_message};
use std::collections::{HashMap, HashSet};

const MAX_PLANS: usize = 20_000;
const MAX_KEY: usize = 128;

/// The result of a plan's admission.
type Verdict = Result<(), ApiError>;

impl Writer {
    pub(super) async fn commit(
        &self,
        who: &Identity,
        request: &rpc::CommitRequest,
    ) -> Result<rpc::CommitResponse, ApiError> {
        record_objects(request);
        check_limits(request)?;

        let mut state = self.replica.shared_snapshot();
        // Another server may have created the object a moment ago. The rights of a new server's node depend on its Member.
        let is_unknown = |node: &str| state.get(&Key::new("nodes", "", node)).is_none();
        if changes_missing_object(request, &state) || who.node().is_some_and(is_unknown) {
            self.replica.barrier().await?;
            state = self.replica.shared_snapshot();
        }

        let (mut plans, verdicts) = self.admit_plans(who, request, &state).await;
        for Plan { writes } in &mut plans {
            writes.extend(revocation::for_deletions(writes, &state, self.generation.get())?);
        }

        let key = &request.idempotency_key;
        let results = if key.is_empty() {
            self.replica.commit(plans).await?
        } else {
            // The results stored under a key belong to the whole request, and to one user.
            if let Some(Err(error)) = verdicts.iter().find(|verdict| verdict.is_err()) {
                return Err(error.clone());
            }
            self.replica.commit_keyed(plans, key_of_user(&who.user, key)).await?
        };

        let mut results = results.into_iter();
        let missing = || Err(ApiError::internal("the result of this plan is missing"));
        let result = |verdict: Verdict| verdict.and_then(|()| results.next().unwrap_or_else(missing));
        let results = verdicts
            .into_iter()
            .map(result)
            .zip(&request.plans)
            .map(message)
            .collect();
        Ok(rpc::CommitResponse { results })
    }

    /// Returns the plans that may be committed, and a verdict for each plan of the request.
    async fn admit_plans(
        &self,
        who: &Identity,
        request: &rpc::CommitRequest,
        state: &Snapshot,
    ) -> (Vec<Plan>, Vec<Verdict>) {
        let chain = self.admission.chain(state);
        let is_node = who.node().is_some();
        let mut verdicts = Vec::with_capacity(request.plans.len());
        let mut earlier = AdmittedPlans {
            plans: Vec::with_capacity(request.plans.len()),
            ..AdmittedPlans::default()
        };

        for plan in &request.plans {
            let plan = match admit_plan(who, plan, state, &mut earlier) {
                Ok(mut plan) if !is_node => chain
                    .admit_plan(Author::client(who), &mut plan.writes, false)
                    .await
                    .and_then(|_| keep_policies(&mut plan.writes, state))
                    .map(|_| plan),
                other => other,
            };
            verdicts.push(plan.map(|plan| earlier.plans.push(plan)));
        }

        let mut plans = earlier.plans;
        if is_node {
            reports::review(&chain, who, &mut plans, &mut verdicts).await;
        }
        (plans, verdicts)
    }
}

/// Names the first objects of a request in its span.
fn record_objects(request: &rpc::CommitRequest) {
    if request_span::current().is_none() {
        return;
    }
    let writes = request.plans.iter().flat_map(|plan| &plan.writes);
    let keys = writes.filter_map(|write| write.key.as_ref());
    for key in keys.take(request_span::MAX_OBJECTS) {
        request_span::record_object(&key.into());
    }
}

fn check_limits(request: &rpc::CommitRequest) -> Result<(), ApiError> {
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
    if request.idempotency_key.len() > MAX_KEY {
        return Err(ApiError::bad_request(format!(
            "the idempotency key is longer than {MAX_KEY} bytes"
        )));
    }
    Ok(())
}

/// Returns the result of a plan without the writes that were added to it.
fn message((mut result, plan): (Result<Committed, ApiError>, &rpc::Plan)) -> rpc::PlanResult {
    if let Ok(Committed { keys, .. }) = &mut result {
        keys.truncate(plan.writes.len());
    }
    result_message(&result)
}

/// Returns the size of a request together with the stored objects that its patches are applied to.
pub(super) fn bytes_of(replica: &ReplicaHandle, request: &rpc::CommitRequest) -> usize {
    use rpc::write::Operation::{Merge, MergeStatus};
    let state = replica.shared_snapshot();
    let writes = request.plans.iter().flat_map(|plan| &plan.writes);
    let patches = writes.filter(|write| matches!(write.operation, Some(Merge(_) | MergeStatus(_))));
    let stored = patches.filter_map(|write| state.get(&write.key.as_ref()?.into()));
    prost::Message::encoded_len(request) + stored.map(|object| object.weight()).sum::<usize>()
}

/// Returns the replica's key for a key of a user. A user name that is too long for it is replaced by its digest.
fn key_of_user(user: &str, key: &str) -> String {
    if user.len() + 1 + key.len() <= MAX_KEY_BYTES {
        format!("{user}\n{key}")
    } else {
        format!("{}\n{key}", digest_of(user.as_bytes()))
    }
}

fn changes_missing_object(request: &rpc::CommitRequest, state: &Snapshot) -> bool {
    use rpc::write::Operation::{Merge, Replace};
    let writes = request.plans.iter().flat_map(|plan| &plan.writes);
    let changes = writes.filter(|write| matches!(write.operation, Some(Merge(_) | Replace(_))));
    let mut keys = changes.filter_map(|write| write.key.as_ref());
    keys.any(|key| state.get(&key.into()).is_none())
}

/// The admitted plans of a request.
#[derive(Default)]
struct AdmittedPlans {
    plans: Vec<Plan>,
    /// The position (plan, write) of each creation in the first `indexed` plans. It is filled on demand: a request that only
    /// creates never needs it.
    creations: HashMap<Key, (usize, usize)>,
    indexed: usize,
}

impl AdmittedPlans {
    /// Returns the object of the first plan that creates a key.
    fn created(&mut self, key: &Key) -> Option<&Object> {
        for (number, plan) in self.plans.iter().enumerate().skip(self.indexed) {
            for (at, write) in plan.writes.iter().enumerate() {
                if matches!(write.operation, Operation::Create(_)) {
                    self.creations.entry(write.key.clone()).or_insert((number, at));
                }
            }
        }
        self.indexed = self.plans.len();
        let (number, at) = *self.creations.get(key)?;
        match &self.plans[number].writes[at].operation {
            Operation::Create(object) => Some(object),
            _ => None,
        }
    }

    /// Makes sure that an update is applied to no other object than the one that it is checked against.
    fn bind(&mut self, write: &mut Write, admission: &mut PlanAdmission<'_>, state: &Snapshot) {
        match (admission.stored(&write.key), self.created(&write.key)) {
            (None, Some(created)) => admission.assume(&write.key, created),
            // An object that is created from now on has a later revision.
            (None, None) => write.expect = state.revision(),
            // The earlier plans may delete the stored object, and create another.
            (Some(stored), Some(_)) if write.expect == 0 => write.expect = stored.metadata.resource_version,
            (Some(_), _) => {}
        }
    }
}

/// Checks the right to each write, before any object is parsed.
fn authorize_plan(who: &Identity, plan: &rpc::Plan, state: &Snapshot) -> Result<(), ApiError> {
    use rpc::write::Operation::{Create, Merge, MergeStatus, Replace, ReplaceStatus};
    for write in &plan.writes {
        let missing = |what| ApiError::bad_request(format!("a write has no {what}"));
        let verb = Verb::of_write(write.operation.as_ref().ok_or_else(|| missing("operation"))?);
        let key = Key::from(write.key.as_ref().ok_or_else(|| missing("key"))?);
        if let Some(Create(json) | Replace(json) | ReplaceStatus(json) | Merge(json) | MergeStatus(json)) =
            &write.operation
        {
            audit::note_request(json);
        }
        authorization::check(who, verb, &key, state)?;
    }
    Ok(())
}

fn admit_plan(
    who: &Identity,
    plan: &rpc::Plan,
    state: &Snapshot,
    earlier: &mut AdmittedPlans,
) -> Result<Plan, ApiError> {
    authorize_plan(who, plan, state)?;

    let mut admitted = Plan::of_request(plan)?;
    let mut admission = PlanAdmission::new(&admitted.writes, state).of_client(who.node().or(who.server()).is_none());
    let has_only_roles = || who.node().is_none() && !authorization::is_admin(who, state);
    let mut roles = HashSet::new();
    for (write, message) in admitted.writes.iter_mut().zip(&plan.writes) {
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

        if matches!(write.operation, Operation::Replace(_) | Operation::Merge(_)) {
            // The check of the rights that an object grants reads the stored one.
            if has_only_roles() && admission.stored(&write.key).is_none() {
                return Err(ApiError::not_found(&write.key));
            }
            earlier.bind(write, &mut admission, state);
        }
        admission.write(write, Some(json_of(message)))?;

        // The admission of plans skips some rules for pods. A user whose rights come from roles must not bypass those rules
        // with a plan.
        if matches!(&write.operation, Operation::Create(object) if object.kind_info().is_ok()) && has_only_roles() {
            let (mut manifest, _) = validate::manifest(json_of(message))?;
            sampan_kinds::admission::normalize(&mut manifest);
            sampan_kinds::client_rules::check(None, &manifest)?;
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
