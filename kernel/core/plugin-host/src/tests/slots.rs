//! Tests of the plugin registry: assignments of slots, and rollbacks.
use super::*;
use crate::{
    modes::SlotPlugin,
    slot_instances::{Role, SlotInstances},
};
use sampan_api::time::Timestamp;
use sampan_sandbox::CallError;
use std::sync::mpsc;

fn registry(replica: &ReplicaHandle) -> Arc<PluginRegistry> {
    let events = EventRecorder::start(replica.clone(), "test");
    Arc::new(PluginRegistry::new(
        replica.clone(),
        PluginEngine::new(None).unwrap(),
        events,
    ))
}

fn default_namespace() -> Object {
    Object::new(kinds::of_resource("namespaces").unwrap(), "", "default")
}

/// Activates a plugin of the default scheduler name.
fn activate(replica: &ReplicaHandle, name: &str) {
    let slot = SlotPlugin::all(&replica.snapshot(), World::Scheduler, DEFAULT_SCHEDULER);
    let this = slot.iter().find(|plugin| &*plugin.key.name == name).unwrap();
    let writes = modes::activation(&slot, this, Timestamp::from_millis(0));
    let results = replica.commit_blocking(vec![Plan { writes }]).unwrap();
    results.into_iter().for_each(|result| drop(result.unwrap()));
}

fn plugin(replica: &ReplicaHandle, name: &str) -> Arc<Object> {
    replica.snapshot().get(&Key::new(RESOURCE, "", name)).unwrap()
}

/// Nothing wakes the loop of an idle scheduler but the assignment.
#[test]
fn an_idle_slot_tries_a_plugin_again_that_is_activated_again_and_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = *replica.leadership().borrow();
    install(&replica, "spread", World::Scheduler, DEFAULT_SCHEDULER);
    let registry = registry(&replica);
    let mut instances = SlotInstances::new(registry.clone(), World::Scheduler, DEFAULT_SCHEDULER);
    registry.reconcile(term);
    instances.apply_assignment(term, |_| Ok(()));
    let failing = instances.active.take().unwrap().plugin;
    let error = CallError::Trap("as intended".to_owned());
    instances.exclude_plugin(Role::Active, failing, &error, |_| Ok(()));
    assert!(instances.active.is_none());

    activate(&replica, "spread");
    registry.reconcile(term);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(instances.assignment_changed());
    instances.apply_assignment(term, |_| Ok(()));
    assert!(instances.active.is_some());
    until("the plugin decides", || {
        plugin(&replica, "spread").field_value("status")["conditions"][0]["status"] == "True"
    });
}

#[test]
fn a_report_that_a_plugin_decides_leaves_its_other_conditions_alone() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = replica.leadership().borrow().unwrap();
    install(&replica, "job", World::Controller, "job");
    let set_aside = json!({"type": "ObjectsSetAside", "status": "True"});
    let activating = modes::active_condition(false, Timestamp::from_millis(0));
    let status = json!({"status": {"conditions": [set_aside, activating]}});
    let key = Key::new(RESOURCE, "", "job");
    commit_write(&replica, Write::new(key, Operation::MergeStatus(status)));
    let generation = plugin(&replica, "job").metadata.generation;
    registry(&replica).decides(term, "job", generation);
    let conditions = || plugin(&replica, "job").field_value("status")["conditions"].clone();
    until("the plugin decides", || conditions()[1]["status"] == "True");
    assert_eq!(conditions()[0], set_aside);
}

#[test]
fn failures_of_a_replaced_component_do_not_roll_back_the_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = *replica.leadership().borrow();
    install(&replica, "spread", World::Scheduler, DEFAULT_SCHEDULER);
    let newer = install(&replica, "binpack", World::Scheduler, "another");
    let registry = registry(&replica);
    registry.reconcile(term);
    let (failing, error) = (
        registry.loaded_plugin("spread").unwrap(),
        CallError::Trap("as intended".to_owned()),
    );
    let patch = |spec: Value| {
        let patch = Operation::Merge(json!({ "spec": spec }));
        commit_write(&replica, Write::new(Key::new(RESOURCE, "", "spread"), patch));
    };
    let mode = || plugin(&replica, "spread").field::<PluginSpec>("spec").unwrap().mode;
    patch(json!({"digest": newer}));
    registry.give_up(term, &failing, &error);
    assert_eq!(mode(), Mode::Active);
    patch(json!({"digest": failing.digest}));
    registry.give_up(term, &failing, &error);
    assert_eq!(mode(), Mode::Standby);
}

#[test]
fn a_new_term_begins_with_the_assignment_of_its_state() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let spread = install(&replica, "spread", World::Scheduler, DEFAULT_SCHEDULER);
    let binpack = install(&replica, "binpack", World::Scheduler, "another");
    let registry = registry(&replica);
    let mut assignment = registry.assignment(World::Scheduler, DEFAULT_SCHEDULER);
    let controllers = registry.assignment(World::Controller, DEFAULT_SCHEDULER);
    let (sender, received) = mpsc::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        while runtime.block_on(assignment.changed()).is_ok() {
            let now = assignment.borrow_and_update();
            let digest = now.active.as_ref().map(|active| active.digest.clone());
            sender.send((now.term, digest)).unwrap();
        }
    });
    // The channel of a slot keeps only its latest value. The assignment without a plugin lasts while the plugin is compiled.
    let next = || match received.recv_timeout(Duration::from_secs(60)) {
        Err(mpsc::RecvTimeoutError::Disconnected) => None,
        value => Some(value.unwrap()),
    };
    let load = |digest: &str| {
        let patch = Operation::Merge(json!({"spec": {"digest": digest}}));
        let plan = Plan::from(Write::new(Key::new(RESOURCE, "", "spread"), patch));
        replica.commit_blocking(vec![plan]).unwrap().remove(0).unwrap();
    };
    registry.reconcile(Some(1));
    assert_eq!(next(), Some((Some(1), None)), "no plugin is loaded yet");
    assert_eq!(next(), Some((Some(1), Some(spread.clone()))));
    // Within a term the old plugin decides until the new one is loaded.
    load(&binpack);
    registry.reconcile(Some(1));
    assert_eq!(next(), Some((Some(1), Some(binpack))));
    load(&spread);
    registry.reconcile(Some(2));
    assert_eq!(next(), Some((Some(2), None)));
    assert_eq!(next(), Some((Some(2), Some(spread))));
    assert!(controllers.borrow().active.is_none(), "this slot is of another world");
    drop(registry);
    assert_eq!(next(), None);
}

#[test]
fn a_rollback_stays_in_its_slot_and_says_what_decides_now() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = replica.leadership().borrow().unwrap();
    commit(&replica, default_namespace());
    for (name, world, slot, mode) in [
        ("spread", World::Scheduler, DEFAULT_SCHEDULER, Mode::Active),
        ("binpack", World::Scheduler, DEFAULT_SCHEDULER, Mode::Shadow),
        ("replicaset", World::Controller, "replicaset", Mode::Active),
        ("job", World::Controller, DEFAULT_SCHEDULER, Mode::LastGood),
    ] {
        install(&replica, name, world, slot);
        let patch = Operation::Merge(json!({"spec": {"mode": mode}}));
        commit_write(&replica, Write::new(Key::new(RESOURCE, "", name), patch));
    }
    let registry = registry(&replica);
    for name in ["spread", "binpack", "replicaset"] {
        assert!(registry.roll_back(term, name, "it trapped").is_none(), "{name}");
    }
    let messages = || {
        let (snapshot, events) = (replica.snapshot(), Selection::of("events"));
        let messages = snapshot.list(&events).map(|(_, event)| event.field_value("message"));
        let mut messages: Vec<String> = messages.map(|text| text.as_str().unwrap().to_owned()).collect();
        messages.sort();
        messages
    };
    until("the events are written", || messages().len() == 3);
    assert_eq!(
        messages(),
        [
            "deactivated, and the slot \"replicaset\" has no last good plugin to roll back to: it trapped",
            "no longer a shadow: it trapped",
            "rolled back to the built-in scheduler: it trapped",
        ]
    );
}

#[test]
fn a_failure_never_falls_back_to_a_plugin_that_was_rolled_back() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = replica.leadership().borrow().unwrap();
    commit(&replica, default_namespace());
    let names = ["scheduler", "binpack", "spread"];
    let mode = |name: &str| plugin(&replica, name).field::<PluginSpec>("spec").unwrap().mode;
    for name in names {
        install(&replica, name, World::Scheduler, DEFAULT_SCHEDULER);
        let standby = Operation::Merge(json!({"spec": {"mode": Mode::Standby}}));
        commit_write(&replica, Write::new(Key::new(RESOURCE, "", name), standby));
    }
    names.into_iter().for_each(|name| activate(&replica, name));
    assert_eq!(names.map(mode), [Mode::Standby, Mode::LastGood, Mode::Active]);
    let registry = registry(&replica);
    registry.roll_back(term, "spread", "it trapped");
    assert_eq!(names.map(mode), [Mode::LastGood, Mode::Active, Mode::Standby]);
    registry.roll_back(term, "binpack", "it trapped");
    assert_eq!(names.map(mode), [Mode::Active, Mode::Standby, Mode::Standby]);
}
