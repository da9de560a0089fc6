//! The random changes of the trial: applies, deletions, scaling, drains and swaps of the scheduler.
use super::{is_terminating, text};
use harness::cluster::SLEEP;
use serde_json::{Value, json};
use test_support::seeded::Random;

pub struct Change {
    pub words: String,
    /// The content of `change.json`.
    pub manifests: String,
}

pub fn random(random: &mut Random, mut objects: Vec<&Value>) -> Change {
    objects.retain(|object| !is_terminating(object) && text(&object["metadata"]["namespace"]).starts_with("team"));
    // Uids and generated names differ between runs.
    objects.sort_by_key(|object| ["namespace", "name"].map(|field| text(&object["metadata"][field]).to_owned()));
    let one_of = |random: &mut Random, kinds: &[&str]| {
        let all = objects.iter().filter(|object| kinds.contains(&text(&object["kind"])));
        let object = **random.one_of(&all.collect::<Vec<_>>())?;
        let [namespace, name] = ["namespace", "name"].map(|field| text(&object["metadata"][field]));
        Some((format!("{}/{name} -n {namespace}", text(&object["kind"])), namespace))
    };
    let node = format!("server-{}", 1 + random.below(3));
    let words = match random.below(40) {
        0..6 => one_of(random, &["Deployment", "StatefulSet"])
            .map(|(name, _)| format!("scale {name} --replicas={}", random.below(5))),
        6..10 => {
            let cascade = random.pick(&["background", "background", "foreground", "orphan"]);
            let workload = one_of(random, &["Deployment", "StatefulSet", "DaemonSet"]);
            workload.map(|(name, _)| format!("delete {name} --cascade={cascade}"))
        }
        10..13 => one_of(random, &["Pod", "ReplicaSet"]).map(|(name, _)| format!("delete {name}")),
        13..17 => {
            let kinds = [
                "PersistentVolumeClaim",
                "Service",
                "ResourceQuota",
                "PodDisruptionBudget",
            ];
            one_of(random, &kinds).map(|(name, _)| format!("delete {name}"))
        }
        17..19 => one_of(random, &["Service"]).map(|(_, namespace)| format!("delete namespace {namespace}")),
        19 => Some(format!("drain {node} --ignore-daemonsets --force")),
        20..22 => Some("uncordon server-1 server-2 server-3".to_owned()),
        22 => Some(format!("plugin activate {}", random.pick(&["binpack", "scheduler"]))),
        _ => None,
    };
    match words {
        Some(words) => Change {
            words,
            manifests: String::new(),
        },
        None => Change {
            words: "apply -f change.json".to_owned(),
            manifests: json!({"apiVersion": "v1", "kind": "List", "items": application(random)}).to_string(),
        },
    }
}

/// Returns a workload with its namespace and its Service, and sometimes with a quota or a budget.
fn application(random: &mut Random) -> Vec<Value> {
    let (namespace, name) = (
        random.pick(&["team1", "team2"]),
        random.pick(&["web", "web", "api", "db", "db", "agent"]),
    );
    let labels = json!({"app": name});
    let object = |version: &str, kind: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec});
    let mut all = vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})];
    if random.chance(1, 8) {
        all.push(object(
            "v1",
            "ResourceQuota",
            json!({"hard": {"pods": (2 + random.below(8)).to_string()}}),
        ));
    }
    if random.chance(1, 8) {
        let spec = json!({"minAvailable": 1 + random.below(2), "selector": {"matchLabels": labels}});
        all.push(object("policy/v1", "PodDisruptionBudget", spec));
    }
    all.push(object(
        "v1",
        "Service",
        json!({"selector": labels, "ports": [{"port": 80}]}),
    ));
    let cpu = random.pick(&["10m", "10m", "10m", "10m", "10m", "600m", "1100m", "4000"]);
    let container = json!({"name": "main", "image": "busybox:1", "command": ["sh", "-c", SLEEP],
        "env": [{"name": "VERSION", "value": random.below(3).to_string()}], "resources": {"requests": {"cpu": cpu}}});
    let mut pod = json!({"terminationGracePeriodSeconds": 1, "containers": [container]});
    if random.chance(1, 5) {
        pod["priorityClassName"] = "high".into();
    }
    let mut spec =
        json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    let kind = match name {
        "agent" => "DaemonSet",
        "db" => {
            let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}});
            spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
            spec["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
            let [deleted, scaled] = [(); 2].map(|()| random.pick(&["Delete", "Retain"]));
            spec["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": deleted, "whenScaled": scaled});
            (spec["serviceName"], spec["replicas"]) = (name.into(), (1 + random.below(2)).into());
            "StatefulSet"
        }
        _ => {
            (spec["replicas"], spec["revisionHistoryLimit"]) = ((1 + random.below(4)).into(), 2.into());
            spec["strategy"] = json!({"type": if name == "api" { "Recreate" } else { "RollingUpdate" }});
            "Deployment"
        }
    };
    all.push(object("apps/v1", kind, spec));
    all
}
