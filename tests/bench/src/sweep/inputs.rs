//! Writes the inputs of the cases. They grow with the number of applications, and a seed determines their shapes.
use anyhow::Result;
use serde_json::{Map, Value, json};
use std::{fs, path::Path};
use test_support::seeded::Random;

const APPLICATIONS_OF_NODE: usize = 10;

/// The objects of `cluster.json`, as far as the runner waits for them.
pub struct Counts {
    /// The pods that match [`HEALTHY`].
    pub healthy_pods: usize,
}

/// Selects the pods that become ready. The others fit on no node, or never start.
pub const HEALTHY: &str = "tier in (web,db)";

pub fn write(folder: &Path, applications: usize, seed: u64) -> Result<Counts> {
    let random = &mut Random::new(seed);
    let write = |name: &str, text: String| fs::write(folder.join(name), text);

    let mut cluster = Vec::from_iter((0..applications.div_ceil(APPLICATIONS_OF_NODE)).flat_map(node_and_namespace));
    let mut healthy_pods = 0;
    for number in 0..applications {
        let replicas = random.pick(&[1, 1, 2, 2, 3, 6]);
        let tier = ["web", "web", "db", "web", "unfit", "web", "web", "db", "web", "stuck"][number % 10];
        healthy_pods += if ["web", "db"].contains(&tier) { replicas } else { 0 };
        for mut object in application(number, tier, replicas, random) {
            if number % 2 == 1 {
                object["metadata"]["namespace"] = format!("team-{}", number / APPLICATIONS_OF_NODE).into();
            }
            cluster.push(object);
        }
    }
    write("cluster.json", list(&cluster).to_string())?;

    fs::create_dir(folder.join("manifests"))?;
    let (mut all, mut names) = (String::new(), Vec::new());
    for number in 0..applications / 5 {
        let mut text = String::new();
        // These go to several namespaces, which cannot share a host, and the peer never releases a deleted claim.
        let is_wanted = |object: &Value| object["kind"] != "Ingress" && object["kind"] != "PersistentVolumeClaim";
        for object in application(number, "web", 0, random).into_iter().filter(is_wanted) {
            text += &format!("---\n{}\n", sampan_manifests::yaml::to_text(&object)?);
        }
        all += &text;
        names.push(format!("manifests/{number}.yaml"));
        write(&names[number], text)?;
    }
    write("many.yaml", all)?;
    write("kustomization.yaml", kustomization(&names).to_string())?;

    let values = data(5 * applications, 8, random);
    let lines = values.iter().map(|(key, value)| format!("{key}={value}\n"));
    write("values.env", lines.collect())?;
    let mut wide = deployment("wide", "web", 0, 2 * applications, random);
    wide["metadata"]["annotations"] = data(applications, 30, random).into();
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "wide"}, "data": values});
    write("wide.yaml", sampan_manifests::yaml::to_text(&list(&[wide, map]))?)?;
    let long_key = "k".repeat(100 * applications);
    let items = vec!["0"; 100 * applications].join(",");
    let head = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: long}";
    write("long-key.yaml", format!("{head}\n? {long_key}\n: [{items}]\n"))?;

    for number in 0..4 * applications {
        let path =
            (0..random.between(1, 4)).fold(folder.join("tree"), |path, _| path.join(random.below(6).to_string()));
        fs::create_dir_all(&path)?;
        fs::write(path.join(format!("file-{number}")), text(16_000, random))?;
    }
    Ok(Counts { healthy_pods })
}

fn list(items: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

/// Returns a kustomization with two patches and a number of replicas for the application of each file.
fn kustomization(files: &[String]) -> Value {
    let (mut patches, mut replicas) = (Vec::new(), Vec::new());
    for name in (0..files.len()).map(|number| format!("app-{number}")) {
        let merge = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "b"}});
        let edit = json!([{"op": "add", "path": "/spec/minReadySeconds", "value": 5}]);
        patches.push(json!({"patch": merge.to_string()}));
        patches.push(json!({"patch": edit.to_string(), "target": {"kind": "Deployment", "name": name}}));
        replicas.push(json!({"name": name, "count": 2}));
    }
    json!({"resources": files, "namePrefix": "k-", "images": [{"name": "web", "newTag": "2"}], "patches": patches,
        "replicas": replicas})
}

/// Returns letters. Short texts are more frequent than long ones.
fn text(max_length: usize, random: &mut Random) -> String {
    let length = 1 + (random.index(max_length) >> random.below(6));
    (0..length).map(|_| char::from(b'a' + random.below(26) as u8)).collect()
}

fn data(keys: usize, max_length: usize, random: &mut Random) -> Map<String, Value> {
    let entry = |number| {
        (
            format!("{}_{number}", text(12, random)),
            text(max_length, random).into(),
        )
    };
    (0..keys).map(entry).collect()
}

/// Returns a node without an agent, and a namespace.
fn node_and_namespace(number: usize) -> [Value; 2] {
    let name = format!("node-{number}");
    let labels = json!({"kubernetes.io/hostname": name, "pool": "simulated"});
    let room = json!({"cpu": "16", "memory": "64Gi", "pods": "110"});
    let ready = json!({"type": "Ready", "status": "True", "reason": "KubeletReady"});
    let status = json!({"capacity": room, "allocatable": room, "conditions": [ready]});
    [
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}),
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": format!("team-{number}")}}),
    ]
}

fn deployment(name: &str, tier: &str, replicas: usize, variables: usize, random: &mut Random) -> Value {
    let variable = |(name, value)| json!({"name": name, "value": value});
    let env = Vec::from_iter(data(variables, 40, random).into_iter().map(variable));
    let cpu = if tier == "unfit" { "100" } else { "10m" };
    let mut containers = vec![
        json!({"name": "web", "image": "web:1", "env": env, "ports": [{"containerPort": 80}],
        "envFrom": [{"configMapRef": {"name": name}}], "resources": {"requests": {"cpu": cpu}}}),
    ];
    containers.extend((0..random.below(3)).map(|number| json!({"name": format!("side-{number}"), "image": "side:1"})));
    let labels = json!({"app": name, "tier": tier});
    let pod =
        json!({"nodeSelector": {"pool": "simulated"}, "terminationGracePeriodSeconds": 0, "containers": containers});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "labels": labels},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": labels}, "spec": pod}}})
}

/// Returns a ConfigMap, a Deployment and a Service, and objects of some other kinds. The first application has all kinds.
fn application(number: usize, tier: &str, replicas: usize, random: &mut Random) -> Vec<Value> {
    let name = format!("app-{number}");
    let object = |version: &str, kind: &str, mut fields: Value| {
        fields["apiVersion"] = version.into();
        fields["kind"] = kind.into();
        fields["metadata"] = json!({"name": name, "labels": {"app": name, "tier": tier}});
        fields
    };
    let selector = json!({"matchLabels": {"app": name}});
    let (keys, variables) = (random.index(12), random.index(12));
    let mut objects = vec![
        object("v1", "ConfigMap", json!({"data": data(keys, 2000, random)})),
        deployment(&name, tier, replicas, variables, random),
        object(
            "v1",
            "Service",
            json!({"spec": {"selector": {"app": name}, "ports": [{"port": 80}]}}),
        ),
    ];

    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
    let rule = json!({"host": format!("{name}.{}.example", text(12, random)), "http": {"paths": [path]}});
    let policy =
        json!({"podSelector": selector, "ingress": [{"from": [{"podSelector": {"matchLabels": {"tier": "web"}}}]}]});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let binding = json!({"subjects": [{"kind": "Group", "name": "developers"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}});
    let optional = [
        object("v1", "Secret", json!({"stringData": data(3, 200, random)})),
        object("v1", "PersistentVolumeClaim", json!({"spec": claim})),
        object("networking.k8s.io/v1", "Ingress", json!({"spec": {"rules": [rule]}})),
        object("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": policy})),
        object(
            "policy/v1",
            "PodDisruptionBudget",
            json!({"spec": {"selector": selector, "maxUnavailable": "100%"}}),
        ),
        object("rbac.authorization.k8s.io/v1", "RoleBinding", binding),
    ];
    objects.extend(optional.into_iter().filter(|_| number == 0 || random.chance(1, 4)));
    objects
}
