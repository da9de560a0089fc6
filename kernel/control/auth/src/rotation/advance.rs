//! Begins a rotation, and records its next step when nothing is awaited. A call keeps no state, so any server answers the next.
//!
//! Keeps the invariant C10 of `docs/internals/security.md`.
use super::{
    awaited::{self, Lag, NODE, entry},
    record::Record,
};
use crate::{
    keys::{SharedKeys, TokenKeys, signing_id},
    pki::{Authority, Step},
    revocation,
};
use futures::{StreamExt, stream};
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Selection, Write,
    kinds::JOIN_TOKENS,
    plan::Deletion,
    rpc::{self, RotationStep},
    time::Timestamp,
};
use sampan_replica::{ReplicaHandle, clock::now_millis, peers};
use sampan_state::Snapshot;
use sampan_tls::Certificate;
use std::time::Duration;

/// The purpose of the new key among the servers' shared keys.
const PURPOSE: &str = "authority";

/// Nodes that renew their certificates at a time, and the time that one call spends on them.
const MAX_RENEWALS: usize = 32;
const RENEWALS_TIMEOUT: Duration = Duration::from_secs(25);

/// The servers and nodes of the cluster.
#[tonic::async_trait]
pub trait Machines: Sync {
    /// Asks each for its certificate and the authorities that it trusts. Servers come first.
    async fn survey(&self) -> Vec<rpc::Certificate>;

    /// Makes a node renew its certificate.
    async fn renew_node(&self, name: &str) -> Result<rpc::Certificate, ApiError>;
}

/// One call of an administrator.
pub struct Rotator<'a> {
    pub cluster_name: &'a str,
    pub replica: &'a ReplicaHandle,
    pub keys: &'a SharedKeys,
    pub authority: &'a Authority,
    pub machines: &'a dyn Machines,
    pub request: &'a rpc::RotateAuthorityRequest,
}

impl Rotator<'_> {
    /// Returns the current step with what it waits for. If that is nothing, it records the next step.
    ///
    /// # Errors
    /// If a server is too old, there is no leader, or the request cannot be honoured.
    pub async fn advance(&self) -> Result<rpc::RotationProgress, ApiError> {
        if self.request.begin && !self.request.without.is_empty() {
            self.check_skipped().await?;
        }
        let (state, record) = self.current().await?;
        if self.request.keep_old && record.step == Step::Retiring {
            return Err(ApiError::bad_request(
                "the old authority is being retired already: complete the rotation without --keep-old",
            ));
        }
        let new = Certificate::of_pem(&record.certificate).map_err(|error| ApiError::internal(error.to_string()))?;
        let mut machines = self.machines.survey().await;
        let is_issuing = matches!(record.step, Step::Issuing | Step::Switching);
        if is_issuing {
            self.renew_nodes(&mut machines, &new).await;
        }
        let mut progress = self.progress(&state, &record, &new, &machines);
        progress.awaited.retain(|one| !self.is_skipped(one));
        if self.request.keep_old && is_issuing {
            let is_machine = |one: &rpc::Awaited| [NODE, "server"].contains(&one.kind.as_str());
            progress.is_paused = !progress.needs_token_key && !progress.awaited.iter().any(is_machine);
        } else if progress.awaited.is_empty() && !progress.needs_token_key {
            self.next_step(&state, record).await?;
        }
        Ok(progress)
    }

    /// Refuses a name that cannot be awaited, which is probably mistyped.
    async fn check_skipped(&self) -> Result<(), ApiError> {
        self.replica.barrier().await?;
        let machines = self.machines.survey().await;
        let state = self.replica.snapshot();
        let has = |resource, namespace, name| state.get(&Key::new(resource, namespace, name)).is_some();
        let has_seen = |user: &str| {
            let mut clients = machines.iter().flat_map(|machine| &machine.clients);
            clients.any(|client| Certificate::of_der(&client.der).is_ok_and(|one| one.user == user))
        };
        for whom in &self.request.without {
            let why = match whom.split_once('/') {
                Some((NODE, name)) if !has("nodes", "", name) => "there is no such node",
                Some(("user", name)) if !has_seen(name) => "no server has seen this user since its start",
                Some(("pod", path))
                    if !path
                        .split_once('/')
                        .is_some_and(|(space, name)| has("pods", space, name)) =>
                {
                    "there is no such pod/NAMESPACE/NAME"
                }
                _ => continue,
            };
            return Err(ApiError::bad_request(format!(
                "--without {whom}: {why}. Correct it, or omit it"
            )));
        }
        Ok(())
    }

    /// Returns the rotation under way, which it begins if that is asked for.
    async fn current(&self) -> Result<(Snapshot, Record), ApiError> {
        loop {
            self.replica.barrier().await?;
            let state = self.replica.snapshot();
            match Record::of(&state, self.authority) {
                Some(last) if last.step == Step::Done && self.request.begin => self.begin(Some(last)).await?,
                // The key's only holder is gone. Nothing trusts that key yet.
                Some(last) if last.step == Step::Sharing && self.is_lost(&state, &last.key) => {
                    self.begin(Some(last)).await?
                }
                Some(record) => return Ok((state, record)),
                None if self.request.begin => self.begin(None).await?,
                None => return Err(ApiError::bad_request("no rotation of the authority is under way")),
            }
        }
    }

    fn is_lost(&self, state: &Snapshot, key: &str) -> bool {
        self.keys.get(key).is_none() && crate::keys::lacking(state, key).len() == peers::members(state).len()
    }

    async fn begin(&self, last: Option<Record>) -> Result<(), ApiError> {
        let (mut record, key) = Record::new(&self.authority.signers().current, self.cluster_name, last.as_ref())?;
        record.key = self.keys.add(PURPOSE, key.as_bytes()).await?;
        let state = self.replica.snapshot();
        // Another call was faster.
        if Record::of(&state, self.authority) != last {
            return self.keys.remove(&record.key).await;
        }
        record.token_key = signing_id(&state);
        self.commit(vec![record.write(&state)?]).await
    }

    async fn renew_nodes(&self, machines: &mut [rpc::Certificate], new: &Certificate) {
        let mut renewals = Vec::new();
        for node in machines {
            if awaited::machine(node, new, Step::Issuing) == Some(Lag::Certificate) {
                renewals.push(async move {
                    let renewed = self.machines.renew_node(&node.name).await;
                    match renewed {
                        Ok(renewed) => node.der = renewed.der,
                        Err(error) => node.problem = error.message,
                    }
                });
            }
        }
        let renewing = stream::iter(renewals).buffer_unordered(MAX_RENEWALS).boxed();
        // The next call renews the rest.
        let _ = tokio::time::timeout(RENEWALS_TIMEOUT, renewing.count()).await;
    }

    fn progress(
        &self,
        state: &Snapshot,
        record: &Record,
        new: &Certificate,
        machines: &[rpc::Certificate],
    ) -> rpc::RotationProgress {
        let step = record.step;
        let old = self.authority.signers().current;

        let lagging = |one: &rpc::Certificate| {
            Some(entry(
                &one.role,
                &one.name,
                awaited::machine(one, new, step)?.to_string(),
            ))
        };
        let mut awaited = Vec::from_iter(machines.iter().filter_map(lagging));

        if step == Step::Sharing {
            let mut lacking = crate::keys::lacking(state, &record.key);
            lacking.retain(|peer| awaited.iter().all(|one| one.kind == NODE || one.name != peer.name));
            awaited.extend(lacking.iter().map(|peer| {
                let cause = self.keys.push_errors.lock().get(&peer.id).cloned();
                let cause = cause.as_deref().unwrap_or("check its disk for free space, and its log");
                entry("server", &peer.name, format!("it has not stored the new key: {cause}"))
            }));
        }

        let users = awaited::users(machines, &old.certificate, new, |one| {
            revocation::is_revoked(state, one)
        });
        if matches!(step, Step::Issuing | Step::Switching) {
            awaited.extend(
                users
                    .iter()
                    .filter_map(|(name, seen)| Some(entry("user", name, seen.lag()?))),
            );
            // The holder of the old authority's key has that of tokens, too, and could get a new certificate with a token.
            awaited.extend(earlier_token_key(state));
        }

        if step == Step::Issuing && !old.can_cross_sign() {
            awaited.extend(awaited::pods(state, record.trusted_since));
        }

        rpc::RotationProgress {
            step: message_of(step).into(),
            awaited,
            ca_pem: record.certificate.clone(),
            needs_token_key: step == Step::Issuing && signing_id(state) == record.token_key,
            is_paused: false,
            renewed_users: users
                .into_iter()
                .filter_map(|(name, seen)| seen.has_new.then_some(name))
                .collect(),
        }
    }

    fn is_skipped(&self, rpc::Awaited { kind, name, .. }: &rpc::Awaited) -> bool {
        let names = [format!("{kind}/{name}"), format!("{kind}s")];
        [NODE, "user", "pod"].contains(&kind.as_str()) && names.iter().any(|name| self.request.without.contains(name))
    }

    async fn next_step(&self, state: &Snapshot, mut record: Record) -> Result<(), ApiError> {
        let mut writes = Vec::new();
        record.step = match record.step {
            Step::Sharing => Step::Trusting,
            Step::Trusting => {
                record.trusted_since = now_millis();
                Step::Issuing
            }
            Step::Issuing => Step::Switching,
            Step::Switching => Step::Retiring,
            Step::Retiring => {
                // Each server has the key in `ca.key` now.
                for id in crate::keys::listed(state, PURPOSE) {
                    self.keys.remove(&id).await?;
                }
                // They name the old authority, and the holder of its key may have made some.
                let deletion = |(key, _)| Write::new(key, Operation::Delete(Deletion::default()));
                writes.extend(self.replica.snapshot().list(&Selection::of(JOIN_TOKENS)).map(deletion));
                Step::Done
            }
            Step::Done => return Ok(()),
        };
        writes.push(record.write(state)?);
        self.commit(writes).await
    }

    /// A plan on an outdated state is no error: the next call decides again.
    async fn commit(&self, writes: Vec<Write>) -> Result<(), ApiError> {
        match self.replica.commit_one(Plan { writes }).await {
            Err(error) if !matches!(error.reason, Reason::Conflict | Reason::NotFound) => Err(error),
            _ => Ok(()),
        }
    }
}

fn earlier_token_key(state: &Snapshot) -> Option<rpc::Awaited> {
    let keys = TokenKeys::of(state)?;
    let last = keys.accepted(now_millis()).skip(1).max_by_key(|key| key.end())?;
    let until = Timestamp::from_millis(last.end());
    Some(entry("key", &last.id, format!("its tokens are accepted until {until}")))
}

fn message_of(step: Step) -> RotationStep {
    match step {
        Step::Sharing => RotationStep::Sharing,
        Step::Trusting => RotationStep::Trusting,
        Step::Issuing => RotationStep::Issuing,
        Step::Switching => RotationStep::Switching,
        Step::Retiring => RotationStep::Retiring,
        Step::Done => RotationStep::Done,
    }
}
