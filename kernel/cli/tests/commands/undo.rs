//! Tests of `undo` without a node. `kubernetes_api/undo.rs` has pods and data.
use harness::test_server::TestServer;
use serde_json::{Value, json};

const SHOP: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: shop}, imagePullSecrets: [{name: db}]}
---
{apiVersion: v1, kind: Secret, metadata: {name: db, namespace: shop}, stringData: {password: hunter2}}
---
{apiVersion: v1, kind: Secret, metadata: {name: leaked, namespace: shop}}
---
apiVersion: v1
kind: Secret
metadata: {name: token, namespace: shop, annotations: {kubernetes.io/service-account.name: default}}
type: kubernetes.io/service-account-token
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: team, namespace: shop}, spec: {hard: {pods: '5'}}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: anna, namespace: shop}
roleRef: {kind: ClusterRole, name: edit}
subjects: [{kind: User, name: anna}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: 'web:1'}]}}
";

fn apply(stage: &TestServer, flags: &str, manifests: &str) {
    let done = stage.feed(&format!("apply {flags}-f -"), manifests);
    assert_eq!(done.code, 0, "{done:?}");
}

fn get(stage: &TestServer, what: &str, path: &str) -> String {
    stage.ok(&format!("get {what} -o jsonpath={{{path}}}"))
}

fn last_revision(stage: &TestServer, what: &str) -> String {
    let history: Value = serde_json::from_str(&stage.ok(&format!("history {what} -o json"))).unwrap();
    let mut records = history["records"].as_array().unwrap().iter();
    records.rfind(|record| record["origin"]["user"].is_string()).unwrap()["revision"].to_string()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[test]
fn a_namespace_returns_after_a_crash_with_what_its_deletion_took_along() {
    let mut stage = TestServer::new();
    apply(&stage, "--server-side --field-manager=pipeline ", SHOP);
    stage.until("get rs -n shop -o name", |sets| sets.lines().count() == 1);
    apply(
        &stage,
        "--server-side --field-manager=pipeline ",
        &SHOP.replace("web:1", "web:2"),
    );
    let sets = stage.until("get rs -n shop -o name", |sets| sets.lines().count() == 2);
    let address = get(&stage, "svc/web -n shop", ".spec.clusterIP");
    let token = stage.until("get secret/token -n shop -o jsonpath={.data.token}", |token| {
        !token.is_empty()
    });
    stage.ok("delete secret/leaked -n shop");
    stage.ok("delete namespace shop");
    stage.kill();
    stage.again();
    apply(
        &stage,
        "",
        "{apiVersion: v1, kind: Service, metadata: {name: other}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}}",
    );

    assert_has(&stage.ok("history --deleted -A"), &["ns/shop", "secret/leaked -n shop"]);
    assert_has(
        &stage.run("undo ns/shop --plan").out,
        &["deploy/web -n shop restored (plan)", "Nothing was changed"],
    );
    stage.refused("get ns shop");
    assert_has(
        &stage.ok("undo ns/shop"),
        &["secret/token -n shop skipped", "has the node port 30080/TCP now"],
    );

    assert_eq!(stage.ok("get secrets -n shop -o name"), "secret/db\n");
    assert_eq!(
        get(&stage, "secret/db -n shop --as anna", ".data.password"),
        "aHVudGVyMg=="
    );
    assert_eq!(get(&stage, "sa/default -n shop", ".imagePullSecrets[0].name"), "db");
    assert_eq!(get(&stage, "svc/web -n shop", ".spec.clusterIP"), address);
    assert_eq!(stage.ok("get rs -n shop -o name"), sets);
    let owners = get(&stage, "rs -n shop", ".items[*].metadata.ownerReferences[*].uid");
    assert_eq!(
        owners,
        format!("{0} {0}", get(&stage, "deploy/web -n shop", ".metadata.uid"))
    );
    assert_has(
        &get(&stage, "deploy/web -n shop", ".metadata.managedFields[*].manager"),
        &["pipeline"],
    );
    assert_has(
        &stage.ok("history deploy/web -n shop --as anna"),
        &["web:2", "admin, undo of "],
    );

    stage.ok("delete svc/web -n shop");
    let again = stage.ok("undo ns/shop");
    assert!(
        !again.contains("restored\n") && again.contains("secret/db -n shop unchanged"),
        "{again}"
    );
    stage.refused("get svc/web -n shop");

    stage.ok("undo secret/token -n shop --as anna");
    stage.until("get secret/token -n shop -o jsonpath={.data.token}", |new| {
        !new.is_empty() && new != token
    });
}

#[test]
fn no_tenant_gets_the_objects_of_a_former_one() {
    let stage = TestServer::new();
    apply(&stage, "", SHOP);
    stage.ok("delete namespace shop");
    let deletion = last_revision(&stage, "ns/shop");
    stage.ok("create clusterrole founder --verb=get,create --resource=namespaces");
    stage.ok("create clusterrolebinding founder --clusterrole=founder --user=ben");
    assert_has(
        &stage.refused("undo ns/shop --partial --as ben"),
        &["in all namespaces"],
    );

    stage.ok("create namespace shop");
    stage.ok("create rolebinding ben -n shop --clusterrole=admin --user=ben");
    assert_has(
        &stage.refused("undo secret/db -n shop"),
        &["namespace that was deleted"],
    );
    assert_has(&stage.refused("undo secret/db -n shop --as ben"), &["has no deletion"]);
    assert_has(&stage.refused("undo ns/shop"), &["a new one was created", "--to"]);
    let forced = stage.refused(&format!("undo ns/shop --to {deletion} --partial"));
    assert_has(&forced, &["another object has its name"]);
    assert_eq!(stage.ok("get secrets,deploy -n shop -o name"), "");
    assert_eq!(stage.ok("history --deleted -n shop --as ben"), "");

    stage.ok("create secret generic bens -n shop");
    stage.ok("delete namespace shop");
    stage.ok(&format!("undo ns/shop --to {deletion}"));
    assert_has(
        &stage.refused("undo secret/bens -n shop"),
        &["namespace that was deleted"],
    );
    assert_eq!(stage.ok("get secrets -n shop -o name"), "secret/db\nsecret/leaked\n");
}

#[test]
fn a_change_is_taken_back_by_its_fields_and_managers() {
    let stage = TestServer::new();
    let set = |data: &str| {
        let manifest = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: app}}, data: {{{data}}}}}");
        apply(&stage, "--server-side --field-manager=pipeline ", &manifest);
        last_revision(&stage, "cm/app")
    };
    let data = || serde_json::from_str::<Value>(&get(&stage, "cm/app", ".data")).unwrap();
    set("a: one, b: one");
    let first = set("a: two, b: one");
    set("a: three, b: one");
    assert_has(
        &stage.refused(&format!("undo cm/app --to {first}")),
        &["a later change", "data.a"],
    );

    assert_has(&stage.ok("undo cm/app"), &[r#"data.a: "three" -> "two""#]);
    assert_eq!(stage.ok("undo cm/app"), "cm/app unchanged\n");
    set("a: two, b: later");
    stage.ok("create rolebinding anna --clusterrole=view --user=anna");
    assert_has(
        &stage.refused(&format!("undo cm/app --to {first} --as anna")),
        &["cannot update"],
    );
    stage.ok(&format!("undo cm/app --to {first}"));
    assert_eq!(data(), json!({"a": "one", "b": "later"}));

    stage.ok(&format!("undo cm/app --to {}", last_revision(&stage, "cm/app")));
    assert_eq!(data(), json!({"a": "two", "b": "later"}));
    set("a: last");
    assert_eq!(data(), json!({"a": "last"}));
}

#[test]
fn an_undo_that_cannot_restore_everything_writes_nothing_and_can_be_completed() {
    let stage = TestServer::new();
    apply(&stage, "", super::plans::WIDGETS);
    let owner = json!([{"apiVersion": "example.com/v1", "kind": "Widget", "name": "one", "uid": get(&stage, "widget/one", ".metadata.uid")}]);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "ownerReferences": owner}});
    apply(&stage, "", &secret.to_string());
    stage.ok("delete crd widgets.example.com");
    stage.until("get secrets -o name", str::is_empty);
    assert_has(
        &stage.refused("undo widgets.example.com/one"),
        &["undo crd/widgets.example.com"],
    );

    stage.ok("create quota none --hard=secrets=0");
    let done = stage.run("undo crd/widgets.example.com");
    assert_eq!(done.code, 1);
    assert_has(&done.out, &["secret/key cannot be restored", "quota"]);
    assert_eq!(stage.ok("get crd -o name"), "");

    let partial: Value = serde_json::from_str(&stage.ok("undo crd/widgets.example.com --partial -o json")).unwrap();
    assert_eq!([&partial["written"], &partial["complete"]], [true, false]);
    stage.ok("delete quota none");
    assert_has(
        &stage.ok("undo crd/widgets.example.com"),
        &["one unchanged", "secret/key restored"],
    );
    assert_eq!(
        get(&stage, "secret/key", ".metadata.ownerReferences[0].uid"),
        get(&stage, "widget/one", ".metadata.uid")
    );
}

#[test]
fn a_claim_gets_its_retained_volume_and_never_an_empty_one_or_that_of_another() {
    let stage = TestServer::new();
    let size = "accessModes: [ReadWriteOnce], storageClassName: ''";
    let claim = |name: &str| {
        let spec = format!("{size}, volumeName: disk, resources: {{requests: {{storage: 1Gi}}}}");
        apply(
            &stage,
            "",
            &format!("{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: {name}}}, spec: {{{spec}}}}}"),
        );
    };
    let until_bound = |name: &str| {
        stage.until(&format!("get pvc/{name} -o jsonpath={{.status.phase}}"), |phase| {
            phase == "Bound"
        })
    };
    let spec = format!("{size}, capacity: {{storage: 1Gi}}, hostPath: {{path: /srv/disk}}");
    apply(
        &stage,
        "",
        &format!("{{apiVersion: v1, kind: PersistentVolume, metadata: {{name: disk}}, spec: {{{spec}}}}}"),
    );
    stage.ok("create rolebinding anna --clusterrole=edit --user=anna");
    claim("data");
    until_bound("data");

    stage.ok("delete pvc/data");
    stage.ok("undo pvc/data --as anna");
    until_bound("data");

    stage.ok("delete pvc/data");
    stage.ok("delete pv/disk");
    assert_has(&stage.refused("undo pvc/data --as anna"), &["deleted separately"]);
    stage.ok("undo pvc/data");
    until_bound("data");

    stage.ok("delete pvc/data");
    stage.ok(r#"patch pv/disk --type=merge -p {"spec":{"claimRef":null}}"#);
    claim("other");
    until_bound("other");
    assert_has(
        &stage.refused("undo pvc/data --partial"),
        &["released for other claims"],
    );
}

#[test]
fn a_claim_that_scaling_is_about_to_delete_stops_the_undo() {
    let stage = TestServer::new();
    let set = "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {selector: {matchLabels: {app: db}},
        persistentVolumeClaimRetentionPolicy: {whenScaled: Delete},
        template: {metadata: {labels: {app: db}, finalizers: [example.com/held]}, spec: {containers: [{name: c, image: i}]}},
        volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]}}";
    apply(&stage, "", set);
    stage.until("get pod/db-0 -o name", |_| true);
    stage.ok("scale sts/db --replicas=0");
    stage.until(
        "get pvc/data-db-0 -o jsonpath={.metadata.ownerReferences[*].kind}",
        |kinds| kinds.contains("Pod"),
    );

    let refused = stage.run("undo sts/db");
    assert_eq!(refused.code, 1, "{refused:?}");
    assert_has(&refused.out, &["sampan undo pvc/data-db-0 -n default"]);
}

const RUNS: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: runs.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: runs, kind: Run}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: &schema
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {size: {type: integer}}}
          status:
            type: object
            properties: {phase: {type: string}, observedGeneration: {type: integer}, note: {type: string}}
  - {name: v2, served: true, storage: false, subresources: {status: {}}, schema: *schema}
";

#[test]
fn a_custom_object_returns_with_its_status_and_a_higher_generation() {
    let stage = TestServer::new();
    let patch = |flags: &str, patch: Value| stage.ok(&format!("patch run/a --type=merge {flags}-p {patch}"));
    let set_status = |status: Value| patch("--subresource=status ", json!({"status": status}));
    let stored = || serde_json::from_str::<Value>(&stage.ok("get run/a -o json")).unwrap();
    apply(&stage, "", RUNS);

    // No author chooses the status or the generation of a new object.
    let run = json!({"apiVersion": "example.com/v1", "kind": "Run", "status": {"phase": "Done"},
        "metadata": {"name": "a", "generation": 7, "finalizers": ["example.com/clean"]}});
    assert_eq!(stage.feed("create -f -", &run.to_string()).code, 0);
    assert_eq!(stored()["metadata"]["generation"], 1);
    assert!(stored()["status"].is_null());

    patch("", json!({"spec": {"size": 2}}));
    set_status(json!({"phase": "Done", "observedGeneration": 2, "note": "old"}));
    stage.ok("delete run/a --wait=false");
    set_status(json!({"phase": "Cleaned", "observedGeneration": 3}));
    patch("", json!({"metadata": {"finalizers": null}}));

    // The definition loses a field, refuses that phase, and gets another storage version.
    let changed = RUNS
        .replace(", note: {type: string}", "")
        .replace("phase: {type: string}", "phase: {type: string, enum: [Finished]}")
        .replace("storage: true", "storage: false")
        .replace("storage: false,", "storage: true,");
    apply(&stage, "", &changed);
    stage.ok("undo run/a");

    let restored = stored();
    assert_eq!(restored["status"], json!({"phase": "Done", "observedGeneration": 2}));
    assert_eq!(restored["metadata"]["generation"], 3);
    // The creation was the only write, so no operator has seen the object without its status.
    assert_eq!(restored["metadata"]["resourceVersion"], last_revision(&stage, "run/a"));
}
