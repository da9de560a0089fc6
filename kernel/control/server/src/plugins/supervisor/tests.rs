//! Tests of the policies on a server that gains and loses leadership, which the tests control.
mod completed_plans;
mod misbehaving;

use super::*;
use crate::plugins::controller_api::ControllerApi;
use sampan_api::{
    Object, Operation, Plan, Selection, Write, kinds,
    plugin::{Mode, PluginSpec, access::all_grants},
};
use sampan_replica::ReplicaConfig;
use serde_json::{Value, json};
use std::{path::Path, time::Duration};

pub(crate) fn open(dir: &Path) -> ReplicaHandle {
    ReplicaHandle::open(&ReplicaConfig::first_member(dir, "test")).unwrap()
}

pub(crate) fn commit(replica: &ReplicaHandle, object: Object) {
    commit_write(replica, Write::new(object.key().unwrap(), Operation::Create(object)));
}

/// Starts the policies without an admission chain.
fn start(replica: &ReplicaHandle, leadership: watch::Receiver<Option<u64>>) -> Policies {
    let (engine, events) = (
        PluginEngine::new(Some(harness::paths::cache().join("wasm"))).unwrap(),
        EventRecorder::start(replica.clone(), "test"),
    );
    Policies::start_with_leadership(
        replica.clone(),
        leadership,
        engine,
        &[sampan_builtin::declared("gateway-api").unwrap()],
        &events,
        ControllerApi::without_review(),
    )
}

fn commit_write(replica: &ReplicaHandle, write: Write) {
    let plans = vec![Plan::from(write)];
    replica.commit_blocking(plans).unwrap().remove(0).unwrap();
}

fn create(replica: &ReplicaHandle, manifest: &Value) {
    commit(replica, Object::from_value(manifest).unwrap());
}

fn create_pod(replica: &ReplicaHandle, name: &str) {
    let metadata = json!({"name": name, "namespace": "default"});
    let spec = json!({"containers": [{"name": "c", "image": "i"}]});
    create(
        replica,
        &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}),
    );
}

/// Installs a built-in plugin as active, and returns its digest.
fn install(replica: &ReplicaHandle, name: &str, world: World, slot: &str) -> String {
    let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, name).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let digest = runtime.block_on(replica.put_blob(bytes.into())).unwrap();
    let spec = PluginSpec {
        world,
        digest: digest.clone(),
        slot: slot.to_owned(),
        mode: Mode::Active,
        grants: all_grants(),
        ..PluginSpec::default()
    };
    let kind = kinds::of_resource(RESOURCE).unwrap();
    commit(replica, Object::new(kind, "", name).with_field("spec", &spec));
    digest
}

/// Returns each pod's node and the digest of the plugin that placed it.
fn placed(replica: &ReplicaHandle) -> Vec<(Key, Value, Option<String>)> {
    let snapshot = replica.snapshot();
    let pods = Selection::of("pods");
    let pods = snapshot.list(&pods).map(|(key, pod)| {
        let by = sampan_api::plan::policy_of(&pod);
        (key, pod.field_value("spec")["nodeName"].clone(), by)
    });
    pods.collect()
}

fn until(what: &str, holds: impl Fn() -> bool) {
    test_support::until!(holds(), within Duration::from_secs(60), every 5 ms, "it never came about: {what}");
}

/// Waits until the loop of a plugin's slot has had a turn, also if it may not decide. The sentinel is a copy of the plugin
/// that becomes the slot's shadow: only the loop calls it, when it creates the instance.
fn until_slot_has_run(replica: &ReplicaHandle, policies: &Policies, plugin: &str) {
    let (name, original) = (format!("{plugin}-sentinel"), Key::new(RESOURCE, "", plugin));
    let spec = PluginSpec {
        mode: Mode::Standby,
        rolled_back: false,
        ..replica
            .snapshot()
            .get(&original)
            .unwrap()
            .field::<PluginSpec>("spec")
            .unwrap()
    };
    let sentinel = Object::new(kinds::of_resource(RESOURCE).unwrap(), "", &name);
    commit(replica, sentinel.with_field("spec", &spec));
    let calls = || policies.figures(&name).map(|figures| figures.calls);
    until("the sentinel is loaded", || calls().is_some());
    let (before, shadow) = (calls(), Operation::Merge(json!({"spec": {"mode": Mode::Shadow}})));
    commit_write(replica, Write::new(original.sibling(&name), shadow));
    until("the loop has called the sentinel", || calls() > before);
}

/// Waits until the scheduling loop has ended the turn in which it learned of a pod: it answers queries between turns.
fn until_scheduler_has_seen(policies: &Policies, pod: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    until("the scheduler knows the pod", || {
        let answer = runtime.block_on(policies.explain("", Key::new("pods", "default", pod), 0));
        !answer.is_err_and(|error| error.message.contains("it is not being scheduled"))
    });
}

#[test]
fn policies_decide_only_where_and_while_their_member_leads() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let term = replica.leadership().borrow().unwrap();
    commit(&replica, sampan_kinds::namespace::new("default"));
    let digest = install(&replica, "spread", World::Scheduler, DEFAULT_SCHEDULER);
    install(&replica, "replicaset", World::Controller, "replicaset");
    let (lead, leadership) = watch::channel(None);
    let policies = start(&replica, leadership);

    // A follower loads the plugins and follows the state, but decides nothing.
    let loaded = || policies.figures("spread").is_some() && policies.figures("replicaset").is_some();
    until("the plugins are loaded", loaded);
    let status = json!({"allocatable": {"cpu": "4", "memory": "4Gi", "pods": "100"},
        "conditions": [{"type": "Ready", "status": "True"}]});
    create(
        &replica,
        &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status}),
    );
    let template = json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"replicas": 2, "selector": {"matchLabels": {"app": "a"}}, "template": template});
    let metadata = json!({"name": "a", "namespace": "default"});
    create(
        &replica,
        &json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec}),
    );
    create_pod(&replica, "first");
    until_slot_has_run(&replica, &policies, "replicaset");
    until_scheduler_has_seen(&policies, "first");
    let pods = placed(&replica);
    assert!(
        pods.len() == 1 && pods[0].1.is_null(),
        "decided without leading: {pods:?}"
    );

    // A new leader decides with the plugin, not with the built-in scheduler, and on everything it has seen.
    lead.send_replace(Some(term));
    let all_placed = |count: usize| {
        let pods = placed(&replica);
        pods.len() == count && pods.iter().all(|(_, node, _)| node == "n")
    };
    until("three pods are placed", || all_placed(3));
    let others: Vec<_> = placed(&replica)
        .into_iter()
        .filter(|pod| pod.2.as_ref() != Some(&digest))
        .collect();
    assert!(others.is_empty(), "{others:?}");

    // In a term that is not the replica's nothing is committed, and refused decisions are made again.
    lead.send_replace(Some(term + 1));
    until_slot_has_run(&replica, &policies, "spread");
    create_pod(&replica, "second");
    until_scheduler_has_seen(&policies, "second");
    assert!(!all_placed(4), "committed in another term");
    lead.send_replace(None);
    create_pod(&replica, "third");
    until_scheduler_has_seen(&policies, "third");
    assert_eq!(placed(&replica).iter().filter(|pod| pod.1.is_null()).count(), 2);
    lead.send_replace(Some(term));
    until("five pods are placed", || all_placed(5));
    policies.shutdown();
}

/// Creates a pod that runs and is ready, with a label.
fn running_pod(replica: &ReplicaHandle, name: &str, app: &str, ip: &str) {
    let metadata = json!({"name": name, "namespace": "default", "labels": {"app": app}});
    let spec = json!({"nodeName": "n", "containers": [{"name": "c", "image": "i"}]});
    let status = json!({"phase": "Running", "podIP": ip, "conditions": [{"type": "Ready", "status": "True"}]});
    create(
        replica,
        &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}),
    );
}

/// Returns the addresses in all EndpointSlices, sorted.
fn endpoints(replica: &ReplicaHandle) -> Vec<String> {
    let slices = Selection::of("endpointslices.discovery.k8s.io");
    let snapshot = replica.snapshot();
    let endpoints = snapshot.list(&slices).map(|(_, slice)| slice.field_value("endpoints"));
    let endpoints = endpoints.flat_map(|all| all.as_array().cloned().unwrap_or_default());
    let address = |one: Value| one["addresses"][0].as_str().unwrap_or_default().to_owned();
    let mut addresses: Vec<String> = endpoints.map(address).collect();
    addresses.sort();
    addresses
}

/// The EndpointSlices of a Service follow its pods. None is written until all servers understand them. Network plugins
/// are for the nodes: servers neither compile nor call them.
#[test]
fn endpoints_follow_pods_once_all_understand_them() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    commit(&replica, sampan_kinds::namespace::new("default"));
    let (_lead, leadership) = watch::channel(*replica.leadership().borrow());
    let policies = start(&replica, leadership);
    install(&replica, "service", World::Network, "service");
    install(&replica, "endpoints", World::Controller, "endpoints");
    let spec = json!({"clusterIP": "10.96.0.1", "selector": {"app": "a"}, "ports": [{"port": 80, "targetPort": 8080}]});
    let metadata = json!({"name": "web", "namespace": "default"});
    create(
        &replica,
        &json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
    );
    running_pod(&replica, "one", "a", "10.42.0.1");
    let found = || endpoints(&replica);
    let asked = || policies.figures("endpoints").is_some_and(|figures| figures.calls > 4);
    until("the controller is asked", asked);
    assert_eq!(
        found(),
        Vec::<String>::new(),
        "written before all servers understand it"
    );
    let level = crate::cluster_object::first(&crate::cluster_object::Build::this(), &Default::default()).unwrap();
    commit_write(&replica, level);
    until("the first pod is an endpoint", || found() == ["10.42.0.1"]);
    running_pod(&replica, "two", "a", "10.42.0.2");
    running_pod(&replica, "other", "b", "10.42.0.3");
    until("the second is one", || found() == ["10.42.0.1", "10.42.0.2"]);
    let relabelled = Operation::Merge(json!({"metadata": {"labels": {"app": "b"}}}));
    commit_write(&replica, Write::new(Key::new("pods", "default", "two"), relabelled));
    until("what was relabelled is none", || found() == ["10.42.0.1"]);
    assert!(
        policies.figures("service").is_none(),
        "servers leave the network to the nodes"
    );
    policies.shutdown();
}

/// A plugin explains bound and waiting pods; for a scheduler name without a plugin there is an error.
#[test]
fn a_policy_explains_what_it_would_say() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    commit(&replica, sampan_kinds::namespace::new("default"));
    let leadership = replica.leadership();
    let policies = start(&replica, leadership);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let ask = |scheduler: &str, name: &str, most: u32| {
        runtime.block_on(policies.explain(scheduler, Key::new("pods", "default", name), most))
    };
    let nobody = ask("another", "p", 0).unwrap_err();
    assert!(
        nobody
            .message
            .contains("there is no plugin for the scheduler \"another\""),
        "{nobody}"
    );
    install(&replica, "scheduler", World::Scheduler, DEFAULT_SCHEDULER);
    until("the plugin is loaded", || policies.figures("scheduler").is_some());
    for (name, cpu) in [("large", "4"), ("small", "1")] {
        let status = json!({"allocatable": {"cpu": cpu, "memory": "4Gi", "pods": "100"},
            "conditions": [{"type": "Ready", "status": "True"}]});
        create(
            &replica,
            &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": status}),
        );
    }
    for (name, cpu) in [("fits", "2"), ("does-not", "8")] {
        let container = json!({"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu}}});
        let metadata = json!({"name": name, "namespace": "default"});
        create(
            &replica,
            &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}),
        );
    }
    // The loop follows the state: an early query may find that a pod is not known yet, or not yet known as bound.
    let bound = |pod: &rpc::SchedulingExplanation| pod.bound == "large";
    until("one is known as bound, and the other as waiting", || {
        ask("", "fits", 0).is_ok_and(|fits| bound(&fits)) && ask("", "does-not", 0).is_ok_and(|waits| waits.nodes == 2)
    });
    let waits = ask("", "does-not", 0).unwrap();
    assert_eq!((waits.node.as_str(), waits.bound.as_str(), waits.nodes), ("", "", 2));
    assert!(
        waits
            .message
            .starts_with("0/2 nodes are available: 2 Insufficient cpu."),
        "{}",
        waits.message
    );
    assert_eq!(waits.verdicts[0].against, ["Insufficient cpu"]);
    let there = ask(DEFAULT_SCHEDULER, "fits", 1).unwrap();
    assert_eq!((there.bound.as_str(), there.policy.as_str()), ("large", "scheduler"));
    assert_eq!((there.node.as_str(), there.verdicts.len()), ("large", 1));
    assert!(
        there.verdicts[0]
            .scores
            .iter()
            .any(|score| score.scorer == "NodeResourcesFit")
    );
    policies.shutdown();
}
