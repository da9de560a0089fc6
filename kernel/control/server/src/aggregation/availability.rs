//! Asks each extension server for its resources, in a task of its own. The leader writes the result as the condition
//! `Available`.
use super::{
    AVAILABLE, ApiServiceSpec, LOOP, RESOURCE, is_available,
    namespaces::DeletedNamespaces,
    proxy::{self, Extensions},
};
use crate::own_objects::conditions::{self, Condition};
use bytes::Bytes;
use futures::future::select_ok;
use sampan_api::{ApiError, Key, Object, Selection, pod_model::well_known};
use sampan_metrics::{Counter, Exposition, labels};
use sampan_replica::{Changes, leader_loop::Changed};
use sampan_state::{Event, Snapshot};
use sampan_tasks::supervision::spawn_loop;
use sampan_webhooks::WebhookError;
use serde_json::Value;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// Interval of the checks. After a failure the delay starts at `FIRST_RETRY` and doubles.
const PERIOD: Duration = Duration::from_secs(30);
const FIRST_RETRY: Duration = Duration::from_millis(250);

/// Limit of the delay that a server asks for with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(600);

/// Requests of one check, each to an endpoint chosen at random. One answer suffices.
const ATTEMPTS: usize = 3;

const MAX_MESSAGE_CHARS: usize = 1024;

const SLICES: &str = "endpointslices.discovery.k8s.io";

static OUTAGES: Counter<2> = Counter::new(
    "aggregator_unavailable_apiservice_total",
    "Times that an extension server has stopped answering",
    ["name", "reason"],
);

/// Adds a series for each APIService that has a Service.
pub fn add_availability(exposition: &mut Exposition, state: &Snapshot) {
    for (key, object) in state.list(&Selection::of(RESOURCE)) {
        if ApiServiceSpec::of(&object).service.is_some() {
            exposition.add(
                "aggregator_unavailable_apiservice",
                "1 if the APIService is not available",
                labels(&[("name", &*key.name)]),
                sampan_metrics::Value::Gauge(u64::from(!is_available(&object))),
            );
        }
    }
}

/// Runs a task for each APIService that has a Service, until the server closes.
pub async fn follow(extensions: Extensions, closing: CancellationToken) {
    let following = async {
        // Each task with the uid of its APIService.
        let mut tasks: HashMap<Key, (String, AbortOnDropHandle<()>)> = HashMap::new();
        let mut known = None;
        loop {
            let state = extensions.replica.snapshot();
            let changed = LOOP.changed(known.replace(state.revision()), &state);
            let mut former: HashMap<String, AbortOnDropHandle<()>> = match &changed {
                Changed::All => std::mem::take(&mut tasks).into_values().collect(),
                Changed::Keys(keys) => keys.iter().filter_map(|key| tasks.remove(key)).collect(),
            };
            for (key, object) in changed.objects(RESOURCE, &state) {
                if ApiServiceSpec::of(&object).service.is_some() {
                    let start = || AbortOnDropHandle::new(spawn_loop(keep_checking(extensions.clone(), key.clone())));
                    let uid = object.metadata.uid.clone();
                    let task = former.remove(&uid).unwrap_or_else(start);
                    tasks.insert(key, (uid, task));
                }
            }
            for uid in former.into_keys() {
                extensions.resources.0.lock().remove(&uid);
            }
            extensions.replica.changed_since(state, &[RESOURCE]).await;
        }
    };
    closing.run_until_cancelled(following).await;
}

async fn keep_checking(extensions: Extensions, key: Key) {
    let mut deleted = DeletedNamespaces::terminating(&extensions.replica.snapshot());
    loop {
        if let Err(error) = check_on_changes(&extensions, &key, &mut deleted).await {
            tracing::debug!(%key, %error, "the checks of an extension server start again");
        }
        tokio::time::sleep(FIRST_RETRY).await;
    }
}

async fn check_on_changes(extensions: &Extensions, key: &Key, deleted: &mut DeletedNamespaces) -> Result<(), ApiError> {
    let resources = [RESOURCE, "services", SLICES, "namespaces"].map(str::to_owned);
    let mut changes = extensions
        .replica
        .watch_only(extensions.replica.snapshot().revision(), resources.into())?;
    let mut leadership = extensions.replica.leadership();
    let mut retry = sampan_tasks::backoff::Backoff::new(FIRST_RETRY, PERIOD);

    loop {
        let object = extensions.replica.snapshot().require(key)?;
        let spec = ApiServiceSpec::of(&object);
        let attempts = (0..ATTEMPTS).map(|_| Box::pin(resources_of(extensions, &spec)));
        let answer = select_ok(attempts).await.map(|(resources, _)| resources);

        let former = match &answer {
            Ok(resources) => extensions
                .resources
                .0
                .lock()
                .insert(object.metadata.uid.clone(), resources.clone()),
            Err(_) => extensions.resources.0.lock().remove(&object.metadata.uid),
        };
        if answer.is_err() && former.is_some() {
            OUTAGES.add([&*key.name, condition(&spec, &answer).reason], 1);
        }

        let term = *leadership.borrow_and_update();
        let mut is_reported = true;
        let mut emptied = Ok(());
        if let Some(term) = term {
            is_reported = report(extensions, term, key, &object, &condition(&spec, &answer)).await;
            if let Ok(resources) = &answer {
                emptied = deleted.empty(extensions, &spec, resources).await;
            }
        } else {
            deleted.forget_removed(&extensions.replica.snapshot());
        }

        let delay = match answer.and(emptied) {
            Ok(()) if is_reported => {
                retry.reset();
                PERIOD
            }
            Err(WebhookError::Busy(_, asked)) => retry.failed().max(asked.min(MAX_RETRY_AFTER)),
            _ => retry.failed(),
        };
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            Ok(()) = leadership.changed() => {}
            changed = next_change(&mut changes, key, &spec, deleted) => {
                changed?;
                retry.reset();
            }
        }
    }
}

/// Returns the APIResourceList of an extension server.
async fn resources_of(extensions: &Extensions, spec: &ApiServiceSpec) -> Result<Bytes, WebhookError> {
    let list = proxy::ask(extensions, spec, "GET", format!("/apis/{}", spec.api_version())).await?;
    match serde_json::from_slice::<Value>(&list) {
        Ok(parsed) if parsed.is_object() => Ok(list),
        _ => Err(WebhookError::Answer("it is not an APIResourceList in JSON".to_owned())),
    }
}

/// Returns the condition for the result of a check, with Kubernetes' reasons.
fn condition(spec: &ApiServiceSpec, answer: &Result<Bytes, WebhookError>) -> Condition {
    let reason = match answer {
        Ok(_) => "Passed",
        Err(WebhookError::NoService(_)) => "ServiceNotFound",
        Err(WebhookError::NoPort(..)) => "ServicePortError",
        Err(WebhookError::NoEndpoints(_)) => "MissingEndpoints",
        Err(_) => "FailedDiscoveryCheck",
    };
    let message = match answer {
        Ok(_) => "all checks passed".to_owned(),
        Err(error) => format!(
            "{}/apis/{}: {error}",
            spec.client_config().address(),
            spec.api_version()
        ),
    };
    Condition {
        kind: AVAILABLE,
        holds: answer.is_ok(),
        reason,
        message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
    }
}

/// Writes the condition, unless the APIService has another spec by now. Returns false if that fails.
async fn report(extensions: &Extensions, term: u64, key: &Key, checked: &Object, condition: &Condition) -> bool {
    let identity = |object: &Object| (object.metadata.uid.clone(), object.metadata.generation);
    let now = extensions
        .replica
        .snapshot()
        .get(key)
        .filter(|now| identity(now) == identity(checked));
    let Some(write) = now.and_then(|now| condition.write(key, &now)) else {
        return true;
    };
    let results = extensions.replica.commit_in(term, vec![write.into()]).await;
    results.is_ok_and(|results| results.iter().all(Result::is_ok))
}

/// Waits for a change that calls for another check. Cancel safe.
async fn next_change(
    changes: &mut Changes,
    key: &Key,
    spec: &ApiServiceSpec,
    deleted: &mut DeletedNamespaces,
) -> Result<(), ApiError> {
    while let Some(batch) = changes.next().await {
        let mut is_due = false;
        for event in &batch.events {
            is_due |= deleted.note(event) || concerns(event, key, spec);
        }
        if is_due {
            return Ok(());
        }
    }
    Err(ApiError::unavailable("changes of the state were missed"))
}

fn concerns(event: &Event, key: &Key, spec: &ApiServiceSpec) -> bool {
    let is_service = |name: &str| {
        let service = spec.service.as_ref();
        service.is_some_and(|service| service.name == name && service.namespace == *event.key.namespace)
    };
    let meta = &event.object.metadata;
    match &*event.key.resource {
        "services" => is_service(&event.key.name),
        SLICES => meta
            .labels
            .get(well_known::SERVICE_NAME)
            .is_some_and(|name| is_service(name)),
        _ if event.key != *key => false,
        // The leader's own writes trigger no check. A new spec does, and so does a client's write that removes the condition.
        _ => {
            let has_same_spec = |previous: &Arc<Object>| previous.metadata.generation == meta.generation;
            !event.previous.as_ref().is_some_and(has_same_spec) || conditions::find(&event.object, AVAILABLE).is_null()
        }
    }
}
