//! Tests of the steps of admission, and of the immutable fields of all kinds.
use super::*;
use crate::{
    check_depth,
    namespace::{self, FINALIZER},
    testing::{self, cluster},
};
use sampan_api::rpc::FieldValidation;
use serde_json::json;

/// Parses, validates and normalizes a manifest, as a creation does.
fn read(json: &[u8], default_namespace: &str) -> Result<(Key, Document), ApiError> {
    let (mut document, metadata) = Document::parse(json)?;
    validate::request(&document, &metadata, FieldValidation::Strict)?;
    normalize(&mut document);
    Ok((assign_key(&mut document, default_namespace)?, document))
}

fn update(key: &Key, stored: &Document, next: &mut Document, state: &Snapshot) {
    check(&testing::request(key, Some(stored), state), next, |_| Ok(())).unwrap();
}

#[test]
fn a_template_that_only_lacks_defaults_keeps_its_form() {
    let state = cluster();
    let deployment = |replicas: i64, image: &str| {
        let container = json!({"name": "c", "image": image});
        let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}});
        let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"a": "b"}}, "template": template});
        let object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"}, "spec": spec});
        Document::from_value(object).unwrap()
    };
    let stored = deployment(1, "c:1");
    let checked = |mut next: Document| {
        let key = Key::new("deployments.apps", "default", "a");
        update(&key, &stored, &mut next, &state);
        next["spec"].clone()
    };
    let scaled = checked(deployment(2, "c:1"));
    assert_eq!(scaled["template"], stored["spec"]["template"]);
    assert_eq!(
        (&scaled["replicas"], &scaled["revisionHistoryLimit"]),
        (&json!(2), &json!(10))
    );
    let changed = checked(deployment(1, "c:2"));
    assert_eq!(changed["template"]["spec"]["restartPolicy"], "Always");
}

#[test]
fn a_set_without_empty_resources_keeps_its_revision() {
    let state = cluster();
    for kind in ["StatefulSet", "DaemonSet"] {
        let pods = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "c:1"}]}});
        let set = |seconds: i64| {
            let spec = json!({"minReadySeconds": seconds, "selector": {"matchLabels": {"a": "b"}}, "template": pods});
            let metadata = json!({"name": "a", "namespace": "default"});
            Document::from_value(json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}))
                .unwrap()
        };
        let (stored, mut next) = (set(1), set(2));
        update(&stored.to_object().key().unwrap(), &stored, &mut next, &state);
        assert_eq!(*template(&next), pods, "{kind}");
    }
}

#[test]
fn base64_may_have_line_breaks() {
    let secret = br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"},"data":{"a":"aGk\n=\n","b":"aGk="}}"#;
    let (_, secret) = read(secret, "").unwrap();
    assert_eq!(secret["data"], json!({"a": "aGk=", "b": "aGk="}));
}

#[test]
fn a_secrets_texts_become_data() {
    let secret =
        br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"},"data":{"b":"eA=="},"stringData":{"a":"hi"}}"#;
    let (key, secret) = read(secret, "team").unwrap();
    assert_eq!(secret["data"], json!({"a": "aGk=", "b": "eA=="}));
    assert!(!secret.contains("stringData"));
    assert_eq!(key, Key::new("secrets", "team", "s"));
}

#[test]
fn deep_json_is_refused_wherever_it_is() {
    let deep = format!(
        r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"c"}},"x":{}1{}}}"#,
        "[".repeat(50_000),
        "]".repeat(50_000)
    );
    assert!(read(deep.as_bytes(), "").unwrap_err().message.contains("nested"));
    assert!(check_depth(br#"{"text": "[[[[\"[[{{"}"#).is_ok());
}

#[test]
fn an_object_that_is_older_than_a_rule_can_still_be_changed() {
    let service = |protocol: &str, label: &str| {
        let value = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "9", "labels": {"a": label}},
            "spec": {"ports": [{"port": 1, "protocol": protocol}]}});
        Document::from_value(value).unwrap()
    };
    let stored = service("ICMP", "a");
    let error = |next: Document| validate::update(&stored, &next).err().map(|error| error.causes);
    assert_eq!(error(service("ICMP", "b")), None);
    assert_eq!(error(service("TCP", "b")), None);
    let causes = error(service("IGMP", "b")).unwrap();
    assert!(causes.iter().any(|cause| cause.message.contains("IGMP")), "{causes:?}");
    assert!(validate::update(&service("TCP", "a"), &service("ICMP", "a")).is_err());
}

#[test]
fn objects_without_garbage_collection_are_deleted_in_the_background() {
    let token = Key::new("tokens.sampan.dev", "", "t");
    assert_eq!(check_deletion(&token, Propagation::Background), Ok(()));
    for propagation in [Propagation::Foreground, Propagation::Orphan] {
        assert_eq!(
            check_deletion(&token, propagation).unwrap_err().message,
            "tokens.sampan.dev \"t\" can only be deleted with --cascade=background"
        );
        assert_eq!(check_deletion(&Key::new("nodes", "", "n"), propagation), Ok(()));
    }
}

#[test]
fn a_job_without_labels_has_those_of_its_pods() {
    let job = |labels: Value| {
        let spec = json!({"template": {"metadata": {"labels": {"a": "b"}}}});
        let metadata = json!({"name": "j", "labels": labels});
        let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
        let mut job = Document::from_value(job).unwrap();
        prepare_creation(&mut job);
        job.metadata.labels.into_iter().collect::<Vec<_>>()
    };
    assert_eq!(job(Value::Null), [("a".to_owned(), "b".to_owned())]);
    assert_eq!(job(json!({"c": "d"})), [("c".to_owned(), "d".to_owned())]);
}

#[test]
fn a_namespace_keeps_the_label_with_its_name() {
    let stored = Document::from(namespace::new("n"));
    let mut next = stored.clone();
    next.metadata.labels.clear();
    update(
        &Key::new("namespaces", "", "n"),
        &stored,
        &mut next,
        &Snapshot::default(),
    );
    assert_eq!(next.metadata.labels, stored.metadata.labels);
}

/// The objects of a controller's plan are checked before [`prepare_creation`].
#[test]
fn the_older_annotation_names_the_class_of_a_claim_or_volume() {
    let (state, size, modes) = (cluster(), json!({"storage": "1Gi"}), ["ReadWriteOnce"]);
    let claim = json!({"accessModes": modes, "resources": {"requests": size}});
    let volume = json!({"accessModes": modes, "capacity": size, "hostPath": {"path": "/a"}});
    for (kind, spec) in [("PersistentVolumeClaim", claim), ("PersistentVolume", volume)] {
        let metadata = json!({"name": "a", "annotations": {"volume.beta.kubernetes.io/storage-class": "slow"}});
        let manifest = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec});
        let (key, mut again) = read(manifest.to_string().as_bytes(), "default").unwrap();
        let mut stored = again.clone();
        check(&testing::request(&key, None, &state), &mut stored, |_| Ok(())).unwrap();
        assert_eq!(stored["spec"]["storageClassName"], "slow");
        update(&key, &stored, &mut again, &state);
        assert_eq!(again["spec"], stored["spec"]);
    }
}

#[test]
fn a_namespace_has_its_finalizer() {
    let json =
        br#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"n","namespace":"x"},"status":{"phase":"odd"}}"#;
    let mut object = read(json, "default").unwrap().1;
    prepare_creation(&mut object);
    assert_eq!(*object.metadata.finalizers, [FINALIZER]);
    assert_eq!(object.metadata.namespace, "");
    assert_eq!(object["status"], json!({"phase": "Active"}));
}

#[test]
fn a_new_node_keeps_its_status() {
    let json = br#"{"apiVersion":"v1","kind":"Node","metadata":{"name":"n"},"status":{"capacity":{"cpu":"1"}}}"#;
    let mut object = read(json, "default").unwrap().1;
    prepare_creation(&mut object);
    assert_eq!(object["status"]["capacity"], json!({"cpu": "1"}));
}

fn fields(kind: &str, stored: &Value, next: &Value) -> Vec<String> {
    let object = |value: &Value| {
        let mut value = value.clone();
        value["apiVersion"] = "v1".into();
        value["kind"] = kind.into();
        Document::from_value(value).unwrap()
    };
    let result = check_immutable(&object(stored), &object(next));
    result
        .err()
        .into_iter()
        .flat_map(|error| error.causes)
        .map(|cause| cause.field)
        .collect()
}

#[test]
fn a_service_keeps_its_address() {
    let at = |address: Option<&str>| json!({"spec": {"clusterIP": address}});
    let (a, b) = (at(Some("10.96.0.9")), at(Some("10.96.0.10")));
    assert_eq!(fields("Service", &a, &b), ["spec.clusterIP"]);
    assert_eq!(fields("Service", &a, &at(Some("None"))), ["spec.clusterIP"]);
    for (stored, next) in [(&a, &a), (&a, &at(None)), (&at(None), &b)] {
        assert!(fields("Service", stored, next).is_empty());
    }
}

#[test]
fn selectors_and_templates_stay() {
    let (a, b) = (
        json!({"spec": {"selector": 1, "template": 1}}),
        json!({"spec": {"selector": 2, "template": 2}}),
    );
    assert_eq!(fields("Deployment", &a, &b), ["spec.selector"]);
    assert_eq!(fields("Job", &a, &b), ["spec.selector", "spec.template"]);
    assert!(fields("Service", &a, &b).is_empty());
    let class = |name: &str| json!({"spec": {"controller": name, "parameters": name}});
    assert_eq!(fields("IngressClass", &class("a"), &class("b")), ["spec.controller"]);
}

#[test]
fn a_job_keeps_what_its_pods_were_counted_by() {
    let job = |more: Value| json!({ "spec": more });
    for field in ["podFailurePolicy", "backoffLimitPerIndex", "successPolicy", "managedBy"] {
        let (a, b) = (job(json!({ field: 1 })), job(json!({ field: 2 })));
        assert_eq!(fields("Job", &a, &b), [format!("spec.{field}")]);
        assert_eq!(fields("Job", &a, &job(json!({}))), [format!("spec.{field}")]);
    }
    assert!(fields("Job", &job(json!({"parallelism": 1})), &job(json!({"parallelism": 2}))).is_empty());
    let of = |mode: &str, completions: i64, parallelism: i64| {
        job(json!({"completionMode": mode, "completions": completions, "parallelism": parallelism}))
    };
    assert_eq!(
        fields("Job", &of("NonIndexed", 2, 2), &of("NonIndexed", 3, 3)),
        ["spec.completions"]
    );
    // An indexed Job is elastic if both change together.
    assert!(fields("Job", &of("Indexed", 2, 2), &of("Indexed", 3, 3)).is_empty());
    assert!(fields("Job", &of("Indexed", 5, 2), &of("Indexed", 5, 3)).is_empty());
    assert_eq!(
        fields("Job", &of("Indexed", 2, 2), &of("Indexed", 3, 2)),
        ["spec.completions"]
    );
}

#[test]
fn a_load_balancer_keeps_its_class() {
    let of = |kind: &str, class: Value| json!({"spec": {"type": kind, "loadBalancerClass": class}});
    let (a, b) = (
        of("LoadBalancer", json!("a.example/a")),
        of("LoadBalancer", json!("b.example/b")),
    );
    assert!(fields("Service", &a, &a).is_empty());
    assert_eq!(fields("Service", &a, &b), ["spec.loadBalancerClass"]);
    assert_eq!(
        fields("Service", &a, &of("LoadBalancer", Value::Null)),
        ["spec.loadBalancerClass"]
    );
    let other = of("ClusterIP", Value::Null);
    assert!(fields("Service", &a, &other).is_empty() && fields("Service", &other, &b).is_empty());
}

#[test]
fn a_pod_changes_little() {
    let pod = |node: &str, image: &str, args: &str| json!({"spec": {"nodeName": node, "containers": [{"name": "a", "image": image, "args": [args]}]}});
    assert!(fields("Pod", &pod("n", "1", "x"), &pod("n", "2", "x")).is_empty());
    assert!(fields("Pod", &pod("", "1", "x"), &pod("", "2", "x")).is_empty());
    assert_eq!(
        fields("Pod", &pod("", "1", "x"), &pod("", "1", "y")),
        ["spec.containers"]
    );
    assert_eq!(
        fields("Pod", &pod("n", "1", "x"), &pod("n", "1", "y")),
        ["spec.containers"]
    );
    assert_eq!(
        fields("Pod", &pod("", "1", "x"), &pod("n", "1", "x")),
        ["spec.nodeName"]
    );
    let tolerant = |list: Value| json!({"spec": {"nodeName": "n", "tolerations": list}});
    assert!(fields("Pod", &tolerant(json!([1])), &tolerant(json!([1, 2]))).is_empty());
    assert_eq!(
        fields("Pod", &tolerant(json!([1])), &tolerant(json!([2]))),
        ["spec.tolerations"]
    );
}

#[test]
fn a_pod_behind_a_gate_may_only_narrow_its_choice_of_nodes() {
    let changed = |gates: &[&str], field: &str, value: Value| {
        let stored =
            json!({"spec": {"schedulingGates": gates, "nodeSelector": {"zone": "a"}, "containers": [{"name": "c"}]}});
        let mut next = stored.clone();
        next["spec"][field] = value;
        fields("Pod", &stored, &next)
    };
    let narrower = json!({"zone": "a", "disk": "ssd"});
    assert_eq!(changed(&["g"], "nodeSelector", narrower.clone()), [""; 0]);
    assert_eq!(changed(&[], "nodeSelector", narrower), ["spec.nodeSelector"]);

    let with_secret = json!([{"name": "c", "envFrom": [{"secretRef": {"name": "s"}}]}]);
    let apart =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]}});
    for (field, value) in [
        ("nodeSelector", json!({"zone": "b"})),
        ("containers", with_secret),
        ("hostPID", json!(true)),
        ("affinity", apart),
    ] {
        assert_eq!(changed(&["g"], field, value), [format!("spec.{field}")]);
    }
}

#[test]
fn a_claim_template_may_only_grow() {
    let set = |templates: &[(&str, &str)]| {
        let template = |(name, size): &(&str, &str)| json!({"metadata": {"name": name}, "spec": {"resources": {"requests": {"storage": size}}}});
        json!({"spec": {"volumeClaimTemplates": Vec::from_iter(templates.iter().map(template))}})
    };
    let changed = |next: &[(&str, &str)]| fields("StatefulSet", &set(&[("first", "2Gi")]), &set(next));
    assert_eq!(changed(&[("first", "3Gi")]), [""; 0]);
    let added = [("first", "2Gi"), ("second", "2Gi")];
    for next in [&[("second", "2Gi")][..], &[("first", "1Gi")], &[], &added] {
        assert_eq!(changed(next), ["spec.volumeClaimTemplates"], "{next:?}");
    }
}

#[test]
fn a_pod_keeps_its_priority_and_gets_no_more_gates() {
    let pod = |priority: i32, gates: &[&str]| json!({"spec": {"priority": priority, "schedulingGates": gates}});
    assert!(fields("Pod", &pod(1, &["a", "b"]), &pod(1, &["b"])).is_empty());
    assert_eq!(fields("Pod", &pod(1, &[]), &pod(2, &[])), ["spec.priority"]);
    assert_eq!(
        fields("Pod", &pod(1, &["a"]), &pod(1, &["b"])),
        ["spec.schedulingGates"]
    );
    let class = |value: i32, policy: Value| json!({"value": value, "preemptionPolicy": policy, "description": value});
    assert_eq!(
        fields("PriorityClass", &class(1, json!(null)), &class(2, json!("Never"))),
        ["value", "preemptionPolicy"]
    );
    assert!(
        fields(
            "PriorityClass",
            &class(1, json!(null)),
            &class(1, json!("PreemptLowerPriority"))
        )
        .is_empty()
    );
}

#[test]
fn an_object_marked_immutable_cannot_be_changed() {
    let data = |value: &str, immutable: bool| json!({"immutable": immutable, "data": {"a": value}});
    assert!(fields("ConfigMap", &data("1", false), &data("2", false)).is_empty());
    assert_eq!(fields("ConfigMap", &data("1", true), &data("2", true)), ["data"]);
    assert_eq!(fields("Secret", &data("1", true), &data("1", false)), ["immutable"]);
}

#[test]
fn the_wasm_settings_of_a_pod_are_immutable() {
    let pod = |concurrency: &str| {
        let metadata = json!({"name": "a", "annotations": {"wasm.sampan.dev/concurrency": concurrency}});
        let spec = json!({"containers": [{"name": "c", "image": "c:1"}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        read(pod.to_string().as_bytes(), "")
    };
    assert!(pod("many").is_err());
    let (key, stored) = pod("1").unwrap();
    let checked = |stored: Option<&Document>, concurrency: &str, state: &Snapshot| {
        let mut next = pod(concurrency).unwrap().1;
        check(&testing::request(&key, stored, state), &mut next, |_| Ok(())).map_err(|error| error.to_string())
    };
    let state = cluster();
    checked(None, "1", &state).unwrap();
    checked(Some(&stored), "1", &state).unwrap();
    assert!(checked(Some(&stored), "2", &state).unwrap_err().contains("immutable"));
}
