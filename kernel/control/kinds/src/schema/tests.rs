//! Tests of the table: that it has exactly Kubernetes' fields, and what becomes of manifests.
mod upstream;

use super::{Schema, check, complete};
use sampan_api::{Object, kinds};
use serde_json::{Value, json};

#[test]
fn the_table_has_the_fields_that_kubernetes_has() {
    assert_eq!(upstream::differences(), Vec::<String>::new());
}

#[test]
fn every_kind_is_in_the_table() {
    for kind in kinds::all() {
        assert!(
            Schema::get().of_kind(kind).is_some(),
            "{} is in no schema.txt that type_table/files.rs lists",
            kind.kind
        );
    }
}

#[test]
fn strategies_agree_with_the_kinds_and_the_types() {
    let mut named = Vec::from_iter(crate::table::STRATEGIES.iter().flat_map(|one| one.kinds).copied());
    let mut known = Vec::from_iter(kinds::all().iter().map(|kind| kind.kind));
    named.sort_unstable();
    known.sort_unstable();
    assert_eq!(named, known, "each kind of sampan-api has one strategy in table.rs");
    let schema = Schema::get();
    assert_eq!(schema.by_name.len(), schema.types().len(), "a type is defined twice");
    for (name, _) in crate::table::defaulters() {
        assert!(schema.by_name.contains_key(name), "defaults of the unknown type {name}");
    }
}

fn completed(object: &Value) -> Value {
    let mut object = Object::from_value(object).unwrap();
    complete(&mut object);
    let once = object.to_value();
    complete(&mut object);
    assert_eq!(object.to_value(), once, "completing twice");
    once
}

#[test]
fn spellings_of_one_manifest_become_equal() {
    let deployment = |container: Value, selector: Value| {
        let template = json!({"metadata": {"labels": {"app": "a"}, "creationTimestamp": null},
            "spec": {"nodeSelector": selector, "containers": [container]}});
        let spec = json!({"selector": {"matchLabels": {"app": "a"}}, "template": template});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"}, "spec": spec})
    };
    let short = deployment(
        json!({"name": "c", "image": "nginx:1", "resources": {"limits": {"cpu": "1000m"}}}),
        Value::Null,
    );
    let mut long = deployment(
        json!({"name": "c", "image": "nginx:1", "imagePullPolicy": "IfNotPresent", "resources": {"limits": {"cpu": 1}}}),
        Value::Null,
    );
    long["spec"]["replicas"] = json!(1);
    long["spec"]["template"]["spec"]["tolerations"] = json!([]);
    long["spec"]["template"]["metadata"]["annotations"] = json!({});
    let short = completed(&short);
    assert_eq!(short, completed(&long));
    assert_eq!(short["spec"]["strategy"]["rollingUpdate"]["maxSurge"], "25%");
    assert_eq!(short["spec"]["template"]["spec"]["restartPolicy"], "Always");
    assert_eq!(short["spec"]["template"]["metadata"], json!({"labels": {"app": "a"}}));
}

/// Returns the completed spec of an object.
fn of(version: &str, kind: &str, spec: Value) -> Value {
    completed(&json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}))["spec"].take()
}

#[test]
fn defaults_may_depend_on_other_fields() {
    let pod = of(
        "v1",
        "Pod",
        json!({"hostNetwork": true, "volumes": [{"name": "v"}], "containers": [
            {"name": "a", "image": "host:5000/a", "ports": [{"containerPort": 80}], "resources": {"limits": {"memory": "1Gi"}}}]}),
    );
    assert_eq!(pod["volumes"][0]["emptyDir"], json!({}));
    let container = &pod["containers"][0];
    assert_eq!(container["imagePullPolicy"], "Always");
    assert_eq!(
        container["ports"][0],
        json!({"containerPort": 80, "hostPort": 80, "protocol": "TCP"})
    );
    assert_eq!(container["resources"]["requests"]["memory"], "1Gi");
    let job = of("batch/v1", "Job", json!({"parallelism": 3, "template": {}}));
    assert_eq!((&job["completions"], &job["backoffLimit"]), (&Value::Null, &json!(6)));
    let service = of("v1", "Service", json!({"type": "NodePort", "ports": [{"port": 80}]}));
    assert_eq!(service["ports"][0]["targetPort"], 80);
    assert_eq!(service["externalTrafficPolicy"], "Cluster");
}

#[test]
fn a_pod_from_a_complete_template_gets_what_only_pods_have() {
    let container =
        json!({"name": "a", "image": "a:1", "ports": [{"containerPort": 80}], "resources": {"limits": {"cpu": 1}}});
    let template = json!({"spec": {"hostNetwork": true, "containers": [container]}});
    let mut set = of("apps/v1", "ReplicaSet", json!({ "template": template }));
    let template = set["template"]["spec"].take();
    assert!(template["enableServiceLinks"].is_null(), "{template}");
    let pod = of("v1", "Pod", template);
    let container = &pod["containers"][0];
    assert_eq!(
        (&pod["enableServiceLinks"], &container["ports"][0]["hostPort"]),
        (&json!(true), &json!(80))
    );
    assert_eq!(container["resources"]["requests"]["cpu"], "1");
}

#[test]
fn an_empty_text_has_the_default_and_so_has_a_zero_in_a_probe() {
    let probe = json!({"tcpSocket": {"port": 80}, "timeoutSeconds": 0, "initialDelaySeconds": 0});
    let container = json!({"name": "a", "image": "a:1", "imagePullPolicy": "", "livenessProbe": probe});
    let pod = of(
        "v1",
        "Pod",
        json!({"schedulerName": "", "terminationGracePeriodSeconds": 0, "containers": [container]}),
    );
    assert_eq!(pod["schedulerName"], "default-scheduler");
    assert_eq!(pod["terminationGracePeriodSeconds"], 0);
    let container = &pod["containers"][0];
    assert_eq!(container["imagePullPolicy"], "IfNotPresent");
    let probe = &container["livenessProbe"];
    assert_eq!(
        (&probe["timeoutSeconds"], &probe["initialDelaySeconds"]),
        (&json!(1), &json!(0))
    );
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "type": ""});
    assert_eq!(completed(&secret)["type"], "Opaque");
}

#[test]
fn fields_that_no_longer_apply_are_removed_from_a_complete_object() {
    let mut deployment = of(
        "apps/v1",
        "Deployment",
        json!({"template": {"spec": {"serviceAccountName": "a"}}}),
    );
    deployment["strategy"]["type"] = "Recreate".into();
    deployment["template"]["spec"]["serviceAccountName"] = "b".into();
    let deployment = of("apps/v1", "Deployment", deployment);
    assert_eq!(deployment["strategy"], json!({"type": "Recreate"}));
    assert_eq!(deployment["template"]["spec"]["serviceAccount"], "b");
    let affine = json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {}, "ports": [{"port": 80}]});
    let mut service = of("v1", "Service", affine);
    assert_eq!(service["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"], 10_800);
    service["sessionAffinity"] = "None".into();
    assert!(of("v1", "Service", service)["sessionAffinityConfig"].is_null());
}

#[test]
fn values_of_a_wrong_type_stay() {
    for containers in [
        json!(1),
        json!([1]),
        json!([{"ports": ["x"], "resources": {"limits": {"cpu": 1}, "requests": 2}}]),
    ] {
        let pod = of("v1", "Pod", json!({"hostNetwork": true, "containers": containers}));
        assert_eq!(pod["containers"].is_number(), containers.is_number(), "{pod}");
    }
}

#[test]
fn a_report_has_a_limit() {
    let pod = |fields: Value| json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": fields});
    let kind = kinds::of_name("pod").unwrap();
    let wrong = check(kind, &pod(json!({"containers": vec![1; 10_000]})));
    assert_eq!(wrong.wrong_types.len(), 100);
    let fields: Value = (0..10_000).map(|number| (number.to_string(), 1)).collect();
    assert_eq!(check(kind, &pod(fields)).unknown.len(), 100);
}

#[test]
fn a_null_in_data_is_an_empty_text() {
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"a": null, "b": "null"}});
    assert_eq!(completed(&map)["data"], json!({"a": "", "b": "null"}));
}

#[test]
fn fields_without_support_are_named_with_the_reason() {
    let pod = |spec: Value| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec});
        check(kinds::of_name("pod").unwrap(), &pod)
    };
    let report = pod(
        json!({"resourceClaims": [{"name": "gpu"}], "schedulingGroup": {"podGroupName": "a"}, "hostPID": true, "tolerationz": 1,
        "automountServiceAccountToken": true, "containers": [{"name": 5, "stdin": true}]}),
    );
    let fields: Vec<&str> = report.refused.iter().map(|cause| cause.field.as_str()).collect();
    assert_eq!(fields, ["spec.resourceClaims", "spec.schedulingGroup"]);
    assert_eq!(report.unknown, ["spec.tolerationz"]);
    assert_eq!(report.wrong_types[0].field, "spec.containers[0].name");
    assert_eq!(
        pod(json!({"resourceClaims": [], "hostUsers": true})),
        super::SchemaReport::default()
    );
}
