//! The loops of flow control. Each server follows the objects. The leader creates those that every cluster has, and keeps the
//! condition `Dangling`.
use crate::{new_object, own_objects::conditions::Condition};
use sampan_api::{ApiError, Key, Operation, Plan, Write, views::FlowSchemaSpec};
use sampan_auth::pki::{AUTHENTICATED, MASTERS};
use sampan_objects::flow_control::{FlowControl, LEVELS, SCHEMAS};
use sampan_replica::{
    ReplicaHandle,
    leader_loop::{Changed, LeaderLoop},
};
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "flow control",
    resources: &[SCHEMAS, LEVELS, features::RESOURCE],
    is_relevant: |_| true,
    debounce: Duration::from_millis(5),
    plans,
};

/// Kubernetes' levels that queue, which charts name: shares, lendable percent, queues and hand size.
const QUEUING: [(&str, u32, u32, u32, u32); 4] = [
    ("leader-election", 10, 0, 16, 4),
    ("workload-high", 40, 50, 128, 6),
    ("workload-low", 100, 90, 128, 6),
    ("global-default", 20, 50, 128, 6),
];

fn levels() -> Vec<(&'static str, Value)> {
    let limited = |shares: u32, lendable: u32, response: Value| {
        let limited =
            json!({"nominalConcurrencyShares": shares, "lendablePercent": lendable, "limitResponse": response});
        json!({"type": "Limited", "limited": limited})
    };
    let exempt = json!({"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}});
    let mut all = vec![
        ("exempt", exempt),
        ("catch-all", limited(5, 0, json!({"type": "Reject"}))),
    ];
    for (name, shares, lendable, queues, hand) in QUEUING {
        let queuing = json!({"queues": queues, "handSize": hand, "queueLengthLimit": 50});
        all.push((
            name,
            limited(shares, lendable, json!({"type": "Queue", "queuing": queuing})),
        ));
    }
    all
}

fn schemas() -> [(&'static str, Value); 6] {
    let group = |name: &str| json!({"kind": "Group", "group": {"name": name}});
    let system = json!({"kind": "ServiceAccount", "serviceAccount": {"namespace": "kube-system", "name": "*"}});
    let everything = |subject: Value| {
        let resources =
            json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": true});
        json!({"subjects": [subject], "resourceRules": [resources],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}]})
    };
    let leases = json!({"subjects": [system], "resourceRules": [{"verbs": ["get", "create", "update"],
        "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "namespaces": ["*"]}]});
    let accounts = group("system:serviceaccounts");
    let users = group(AUTHENTICATED);

    [
        ("exempt", 1, "exempt", "", everything(group(MASTERS))),
        ("system-leader-election", 100, "leader-election", "ByUser", leases),
        (
            "kube-system-service-accounts",
            900,
            "workload-high",
            "ByNamespace",
            everything(system),
        ),
        ("service-accounts", 9000, "workload-low", "ByUser", everything(accounts)),
        ("global-default", 9900, "global-default", "ByUser", everything(users)),
        ("catch-all", 10000, "catch-all", "ByUser", everything(group("*"))),
    ]
    .map(|(name, precedence, level, method, rule)| {
        let mut spec =
            json!({"matchingPrecedence": precedence, "priorityLevelConfiguration": {"name": level}, "rules": [rule]});
        if !method.is_empty() {
            spec[FlowSchemaSpec::DISTINGUISHER_METHOD] = json!({"type": method});
        }
        (name, spec)
    })
}

fn dangling(spec: &Value, level_exists: impl FnOnce(&str) -> bool) -> Condition {
    let level = FlowSchemaSpec::new(spec).priority_level_configuration().name();
    let holds = !level_exists(level);
    let (reason, state) = if holds {
        ("NotFound", "does not exist")
    } else {
        ("Found", "exists")
    };
    Condition {
        kind: "Dangling",
        holds,
        reason,
        message: format!("the PriorityLevelConfiguration {level:?} {state}"),
    }
}

/// Returns a plan for each default object that is missing, and for each schema whose condition is outdated.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot, changed: &Changed) -> Result<Vec<Plan>, ApiError> {
    let mut writes = Vec::new();
    for (resource, defaults) in [(LEVELS, levels()), (SCHEMAS, schemas().into())] {
        for (name, spec) in defaults {
            let key = Key::new(resource, "", name);
            if state.get(&key).is_none() {
                let mut object = new_object(resource, name)?.with_field("spec", &spec);
                if resource == SCHEMAS {
                    object.set_field("status", &json!({"conditions": [dangling(&spec, |_| true).to_value()]}));
                }
                writes.push(Write::new(key, Operation::Create(object)));
            }
        }
    }

    // Any schema may name a level that has changed.
    let has_level = matches!(changed, Changed::Keys(keys) if keys.iter().any(|key| key.resource == LEVELS));
    let changed = if has_level { &Changed::All } else { changed };
    for (key, schema) in changed.objects(SCHEMAS, state) {
        let exists = |level: &str| state.get(&Key::new(LEVELS, "", level)).is_some();
        writes.extend(dangling(&schema.field_value("spec"), exists).write(&key, &schema));
    }
    Ok(writes.into_iter().map(Plan::from).collect())
}

/// Keeps this server's flow control in line with the objects, until the server closes.
pub async fn follow(control: Arc<FlowControl>, replica: ReplicaHandle, closing: CancellationToken) {
    let following = async {
        let mut known = None;
        loop {
            let state = replica.snapshot();
            let changed = LOOP.changed(known.replace(state.revision()), &state);
            control.configure(&state, &changed);
            replica.changed_since(state, &[SCHEMAS, LEVELS]).await;
        }
    };
    closing.run_until_cancelled(following).await;
}
