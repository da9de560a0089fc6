//! Tests of a controller that misbehaves on some objects: they are left alone, and the others go on.
use super::*;
use sampan_api::plugin::{WriteLimits, access::default_grants};
use sampan_plugin_host::restart_controller;

const PLUGIN: &str = "hostile-controller";

/// A server on which the controller is active.
struct Fixture {
    replica: ReplicaHandle,
    policies: Policies,
    _dir: tempfile::TempDir,
}

impl Fixture {
    fn start(spec: PluginSpec) -> Self {
        Self::in_slot(PLUGIN, spec)
    }

    fn in_slot(slot: &str, spec: PluginSpec) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        commit(&replica, sampan_kinds::namespace::new("default"));
        let bytes = sampan_builtin::component(test_plugins::HOSTILE, PLUGIN).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let spec = PluginSpec {
            world: World::Controller,
            digest: runtime.block_on(replica.put_blob(bytes.into())).unwrap(),
            slot: slot.to_owned(),
            mode: Mode::Active,
            ..spec
        };
        let plugin = Object::new(kinds::of_resource(RESOURCE).unwrap(), "", PLUGIN);
        commit(&replica, plugin.with_field("spec", &spec));
        let policies = start(&replica, replica.leadership());
        Fixture {
            replica,
            policies,
            _dir: dir,
        }
    }

    /// Creates a ConfigMap on which the controller behaves like this.
    fn map(&self, name: &str, how: &str) {
        let metadata = json!({"name": name, "namespace": "default"});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"how": how}});
        create(&self.replica, &map);
    }

    fn patch(&self, key: Key, patch: Value) {
        commit_write(&self.replica, Write::new(key, Operation::Merge(patch)));
    }

    /// Returns a field of a ConfigMap's data; empty if there is none.
    fn data(&self, name: &str, field: &str) -> String {
        let map = self.replica.snapshot().get(&Key::new("configmaps", "default", name));
        let data = map.map(|map| map.field_value("data")).unwrap_or_default();
        data[field].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the messages of the events about an object, and how often they were repeated.
    fn events(&self, name: &str, reason: &str) -> Vec<(String, u64)> {
        let (snapshot, all) = (self.replica.snapshot(), Selection::of("events"));
        let about = |event: &Object| event.field_value("involvedObject")["name"] == name;
        let events = snapshot
            .list(&all)
            .filter(|(_, event)| about(event) && event.field_value("reason") == reason);
        let message = |event: &Object| event.field_value("message").as_str().unwrap_or_default().to_owned();
        let count = |event: &Object| event.field_value("count").as_u64().unwrap_or_default();
        events.map(|(_, event)| (message(&event), count(&event))).collect()
    }

    fn plugin(&self) -> Arc<Object> {
        self.replica.snapshot().get(&Key::new(RESOURCE, "", PLUGIN)).unwrap()
    }

    /// Returns the message of a condition of the Plugin object; empty if there is none.
    fn condition(&self, kind: &str) -> String {
        let status = self.plugin().field_value("status");
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let condition = conditions.find(|condition| condition["type"] == kind);
        condition.map_or_else(String::new, |condition| {
            condition["message"].as_str().unwrap_or_default().to_owned()
        })
    }

    fn until_seen(&self, name: &str) {
        until(&format!("{name} is seen"), || self.data(name, "seen") == "yes");
    }
}

#[test]
fn an_object_that_makes_a_controller_trap_is_set_aside_until_it_changes() {
    let bench = Fixture::start(PluginSpec::default());
    for (name, how) in [("a", ""), ("poison", "trap"), ("z", "")] {
        bench.map(name, how);
    }
    let failures = || bench.events("poison", "ReconcileFailed");
    until("the object has an event", || !failures().is_empty());
    let (message, _) = &failures()[0];
    assert!(
        message.starts_with("the plugin hostile-controller fails on this object") && message.contains("it trapped"),
        "{message}"
    );
    bench.until_seen("a");
    bench.until_seen("z");
    // The plugin stays active for all others, and says which object it leaves alone.
    bench.map("late", "");
    bench.until_seen("late");
    let set_aside = || bench.condition("ObjectsSetAside");
    until("the plugin shows it", || set_aside().contains("configmaps \"poison\""));
    let spec: PluginSpec = bench.plugin().field("spec").unwrap();
    assert_eq!(spec.mode, Mode::Active);

    // Activated again, it tries the object again.
    let write = restart_controller(&Key::new(RESOURCE, "", PLUGIN), &bench.plugin()).unwrap();
    commit_write(&bench.replica, write);
    until("it fails again", || failures()[0].1 == 2);
    until("the plugin shows it again", || !set_aside().is_empty());

    bench.patch(
        Key::new("configmaps", "default", "poison"),
        json!({"data": {"how": "well"}}),
    );
    bench.until_seen("poison");
    until("nothing is set aside", || set_aside().is_empty());
    bench.policies.shutdown();
}

#[test]
fn a_controller_that_fails_on_everything_is_rolled_back_and_works_once_it_is_activated_again() {
    let bench = Fixture::start(PluginSpec::default());
    let names = ["a", "b", "c", "d", "e"];
    names.iter().for_each(|name| bench.map(name, "trap"));
    let mode = || bench.plugin().field::<PluginSpec>("spec").unwrap().mode;
    until("it is rolled back", || mode() == Mode::Standby);
    for name in names {
        let key = Key::new("configmaps", "default", name);
        bench.patch(key, json!({"data": {"how": "well"}}));
    }
    // The loop is idle when the plugin becomes active again.
    until_slot_has_run(&bench.replica, &bench.policies, PLUGIN);
    bench.patch(Key::new(RESOURCE, "", PLUGIN), json!({"spec": {"mode": Mode::Active}}));
    names.iter().for_each(|name| bench.until_seen(name));
    bench.policies.shutdown();
}

fn limited() -> PluginSpec {
    PluginSpec {
        limits: Some(WriteLimits {
            writes_per_object: 20,
            creations: 50,
        }),
        ..PluginSpec::default()
    }
}

#[test]
fn a_controller_that_writes_an_object_again_and_again_is_slowed_down_there() {
    let bench = Fixture::start(limited());
    let begun = Instant::now();
    bench.map("contested", "fight");
    until("it is slowed down", || {
        !bench.events("contested", "ControllerThrottled").is_empty()
    });
    bench.map("other", "");
    bench.until_seen("other");
    // After the burst it may write once in three seconds.
    let written: u64 = bench.data("contested", "count").parse().unwrap();
    let most = 21 + begun.elapsed().as_secs() / 3;
    assert!((20..=most).contains(&written), "{written} writes, at most {most}");
    until("the plugin shows it", || {
        let throttled = bench.condition("Throttled");
        throttled.contains("it wrote configmaps \"contested\"") && throttled.contains(" times within ")
    });
    bench.policies.shutdown();
}

#[test]
fn a_controller_that_never_stops_creating_is_slowed_down() {
    let bench = Fixture::start(limited());
    let begun = Instant::now();
    bench.map("first", "multiply");
    until("it is slowed down", || {
        !bench.events(PLUGIN, "ControllerThrottled").is_empty()
    });
    bench.map("other", "");
    bench.until_seen("other");
    // After the burst it may create an object in twelve seconds. The test has created two.
    let created = bench.replica.snapshot().count(&Selection::of("configmaps")) as u64 - 2;
    let most = 51 + begun.elapsed().as_secs() / 12;
    assert!((50..=most).contains(&created), "{created} objects, at most {most}");
    bench.policies.shutdown();
}

#[test]
fn a_controller_reads_secrets_only_if_it_may_and_its_log_is_kept() {
    let bench = Fixture::start(PluginSpec {
        grants: default_grants(),
        ..PluginSpec::default()
    });
    bench.map("plain", "");
    bench.until_seen("plain");
    let log = bench.policies.logs(PLUGIN, 0).unwrap();
    assert!(log.iter().any(|line| line.message == "saw plain"), "{log:?}");
    bench.map("curious", "spy");
    until("it is refused", || {
        let events = bench.events("curious", "ReconcileFailed");
        events
            .iter()
            .any(|(message, _)| message.contains("it may not read secrets"))
    });
    assert_eq!(bench.data("curious", "found"), "");
    let denied = || bench.condition("AccessDenied");
    until("the plugin shows it", || denied().contains("it may not read secrets"));
    let mut grants = default_grants();
    grants.push("read:secrets".to_owned());
    bench.patch(Key::new(RESOURCE, "", PLUGIN), json!({"spec": {"grants": grants}}));
    until("it reads the Secret", || bench.data("curious", "found") == "false");
    until("the plugin no longer shows it", || denied().is_empty());
    bench.policies.shutdown();
}

#[test]
fn a_controller_lists_objects_by_a_label_selector() {
    let bench = Fixture::start(PluginSpec::default());
    for (name, labels) in [
        ("a", json!({"marked": ""})),
        ("b", json!({"marked": "yes"})),
        ("c", json!({"marked": "", "hidden": ""})),
        ("d", json!({})),
    ] {
        bench.map(name, "");
        bench.patch(
            Key::new("configmaps", "default", name),
            json!({"metadata": {"labels": labels}}),
        );
    }
    bench.map("asks", "select");
    until("it has counted them", || bench.data("asks", "found") == "2");
    bench.policies.shutdown();
}

/// The API does not let in such a configuration, but an older build may have stored it.
#[test]
fn a_stored_configuration_with_an_unknown_key_is_named_in_the_status_and_an_event() {
    let bench = Fixture::start(PluginSpec {
        config: json!({"weight": 3}),
        ..PluginSpec::default()
    });
    let words = "it refuses its configuration: unknown key \"weight\"";
    until("the status names the key", || {
        let status = bench.plugin().field_value("status");
        status["message"]
            .as_str()
            .is_some_and(|message| message.contains(words))
    });
    until("so does an event", || {
        let events = bench.events(PLUGIN, "PluginRolledBack");
        events.iter().any(|(message, _)| message.contains(words))
    });
    bench.policies.shutdown();
}

/// A loop that reads the whole state again may have missed a change of the grants.
#[test]
fn grants_that_were_taken_away_unnoticed_are_gone_after_a_resync() {
    let bench = Fixture::start(PluginSpec::default());
    bench.policies.shutdown();
    let (replica, events) = (&bench.replica, EventRecorder::start(bench.replica.clone(), "test"));
    let engine = PluginEngine::new(None).unwrap();
    let registry = Arc::new(PluginRegistry::new(replica.clone(), engine, events.clone()));
    let term = *replica.leadership().borrow();
    registry.reconcile(term);
    let mut controller = ControllerLoop::new(
        PLUGIN,
        replica.clone(),
        registry,
        events,
        ControllerApi::without_review(),
    );
    controller.sync_plugins(term);
    for name in ["before", "after"] {
        bench.map(name, "spy");
        controller.resync(&replica.snapshot());
        controller.sync_plugins(term);
        controller.decide(term.unwrap());
        bench.patch(
            Key::new(RESOURCE, "", PLUGIN),
            json!({"spec": {"grants": default_grants()}}),
        );
    }
    assert_eq!(["before", "after"].map(|name| bench.data(name, "found")), ["false", ""]);
}

#[test]
fn a_replacement_of_the_gateway_controller_runs_without_the_definitions() {
    let bench = Fixture::in_slot("gateway-api", PluginSpec::default());
    bench.map("plain", "");
    bench.until_seen("plain");
    bench.policies.shutdown();
}
