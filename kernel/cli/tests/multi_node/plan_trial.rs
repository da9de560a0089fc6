//! Plans random changes, makes them on a cluster of three machines, and compares. `SAMPAN_CHANGES` and `SAMPAN_SEED` set their
//! number and the seed.
mod changes;

use changes::Change;
use harness::{
    network::{Network, possible},
    throwaway::Home,
    tools::{busybox, have},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, thread,
    time::{Duration, Instant},
};
use test_support::seeded::Random;

const KINDS: &str = "ns,deploy,rs,sts,ds,pods,svc,endpointslices,pvc,pv,quota,pdb,cm,controllerrevisions";

/// No event says that all controllers are done, so the cluster counts as settled when nothing has changed for this time.
const QUIET: Duration = Duration::from_millis(400);

/// A controller whose pods were refused tries again within a minute.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(75);

/// The objects by their uid.
type Objects = BTreeMap<String, Value>;

/// The pods and the ready pods of each application, by its namespace and name.
type Counts = BTreeMap<(String, String), [i64; 2]>;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

fn is_ready(pod: &Value) -> bool {
    let conditions = items(&pod["status"]["conditions"]);
    conditions
        .iter()
        .any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// The names of an application's objects begin with its own, which has no dash.
fn application(key: &Value) -> (String, String) {
    let name = text(&key["name"]).split('-').next().unwrap();
    (text(&key["namespace"]).to_owned(), name.to_owned())
}

fn read(home: &Home) -> Objects {
    let list: Value = serde_json::from_str(&home.ok(&format!("get {KINDS} -A -o json"))).unwrap();
    let by_uid = |object: &Value| (text(&object["metadata"]["uid"]).to_owned(), object.clone());
    items(&list["items"]).iter().map(by_uid).collect()
}

fn counts(objects: &Objects) -> Counts {
    let mut counts = Counts::new();
    for pod in objects
        .values()
        .filter(|object| object["kind"] == "Pod" && !is_terminating(object))
    {
        let [pods, ready] = counts.entry(application(&pod["metadata"])).or_default();
        (*pods, *ready) = (*pods + 1, *ready + i64::from(is_ready(pod)));
    }
    counts
}

fn planned_counts(before: &Objects, plan: &Value) -> Counts {
    let mut counts = counts(before);
    for workload in items(&plan["workloads"]) {
        let change = |what: &str| {
            let [before, after] = ["Before", "After"].map(|when| workload[format!("{what}{when}")].as_i64().unwrap());
            after - before
        };
        let [pods, ready] = counts.entry(application(workload)).or_default();
        (*pods, *ready) = (*pods + change("pods"), *ready + change("ready"));
    }
    counts.retain(|_, [pods, _]| *pods != 0);
    counts
}

/// Returns the objects once they are at rest with these counts, or else after a time.
fn settled(home: &Home, expected: &Counts) -> Objects {
    let is_busy = |object: &Value| match text(&object["kind"]) {
        "Pod" => is_terminating(object) || (object["spec"]["nodeName"].is_string() && !is_ready(object)),
        "ReplicaSet" => object["metadata"]["labels"]["rollout.sampan.dev/ready"].is_string(),
        "Namespace" => is_terminating(object),
        "PersistentVolume" => object["status"]["phase"] == "Released",
        _ => false,
    };
    let (began, mut last) = (Instant::now(), read(home));
    loop {
        thread::sleep(QUIET);
        let now = read(home);
        let is_as_planned = counts(&now) == *expected && !now.values().any(is_busy);
        if (now == last && is_as_planned) || began.elapsed() > SETTLE_TIMEOUT {
            return now;
        }
        last = now;
    }
}

/// Returns the deletions and the erased volumes that the plan has not named. The controllers choose among equal pods by their
/// names and nodes, which differ in a fork, so any pod of the same application counts.
fn missed(before: &Objects, after: &Objects, plan: &Value) -> Vec<String> {
    let identity = |resource: &str, key: &Value| match resource {
        "pods" => format!("a pod of {:?}", application(key)),
        _ => format!("{resource} {}/{}", text(&key["namespace"]), text(&key["name"])),
    };
    let of_plan = |key: &Value| identity(text(&key["resource"]), key);
    let mut named: Vec<String> = items(&plan["deleted"]).iter().map(of_plan).collect();
    let erased = items(&plan["effects"])
        .iter()
        .filter(|effect| effect["type"] == "DataDeleted");
    let erased: BTreeSet<String> = erased.map(of_plan).collect();
    let mut missed = Vec::new();
    for (uid, object) in before {
        let kind = sampan_api::kinds::of_manifest(text(&object["apiVersion"]), text(&object["kind"])).unwrap();
        let name = identity(kind.resource, &object["metadata"]);
        if object["kind"] == "PersistentVolume" && !after.contains_key(uid) && !erased.contains(&name) {
            missed.push(format!("the data of {name}"));
        }
        if !is_terminating(object) && after.get(uid).is_none_or(is_terminating) {
            match named.iter().position(|other| *other == name) {
                Some(at) => drop(named.swap_remove(at)),
                None => missed.push(name),
            }
        }
    }
    missed
}

/// Returns the plan of a change, and makes the change.
fn plan_and_make(home: &Home, Change { words, manifests }: &Change) -> Value {
    fs::write(home.path().join("change.json"), manifests).unwrap();
    let planned = home.command(&format!("{words} --plan -o json")).output().unwrap();
    let plan: Value = serde_json::from_slice(&planned.stdout).unwrap_or_else(|_| panic!("{words}: {planned:?}"));
    let is_blocked = items(&plan["steps"]).iter().any(|step| step["result"] == "blocked");
    let waiting = match words.split(' ').next().unwrap() {
        "delete" => "--wait=false",
        "drain" if is_blocked => "--timeout=12s",
        "drain" => "--timeout=60s",
        _ => "",
    };
    let made = home.command(&format!("{words} {waiting}")).output().unwrap();
    if !words.starts_with("drain") {
        let is_refused = planned.status.code() == Some(1);
        assert_eq!(is_refused, !made.status.success(), "{words}: {planned:?}, {made:?}");
    }
    plan
}

#[test]
fn plans_foresee_what_random_changes_do() {
    if !possible() || !have(&["busybox"]) {
        return;
    }
    let setting = |name, default| std::env::var(name).map_or(default, |text: String| text.parse().unwrap());
    let (count, seed): (u64, u64) = (setting("SAMPAN_CHANGES", 12), setting("SAMPAN_SEED", 1));
    let (_network, home, mut random) = (Network::new(0), Home::default(), Random::new(seed));
    home.ok("cluster create trial --servers 3");
    busybox(&home.path().join("busybox"));
    home.ok("image build busybox -t busybox:1 --cmd sh");
    home.ok("create priorityclass high --value=100");
    let mut before = settled(&home, &Counts::new());
    let (mut miscounted, mut incomplete, mut types) = (0, 0, BTreeMap::<String, u64>::new());
    for number in 0..count {
        let change = changes::random(&mut random, before.values().collect());
        let plan = plan_and_make(&home, &change);
        let expected = planned_counts(&before, &plan);
        let after = settled(&home, &expected);
        let (missed, real) = (missed(&before, &after, &plan), counts(&after));
        if real != expected || !missed.is_empty() {
            let Change { words, manifests } = change;
            eprintln!(
                "change {number}: {words} {manifests}\n  missed {missed:?}\n  planned {expected:?}\n  real {real:?}\n  {plan}"
            );
        }
        if number % 50 == 49 {
            eprintln!("{} of {count} changes are made", number + 1);
        }
        miscounted += u64::from(real != expected);
        incomplete += u64::from(!missed.is_empty());
        for effect in items(&plan["effects"]) {
            *types.entry(text(&effect["type"]).to_owned()).or_default() += 1;
        }
        before = after;
    }
    eprintln!(
        "Of {count} plans, {incomplete} have missed a deletion, and {miscounted} have other counts. Effects: {types:?}"
    );
    assert!(incomplete == 0 && miscounted <= count.div_ceil(100) && types.contains_key("Pods"));
    let lost = home.command("plan --lose-node server-2,server-3").output().unwrap();
    assert!(
        String::from_utf8_lossy(&lost.stdout).contains("NO MAJORITY, with 1 of 3"),
        "{lost:?}"
    );
    history_outlasts_the_leader(&home);
}

fn history_outlasts_the_leader(home: &Home) {
    let history = "history priorityclass/high -o jsonpath={.records[*].action}:{.records[*].by}";
    for server in ["server-2", "server-3"] {
        home.ok(&format!("member lead {server}"));
        home.ok(&format!("label priorityclass/high leader={server} --overwrite"));
    }
    assert_eq!(home.ok(history), "created changed changed:admin admin admin");
}
