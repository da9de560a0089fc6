//! Tests what controllers read, and how their plans are checked.
use crate::{CONTROLLER, ENGINE, component};
use sampan_api::{
    Key, Object, Operation,
    plugin::{World, access::Access},
};
use sampan_sandbox::{
    CallError, Limits, Loaded,
    controller::{ControllerPlan, ControllerPlugin, LabelRequirement, LogLevel, Mapping, Query, SnapshotReader},
};
use serde_json::{Value, json};
use std::{
    sync::{Arc, LazyLock, Mutex},
    time::Duration,
};

/// A controller that uses the additions of contract 0.2.
static WITH_ADDITIONS: LazyLock<Vec<u8>> = LazyLock::new(|| component("hostile-controller-02"));

/// A snapshot with two objects at revision 9.
struct Two;

fn object() -> Arc<Object> {
    let json = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"copy","namespace":"default","resourceVersion":"5"}}"#;
    Arc::new(Object::from_json(json.as_bytes()).unwrap())
}

impl SnapshotReader for Two {
    fn revision(&self) -> u64 {
        9
    }

    fn get(&self, key: &Key) -> Option<Arc<Object>> {
        (&*key.name == "copy").then(object)
    }

    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        assert_eq!(query.resource, "configmaps");
        vec![(key("copy"), object()), (key("other"), object())]
    }

    fn count(&self, _: &Query) -> u32 {
        2
    }
}

fn key(name: &str) -> Key {
    Key::new("configmaps", "default", name)
}

fn controller() -> ControllerPlugin {
    let limits = ENGINE.limits(World::Controller);
    ENGINE
        .load(World::Controller, &CONTROLLER, &Value::Null, limits)
        .unwrap()
        .controller()
        .unwrap()
}

fn reconcile(name: &str) -> Result<ControllerPlan, CallError> {
    controller().reconcile(&[key(name)], Arc::new(Two), 1234)
}

/// Like [`Two`], but the thread has no processor for a while during the first read.
struct Delayed(Mutex<Duration>);

impl SnapshotReader for Delayed {
    fn revision(&self) -> u64 {
        Two.revision()
    }

    fn get(&self, key: &Key) -> Option<Arc<Object>> {
        std::thread::sleep(std::mem::take(&mut self.0.lock().unwrap()));
        Two.get(key)
    }

    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        Two.list(query)
    }

    fn count(&self, query: &Query) -> u32 {
        Two.count(query)
    }
}

fn reconcile_delayed(deadline: Duration, delay: Duration) -> Result<ControllerPlan, CallError> {
    let limits = Limits {
        deadline,
        ..Limits::default()
    };
    let loaded = ENGINE.load(World::Controller, &CONTROLLER, &Value::Null, limits);
    let mut controller = loaded.unwrap().controller().unwrap();
    controller.reconcile(&[key("copy")], Arc::new(Delayed(Mutex::new(delay))), 1234)
}

#[test]
fn time_without_a_processor_does_not_count_against_the_limit() {
    reconcile_delayed(Duration::from_millis(500), Duration::from_millis(800)).unwrap();
}

#[test]
fn a_call_without_a_processor_ends_after_ten_times_the_limit() {
    let error = reconcile_delayed(Duration::from_millis(200), Duration::from_secs(2)).unwrap_err();
    assert!(matches!(error, CallError::Deadline(_)), "{error}");
}

#[test]
fn it_says_what_it_watches() {
    let mut controller = controller();
    let watches = controller.watches().unwrap();
    assert_eq!(watches.len(), 1);
    // The optional interface may be missing.
    assert_eq!(controller.selects().unwrap(), [""; 0]);
    assert_eq!(
        (watches[0].resource.as_str(), watches[0].mapping),
        ("configmaps", Mapping::Itself)
    );
}

#[test]
fn it_reads_the_snapshot_and_answers_a_plan() {
    let plan = reconcile("copy").unwrap();
    assert_eq!(plan.writes.len(), 1);
    assert_eq!(plan.writes[0].key, key("copy"));
    assert_eq!(plan.writes[0].expect, 5);
    assert_eq!(
        plan.writes[0].operation,
        Operation::Merge(json!({ "data": { "seen": "2 2 9" } }))
    );
    assert_eq!(plan.wake_ups, [(key("copy"), Duration::from_millis(1500))]);
    assert_eq!(
        (plan.events[0].reason.as_str(), plan.events[0].message.as_str()),
        ("Seen", "at 1234")
    );
    assert!(plan.events[0].warning);
    let plan = reconcile("fresh").unwrap();
    assert!(matches!(&plan.writes[0].operation, Operation::Create(object) if object.metadata.name == "fresh"));
}

#[test]
fn its_refusal_leaves_it_as_it_was() {
    let mut plugin = controller();
    let error = plugin.reconcile(&[key("refuse")], Arc::new(Two), 0).unwrap_err();
    assert!(
        matches!(&error, CallError::Refused(words) if words == "not now"),
        "{error}"
    );
    plugin.reconcile(&[key("copy")], Arc::new(Two), 0).unwrap();
}

/// Reconciles a key with these grants.
fn with_grants(name: &str, grants: &[&str]) -> Result<ControllerPlan, CallError> {
    let mut plugin = controller();
    let grants: Vec<String> = grants.iter().map(|grant| (*grant).to_owned()).collect();
    plugin.restrict(Access::of(&grants));
    let answer = plugin.reconcile(&[key(name)], Arc::new(Two), 0);
    assert!(plugin.watches().is_ok(), "the instance is still good");
    answer
}

#[test]
fn a_read_or_write_without_a_grant_fails_and_is_named() {
    let forbidden = |name: &str, grants: &[&str]| match with_grants(name, grants) {
        Err(CallError::Forbidden(words)) => words,
        other => panic!("{other:?}"),
    };
    let read = forbidden("copy", &["read:pods", "write:*"]);
    assert!(read.starts_with("it may not read configmaps"), "{read}");
    let write = forbidden("fresh", &["read:*", "write:secrets"]);
    assert!(write.contains("lack write:configmaps"), "{write}");
    with_grants("copy", &["read:configmaps", "write:configmaps"]).unwrap();
    assert!(forbidden("copy", &[]).contains("lack read:configmaps"));
}

fn with_additions(config: &str) -> Result<Loaded, String> {
    let (config, limits) = (Value::String(config.to_owned()), ENGINE.limits(World::Controller));
    let loaded = ENGINE.load(World::Controller, &WITH_ADDITIONS, &config, limits);
    loaded.map_err(|error| error.to_string())
}

#[test]
fn a_component_declares_what_it_needs_and_what_it_watches() {
    let declared = with_additions("").unwrap();
    let request = declared.access_request().unwrap();
    assert_eq!(request.grants, ["read:configmaps", "read:secrets", "write:configmaps"]);
    assert_eq!(request.to_confirm(), ["read:secrets"]);
    assert_eq!(
        ENGINE.inspect(&WITH_ADDITIONS).access_request.as_ref(),
        Some(request),
        "`plugin inspect` shows it"
    );
    let predicates = declared.controller().unwrap().predicates().unwrap();
    let map = |labels: Value| {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "copy", "labels": labels}});
        Object::from_value(&map).unwrap()
    };
    assert!(predicates[0].matches(&key("copy"), &map(json!({"mirror": "yes"}))));
    assert!(!predicates[0].matches(&key("copy"), &map(json!({"app": "web"}))));
    let silent = with_additions("silent").unwrap();
    assert_eq!(silent.access_request().unwrap().grants, ["read:*", "write:*"]);
    let wrong = with_additions("wrong selector").map(drop).unwrap_err();
    assert!(wrong.contains("cannot read \"a b\""), "{wrong}");
}

#[test]
fn a_component_of_contract_0_1_asks_for_secrets_if_it_watches_them() {
    let asks = |watched: Value| {
        let limits = ENGINE.limits(World::Controller);
        let loaded = ENGINE.load(World::Controller, &CONTROLLER, &watched, limits).unwrap();
        loaded.access_request().unwrap().clone()
    };
    let plain = asks(Value::Null);
    assert!(plain.to_confirm().is_empty() && plain.grants == ["read:*", "write:*"]);
    for watched in ["secrets", "*"] {
        assert_eq!(asks(json!(watched)).to_confirm(), ["read:secrets", "write:secrets"]);
    }
}

/// A snapshot that keeps the queries it receives.
#[derive(Default)]
struct Recorder(Mutex<Vec<Query>>);

impl SnapshotReader for Recorder {
    fn revision(&self) -> u64 {
        9
    }

    fn get(&self, _: &Key) -> Option<Arc<Object>> {
        None
    }

    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        self.0.lock().unwrap().push(query.clone());
        vec![(key("copy"), object())]
    }

    fn count(&self, query: &Query) -> u32 {
        self.0.lock().unwrap().push(query.clone());
        7
    }
}

#[test]
fn it_lists_by_conditions_on_labels_within_its_grants() {
    let mut plugin = with_additions("").unwrap().controller().unwrap();
    let reader = Arc::new(Recorder::default());
    plugin.reconcile(&[key("select")], reader.clone(), 0).unwrap();
    assert_eq!(plugin.take_log(), [(LogLevel::Info, "1 7".to_owned())]);
    let requirements = vec![
        LabelRequirement::Exists("mirror".to_owned()),
        LabelRequirement::NotIn(("tier".to_owned(), vec!["test".to_owned()])),
    ];
    let expected = Query {
        resource: "configmaps".to_owned(),
        requirements,
        ..Query::default()
    };
    assert_eq!(*reader.0.lock().unwrap(), [expected.clone(), expected]);

    plugin.restrict(Access::of(&["read:pods".to_owned()]));
    let error = plugin.reconcile(&[key("select")], reader.clone(), 0).unwrap_err();
    assert!(matches!(&error, CallError::Forbidden(_)), "{error}");
    assert_eq!(reader.0.lock().unwrap().len(), 2, "nothing more was read");
}

#[test]
fn its_log_lines_are_handed_over_once() {
    let mut plugin = with_additions("").unwrap().controller().unwrap();
    plugin.reconcile(&[key("copy")], Arc::new(Two), 7).unwrap();
    assert_eq!(plugin.take_log(), [(LogLevel::Info, "copy at 7".to_owned())]);
    assert!(plugin.take_log().is_empty());
    plugin.reconcile(&[key("flood")], Arc::new(Two), 7).unwrap();
    let lines = plugin.take_log();
    assert_eq!(lines.len(), 101);
    assert!(lines[100].1.starts_with("50 more lines were dropped"), "{lines:?}");
}

#[test]
fn malformed_answers_are_reported_with_their_fault() {
    for (name, words) in [
        ("broken", "write 0 of its plan: the object is not valid JSON"),
        ("list", "the patch is not a JSON object"),
        ("kind", "and its key"),
        ("elsewhere", "and its key"),
        (
            "plugins.sampan.dev",
            "plugins.sampan.dev \"coup\": controllers cannot write objects of sampan.dev/v1",
        ),
        ("members.sampan.dev", "controllers cannot write"),
        ("clusters.sampan.dev", "controllers cannot write"),
        ("tokens.sampan.dev", "controllers cannot write"),
        ("resource", "no resource \"gadgets\" is known"),
        ("many", "a plan of 20000 writes, 0 events and 0 wake-ups is too large"),
    ] {
        let mut plugin = controller();
        let error = plugin.reconcile(&[key(name)], Arc::new(Two), 0).unwrap_err();
        assert!(
            matches!(&error, CallError::Invalid(message) if message.contains(words)),
            "{name}: {error}"
        );
        assert!(matches!(plugin.watches(), Err(CallError::Poisoned)), "{name}");
    }
}
