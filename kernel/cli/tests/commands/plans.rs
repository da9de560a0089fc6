//! Tests of `--plan` and `plan`, on nodes without agents. `multi_node/plan_trial.rs` compares plans with what really happens.
use super::draining::{budget, create_running_pod, node};
use harness::test_server::{Done, TestServer};
use serde_json::{Value, json};

/// Starts a server with a node that has room for pods.
pub fn server_with_a_node() -> TestServer {
    let stage = TestServer::with(
        tempfile::tempdir().unwrap(),
        &["--no-agent", "--node-monitor-grace-period=86400"],
    );
    node(&stage, "n1");
    stage.ok(r#"patch node n1 --subresource=status --type=merge -p {"status":{"allocatable":{"cpu":"2","memory":"4Gi","pods":"50"}}}"#);
    stage
}

#[track_caller]
pub fn assert_plan(done: &Done, code: i32, texts: &[&str]) {
    assert_eq!(done.code, code, "{done:?}");
    let all = format!("{}{}", done.out, done.err);
    let all = all
        .split(' ')
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ");
    for text in texts {
        assert!(all.contains(text), "no \"{text}\" in:\n{all}");
    }
}

const SHOP: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: team, namespace: shop}, spec: {hard: {pods: '1'}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web:1, resources: {requests: {cpu: 500m}}}]}
";

pub const WIDGETS: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: one}}
";

#[test]
fn a_plan_follows_new_objects_to_their_pods_and_changes_nothing() {
    let stage = server_with_a_node();
    let everything = || stage.ok("get ns,deploy,pods,quota,crd,events -A -o name");
    let before = everything();
    let refused = [
        "deploy/web -n shop created (plan)",
        "stuck at 1 of 3, pods are not admitted",
        "team",
        "not simulated: ",
    ];
    assert_plan(&stage.feed("apply --plan -f -", SHOP), 2, &refused);
    assert_plan(&stage.feed("apply --plan --server-side -f -", SHOP), 2, &refused);
    let roomy = SHOP.replace("pods: '1'", "pods: '9'");
    assert_plan(
        &stage.feed("apply --plan -f -", &roomy),
        0,
        &["3 pods created", "No harm found"],
    );
    let done = stage.feed(
        "apply --plan -o json -f -",
        &roomy.replace("replicas: 3", "replicas: 5"),
    );
    assert_plan(&done, 2, &["no node for 1 pod", "Insufficient cpu"]);
    let report: Value = serde_json::from_str(&done.out).unwrap();
    let counts = json!([{"resource": "deployments.apps", "namespace": "shop", "name": "web",
        "podsBefore": 0, "podsAfter": 5, "readyBefore": 0, "readyAfter": 4, "leastReady": 0}]);
    assert_eq!(report["workloads"], counts);
    assert_plan(
        &stage.feed("apply --plan -f -", WIDGETS),
        0,
        &["not simulated: the operator of widgets.example.com"],
    );
    let typo = roomy.replace("replicas:", "replicsa:");
    assert_plan(&stage.feed("apply --plan -f -", &typo), 1, &["replicsa", ":10:"]);
    assert_eq!(everything(), before);
}

#[test]
fn a_plan_names_what_a_cascade_deletes_to_those_who_may_read_it() {
    let stage = server_with_a_node();
    assert_plan(&stage.feed("apply -f -", &format!("{SHOP}---{WIDGETS}")), 0, &[]);
    stage.ok("create secret generic key -n shop --from-literal=a=b");
    stage.until("get pods -n shop -o jsonpath={.items[*].spec.nodeName}", |nodes| {
        nodes == "n1"
    });
    let cascade = ["secret/key -n shop deleted, with namespace shop", "1 pod deleted"];
    assert_plan(&stage.run("delete namespace shop --plan"), 2, &cascade);
    assert_plan(
        &stage.run("delete deploy web -n shop --plan"),
        0,
        &["deleted, with deployment web"],
    );
    assert_plan(
        &stage.run("delete crd widgets.example.com --plan"),
        2,
        &["widgets.example.com/one deleted"],
    );
    assert_plan(
        &stage.run("scale deploy/web -n shop --replicas=0 --plan"),
        0,
        &["1 pod deleted"],
    );
    assert_plan(
        &stage.run("scale deploy/web -n shop --replicas=0 --current-replicas=9 --plan"),
        1,
        &["was 3"],
    );

    assert_plan(&stage.run("delete namespace shop --plan --as anna"), 1, &["Forbidden"]);
    stage.ok("create clusterrole remover --verb=get,delete --resource=namespaces");
    stage.ok("create clusterrolebinding anna --clusterrole=remover --user=anna");
    let done = stage.run("delete namespace shop --plan --as anna -o json");
    assert_plan(&done, 2, &[]);
    let report: Value = serde_json::from_str(&done.out).unwrap();
    assert!(
        report["hidden"].as_u64() > Some(0) && !done.out.contains("web") && !done.out.contains("key"),
        "{report}"
    );
    stage.ok("get secret key -n shop");
}

#[test]
fn plans_of_a_drain_and_of_a_lost_node_name_the_pods_that_suffer() {
    let stage = server_with_a_node();
    create_running_pod(&stage, "a", "n1");
    stage.ok(r#"run waiting --image=a:1 --overrides={"spec":{"nodeSelector":{"a":"b"}}}"#);
    stage.ok("expose pod a --port=80 --name=front");
    stage.ok(r#"patch pod a --subresource=status --type=merge -p {"status":{"podIP":"10.1.1.1","podIPs":[{"ip":"10.1.1.1"}]}}"#);
    stage.until("get endpointslices", |slices| slices.contains("10.1.1.1"));
    assert_plan(&stage.run("drain n1 --plan"), 1, &["use --force"]);
    let lost = ["pod/a deleted, and no controller replaces it", "svc/front no endpoints"];
    assert_plan(&stage.run("drain n1 --force --plan"), 2, &lost);
    assert_plan(&stage.run("plan --lose-node n1"), 2, &["Harm to pod/a, svc/front."]);
    assert_plan(&stage.run("plan --lose-node n2"), 1, &["NotFound"]);
    assert_plan(&stage.run("cordon n1 --plan"), 0, &["node/n1 cordoned (plan)"]);
    budget(&stage);
    assert_plan(
        &stage.run("drain n1 --force --plan"),
        2,
        &["the eviction of 1 pod is blocked"],
    );
    assert_eq!(
        stage.ok("get node n1 -o jsonpath={.spec.unschedulable}{.spec.taints}"),
        ""
    );
}

#[test]
fn a_plugin_that_fails_in_a_plan_is_not_rolled_back() {
    let stage = server_with_a_node();
    let path = stage.dir.path().join("loop.wasm");
    std::fs::write(&path, sampan_builtin::ENDLESS_LOOP).unwrap();
    stage.ok(&format!("plugin load {}", path.display()));
    assert_plan(
        &stage.run("plugin activate loop --plan"),
        0,
        &["not simulated: where loop puts later pods"],
    );
    let mode = || stage.ok("get plugin loop -o jsonpath={.spec.mode}");
    assert_eq!(mode(), "Standby");
    stage.ok("plugin activate loop");
    let roomy = SHOP.replace("pods: '1'", "pods: '9'");
    assert_plan(&stage.feed("apply --plan -f -", &roomy), 2, &["plugin/loop fails"]);
    assert_eq!(mode(), "Active");
    assert!(!stage.ok("events -A").contains("RolledBack"));
}

/// Reports a pod as ready, as its node would.
pub fn start(stage: &TestServer, pod: &str) {
    stage.until(&format!("get pod {pod} -o jsonpath={{.spec.nodeName}}"), |node| {
        node == "n1"
    });
    let status = json!({"status": {"phase": "Running", "podIP": "10.1.1.1", "podIPs": [{"ip": "10.1.1.1"}],
        "conditions": [{"type": "Ready", "status": "True"}]}});
    stage.ok(&format!(
        "patch pod {pod} --subresource=status --type=merge -p {status}"
    ));
}

#[test]
fn a_plan_finds_the_settings_and_ports_that_pods_lack() {
    let stage = server_with_a_node();
    let container = json!({"name": "c", "image": "a:1", "ports": [{"name": "http", "containerPort": 80}],
        "env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "mode"}}}]});
    let spec = json!({"restartPolicy": "Never", "containers": [container]});
    let job_spec = json!({"activeDeadlineSeconds": 60, "template": {"spec": spec}});
    let object = |version, kind, spec: &Value| {
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a", "labels": {"app": "a"}}, "spec": spec})
            .to_string()
    };
    let (job, plan) = (object("batch/v1", "Job", &job_spec), |manifest: &str| {
        stage.feed("apply --plan -f -", manifest)
    });
    assert_plan(&plan(&job), 2, &["the ConfigMap settings does not exist"]);
    stage.ok("create configmap settings --from-literal=mode=fast");
    assert_plan(&plan(&job), 0, &["job/a 1 pod created"]);
    assert_plan(&plan(&job.replace("mode", "mdoe")), 2, &["settings has no key mdoe"]);
    stage.ok("create quota few --hard=pods=2");
    let cron = object(
        "batch/v1",
        "CronJob",
        &json!({"schedule": "* * * * *", "jobTemplate": {"spec": job_spec}}),
    );
    assert_plan(&plan(&cron), 0, &["not simulated: the later Jobs of the cronjob a"]);

    let service = object(
        "v1",
        "Service",
        &json!({"selector": {"app": "a"}, "ports": [{"port": 80, "targetPort": "http"}]}),
    );
    for manifest in [&object("v1", "Pod", &spec), &service] {
        assert_plan(&stage.feed("apply -f -", manifest), 0, &[]);
    }
    start(&stage, "a");
    stage.until("get endpointslices", |slices| slices.contains("10.1.1.1"));
    assert_plan(
        &plan(&service.replace("http", "htpp")),
        2,
        &["svc/a no endpoints for the port 80"],
    );
    assert_plan(
        &stage.run("delete cm settings --plan"),
        2,
        &["pod/a runs on, but could not start again"],
    );
}

const DATABASE: &str = "
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk, annotations: {pv.kubernetes.io/provisioned-by: example.com}}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], persistentVolumeReclaimPolicy: Delete, storageClassName: given, hostPath: {path: /disk}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: db:1, volumeMounts: [{name: data, mountPath: /var/db}]}]}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: given, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

#[test]
fn a_plan_tells_of_a_claim_that_a_new_one_replaces() {
    let with_claim = |name: &str| {
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
            "spec": {"storageClassName": "given", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        let pods = json!({"containers": [{"name": "web", "image": "web:1"}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]});
        let labels = json!({"app": "web"});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {"strategy": {"type": "Recreate"}, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": pods}}});
        json!({"apiVersion": "v1", "kind": "List", "items": [claim, deployment]}).to_string()
    };
    let stage = server_with_a_node();
    assert_plan(&stage.feed("apply -f -", &with_claim("first")), 0, &[]);
    stage.until("get pods -o name", |pods| pods.contains("web-"));

    assert_plan(
        &stage.feed("apply --plan -f -", &with_claim("second")),
        2,
        &["pvc/first keeps its data, but deployment web no longer uses it and"],
    );
}

#[test]
fn a_plan_tells_of_data_also_while_a_node_is_away() {
    let stage = server_with_a_node();
    assert_plan(&stage.feed("apply -f -", DATABASE), 0, &[]);
    stage.until("get pods -o name", |pods| pods.contains("db-0"));
    start(&stage, "db-0");
    let renamed = DATABASE.replace("name: data", "name: files");
    assert_plan(
        &stage.feed("apply --plan -f -", &renamed),
        1,
        &["spec.volumeClaimTemplates", "field is immutable"],
    );
    assert_plan(
        &stage.run("scale sts/db --replicas=0 --plan"),
        2,
        &["pv/disk DATA DELETED by its driver", "its claim is default/data-db-0"],
    );
    stage.ok(r#"patch node n1 --subresource=status --type=merge -p {"status":{"conditions":[{"type":"Ready","status":"Unknown"}]}}"#);
    assert_plan(
        &stage.run("scale sts/db --replicas=0 --plan"),
        2,
        &["pv/disk DATA DELETED later"],
    );
    assert_plan(
        &stage.run("drain n1 --plan"),
        2,
        &["the deletion of 1 pod does not end"],
    );
}

#[test]
fn a_claim_that_a_waiting_namespace_deletes_later_does_not_keep_its_data() {
    let stage = server_with_a_node();
    stage.ok("create namespace shop");
    assert_plan(&stage.feed("apply -n shop -f -", DATABASE), 0, &[]);
    stage.until("get pods -n shop -o jsonpath={.items[*].spec.nodeName}", |nodes| {
        nodes == "n1"
    });
    stage.ok(r#"patch node n1 --subresource=status --type=merge -p {"status":{"conditions":[{"type":"Ready","status":"Unknown"}]}}"#);

    let plan = stage.run("delete namespace shop --plan");
    assert_plan(
        &plan,
        2,
        &["DATA DELETED later, with namespace shop; its claim is shop/data-db-0"],
    );
    assert!(!plan.out.contains("keeps its data"), "{plan:?}");
}

#[test]
fn a_line_names_the_cause_of_a_deletion_once() {
    let stage = TestServer::new();
    stage.ok("create namespace shop");
    let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": {"name": "monday"},
        "spec": {"source": {"persistentVolumeClaimName": "data"}}});
    assert_plan(&stage.feed("apply -n shop -f -", &snapshot.to_string()), 0, &[]);

    let plan = stage.run("delete namespace shop --plan");
    let line = plan.out.lines().find(|line| line.contains("DATA DELETED"));
    let causes = line.map(|line| line.matches("with namespace shop").count());
    assert_eq!(causes, Some(1), "{plan:?}");
}
