//! Flow control of the Kubernetes API: the first FlowSchema that matches a request names its priority level, which has a
//! number of seats. A request holds one until its response begins, and a long list several. Each server has its own seats.
mod check;
mod levels;
mod metrics;
mod schema;

pub use check::check;
pub use metrics::add_limits;

use levels::{LevelSpec, PriorityLevels, Seat};
use parking_lot::RwLock;
use sampan_api::{
    ApiError, Reason, Selection,
    rbac::{Action, ResourceAction},
    rest::RestRequest,
};
use sampan_auth::{authorization::request_info::RequestInfo, pki::Identity};
use sampan_replica::{ReplicaHandle, leader_loop::Changed};
use sampan_state::Snapshot;
use schema::FlowSchema;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

/// The resource of FlowSchemas.
pub const SCHEMAS: &str = "flowschemas.flowcontrol.apiserver.k8s.io";
/// The resource of PriorityLevelConfigurations.
pub const LEVELS: &str = "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io";

/// Longest wait in a queue, as in Kubernetes.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// As in Kubernetes for a list from its cache.
const BYTES_PER_SEAT: usize = 100_000;
const MAX_SEATS: usize = 10;

/// Subresources whose requests last as long as their client wants.
const STREAMS: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// The paths of health checks, which must answer however busy the server is.
const HEALTH_CHECKS: [&str; 3] = ["healthz", "livez", "readyz"];

/// The schemas and the seats of one server.
#[derive(Default)]
pub struct FlowControl {
    index: RwLock<Index>,
    levels: Arc<PriorityLevels>,
}

#[derive(Default)]
struct Index {
    /// By precedence and name, which is the order in which they apply.
    schemas: BTreeMap<(i32, Arc<str>), Arc<FlowSchema>>,
    /// The precedence of each schema, and the uid of each level, by name.
    precedences: HashMap<Arc<str>, i32>,
    level_uids: HashMap<Arc<str>, Arc<str>>,
}

fn needs_seat(action: &Action<'_>) -> bool {
    match action {
        Action::Resource(on) => on.verb != "watch" && !STREAMS.contains(&on.subresource),
        Action::Path { path, .. } => !path
            .split('/')
            .nth(1)
            .is_some_and(|first| HEALTH_CHECKS.contains(&first)),
    }
}

impl FlowControl {
    /// Classifies a request, and waits until it has a seat. Later calls of the same request pass.
    ///
    /// # Errors
    /// `TooManyRequests` if its level rejects it, its queue is full, or it has waited too long.
    pub async fn take_seat(
        &self,
        who: &Identity,
        request: &RestRequest,
        replica: &ReplicaHandle,
    ) -> Result<(), ApiError> {
        if request.flow().is_admitted {
            return Ok(());
        }

        let info = RequestInfo::new(&request.method, &request.target);
        let action = info.action();
        let Some((schema, level_uid)) = self.classify(who, &action) else {
            request.flow().is_admitted = true;
            return Ok(());
        };
        request.flow().uids = Some([schema.uid.clone(), level_uid.clone()]);

        if needs_seat(&action) {
            let labels = [schema.name.as_str(), schema.level_name()];
            let width = match &action {
                Action::Resource(on) if on.verb == "list" && on.name.is_empty() => {
                    seats_of_list(on, &request.target, &replica.snapshot())
                }
                _ => 1,
            };
            let seat = self
                .wait_for_seat(&level_uid, width, labels, || schema.flow(who, &action))
                .await?;

            let executing = (
                metrics::EXECUTING.share(labels, 1),
                metrics::EXECUTING_SEATS.share(labels, seat.width as u64),
            );
            request.flow().seat = Some(Box::new((seat, executing)));
        }
        request.flow().is_admitted = true;
        Ok(())
    }

    /// Takes `width` seats of a level, after a wait in a queue of the flow if none is free. `labels` are those of the metrics.
    async fn wait_for_seat(
        &self,
        level_uid: &Arc<str>,
        width: usize,
        labels: [&str; 2],
        flow: impl FnOnce() -> u64,
    ) -> Result<Seat, ApiError> {
        let started = Instant::now();
        let rejected = |reason: &str| {
            metrics::rejected(labels, reason, started.elapsed());
            ApiError::new(Reason::TooManyRequests, "Too many requests, please try again later.")
        };

        let (seat, turn) = self.levels.take(level_uid, width, flow).map_err(rejected)?;
        if let Some(turn) = turn {
            let _waiting = metrics::WAITING.share(labels, 1);
            let waited = tokio::time::timeout(MAX_WAIT, turn).await;
            // The wait also ends if the level is deleted.
            let _ = waited.map_err(|_| rejected("time-out"))?;
        }

        metrics::dispatched(labels, started.elapsed());
        Ok(seat)
    }

    /// Returns the first matching schema whose level exists, with the uid of that level.
    fn classify(&self, who: &Identity, action: &Action<'_>) -> Option<(Arc<FlowSchema>, Arc<str>)> {
        let index = self.index.read();
        let mut matching = index.schemas.values().filter(|schema| schema.matches(who, action));
        matching.find_map(|schema| Some((schema.clone(), index.level_uids.get(schema.level_name())?.clone())))
    }

    /// Forgets the changed objects, and reads those of them that exist.
    pub fn configure(&self, state: &Snapshot, changed: &Changed) {
        let index = &mut *self.index.write();
        let mut levels = BTreeMap::new();
        match changed {
            Changed::All => levels.extend(std::mem::take(index).level_uids.into_values().map(|uid| (uid, None))),
            Changed::Keys(keys) => {
                for key in keys {
                    if key.resource == LEVELS {
                        levels.extend(index.level_uids.remove(&key.name).map(|uid| (uid, None)));
                    } else if let Some(precedence) = index.precedences.remove(&key.name) {
                        index.schemas.remove(&(precedence, key.name.clone()));
                    }
                }
            }
        }

        for (key, level) in changed.objects(LEVELS, state) {
            let uid = Arc::<str>::from(level.metadata.uid.as_str());
            index.level_uids.insert(key.name, uid.clone());
            levels.insert(uid, Some(LevelSpec::of(&level.field_value("spec"))));
        }
        for (key, object) in changed.objects(SCHEMAS, state) {
            let Some(schema) = FlowSchema::of(&object) else {
                continue;
            };
            index.precedences.insert(key.name.clone(), schema.precedence());
            index.schemas.insert((schema.precedence(), key.name), Arc::new(schema));
        }
        self.levels.configure(levels);
    }
}

/// Returns the seats of a list by the size of the objects that it may have. Selectors are not applied.
fn seats_of_list(on: &ResourceAction<'_>, target: &str, state: &Snapshot) -> usize {
    let limit = target
        .split(['?', '&'])
        .find_map(|pair| pair.strip_prefix("limit=")?.parse::<usize>().ok());
    let limit = limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);

    let selection = Selection::within(&on.full_resource(), on.namespace);
    let mut bytes = 1;
    for (_, object) in state.list(&selection).take(limit) {
        bytes += object.weight();
        if bytes >= MAX_SEATS * BYTES_PER_SEAT {
            return MAX_SEATS;
        }
    }
    bytes.div_ceil(BYTES_PER_SEAT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Key, Object, Operation, Write, kinds, plan::Deletion};
    use sampan_state::{Command, Store};
    use serde_json::json;

    #[tokio::test(start_paused = true)]
    async fn a_queued_request_gets_a_seat_that_is_freed_in_time_and_is_rejected_otherwise() {
        // The level `small` has one seat of 600.
        let queuing = json!({"queues": 1, "handSize": 1, "queueLengthLimit": 1});
        let small = json!({"limited": {"nominalConcurrencyShares": 1, "limitResponse": {"queuing": queuing}}});
        let large = json!({"limited": {"nominalConcurrencyShares": 599}});
        let levels = [("small", small), ("large", large)].map(|(uid, spec)| (uid.into(), Some(LevelSpec::of(&spec))));
        let control = FlowControl::default();
        control.levels.configure(levels.into());

        let level = Arc::from("small");
        let take = || control.wait_for_seat(&level, 1, ["test", "small"], || 0);
        let held = take().await.unwrap();

        let began = tokio::time::Instant::now();
        let refusal = take().await.err().map(|error| error.reason);
        assert_eq!(refusal, Some(Reason::TooManyRequests));
        assert_eq!(began.elapsed().as_secs(), MAX_WAIT.as_secs());

        let release = async move {
            tokio::time::sleep(MAX_WAIT.saturating_sub(Duration::from_secs(1))).await;
            drop(held);
        };
        let (seat, ()) = tokio::join!(take(), release);
        assert!(seat.is_ok());
    }

    #[test]
    fn only_changed_schemas_are_read_again() {
        let (mut store, control) = (Store::new("test"), FlowControl::default());
        let mut commit = |name: &str, operation| {
            let key = Key::new(SCHEMAS, "", name);
            let command = Command {
                plans: vec![Write::new(key.clone(), operation).into()],
                ..Command::default()
            };
            store.apply(store.applied() + 1, command).results[0].as_ref().unwrap();
            control.configure(&store.snapshot(), &Changed::Keys([key].into()));
            Vec::from_iter(control.index.read().schemas.values().cloned())
        };
        let kind = kinds::of_resource(SCHEMAS).unwrap();
        let new = |name| Operation::Create(Object::new(kind, "", name).with_field("spec", &json!({})));
        commit("b", new("b"));
        let before = commit("a", new("a"));
        let after = commit("a", Operation::Merge(json!({"spec": {"matchingPrecedence": 7}})));
        assert!(after.len() == 2 && after[0].name == "b" && Arc::ptr_eq(&before[1], &after[0]));
        assert_eq!(commit("a", Operation::Delete(Deletion::default())).len(), 1);
    }
}
