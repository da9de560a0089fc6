//! Tests what becomes of a value that Kubernetes refuses, in a new object and in a stored one.
use super::{broken_by, check};
use crate::{Document, go_types, testing::workload_spec, validate};
use sampan_api::rpc::FieldValidation;
use serde_json::{Value, json};

fn object(version: &str, kind: &str, name: &str, fields: Value) -> Value {
    let mut object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}});
    object
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    object
}

fn pod(more: Value) -> Value {
    let mut container = json!({"name": "c", "image": "i"});
    container
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    object("v1", "Pod", "p", json!({"spec": {"containers": [container]}}))
}

fn deployment(deadline: i64) -> Value {
    let mut spec = workload_spec();
    spec["template"]["spec"]["activeDeadlineSeconds"] = deadline.into();
    object("apps/v1", "Deployment", "d", json!({ "spec": spec }))
}

/// Returns the warnings of a write, or its wrong fields.
fn write(stored: Option<&Value>, next: &Value) -> Result<Vec<String>, Vec<String>> {
    let written = || {
        let stored = stored.map(|stored| Document::from_value(stored.clone()).unwrap());
        let (next, metadata) = Document::parse(next.to_string().as_bytes())?;
        let replaced = stored.as_ref().map(Document::to_object);
        let mut warnings = validate::call(&next, &metadata, FieldValidation::Strict, replaced.as_ref())?;
        warnings.extend(check(stored.as_ref(), &next)?);
        Ok(warnings)
    };
    written().map_err(|error: sampan_api::ApiError| error.causes.into_iter().map(|cause| cause.field).collect())
}

#[test]
fn what_cannot_work_is_refused_but_stays_writable_and_gets_its_pods() {
    let rights = json!({"securityContext": {"privileged": true, "allowPrivilegeEscalation": false}});
    let variable = json!({"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s"}}}]});
    for (manifest, field) in [
        (deployment(0), "activeDeadlineSeconds"),
        (pod(rights), "allowPrivilegeEscalation"),
        (
            pod(json!({"readinessProbe": {"httpGet": {"path": "/"}}})),
            "httpGet.port",
        ),
        (
            pod(json!({"resources": {"limits": {"Memory": "16Mi"}}})),
            "limits[Memory]",
        ),
        (pod(variable), "secretKeyRef.key"),
        (object("v1", "Service", "s", json!({})), "spec.ports"),
    ] {
        let fields = write(None, &manifest).unwrap_err();
        assert!(matches!(&fields[..], [one] if one.ends_with(field)), "{fields:?}");
        write(Some(&manifest), &manifest).unwrap();
        validate::planned(&Document::from_value(manifest).unwrap()).unwrap();
    }
}

#[test]
fn what_kubernetes_refuses_is_refused_but_stays_writable() {
    let mut selecting = pod(json!({}));
    selecting["spec"]["nodeSelector"] = json!({"a/b/c": "d"});
    let tls = json!({"type": "kubernetes.io/tls", "data": {"tls.crt": "YQ=="}});
    for (manifest, field) in [
        (deployment(3600), "spec.template.spec.activeDeadlineSeconds"),
        (object("v1", "Namespace", "team.shop", json!({})), "metadata.name"),
        (object("v1", "Secret", "s", tls), "data[tls.key]"),
        (pod(json!({"env": [{"name": "A=B"}]})), "spec.containers[0].env[0].name"),
        (selecting, "spec.nodeSelector"),
        (
            object(
                "v1",
                "ConfigMap",
                "c",
                json!({"data": {"a": "a".repeat(1 << 20), "b": "b"}}),
            ),
            "data",
        ),
    ] {
        assert_eq!(write(None, &manifest), Err(vec![field.to_owned()]));

        let mut labelled = manifest.clone();
        labelled["metadata"]["labels"] = json!({"a": "b"});
        let warnings = write(Some(&manifest), &labelled).unwrap();
        assert!(
            warnings.iter().any(|warning| warning.starts_with(field)),
            "{warnings:?}"
        );

        let stored = Document::from_value(manifest).unwrap();
        validate::planned(&stored).unwrap();
        let causes = broken_by(&stored.to_object());
        assert!(matches!(&causes[..], [one] if one.field == field), "{causes:?}");
    }
}

#[test]
fn an_autoscaler_may_go_down_to_zero_with_any_metric() {
    let scaled = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"});
    let spec = json!({"spec": {"scaleTargetRef": scaled, "minReplicas": 0, "maxReplicas": 2}});
    assert_eq!(
        write(None, &object("autoscaling/v2", "HorizontalPodAutoscaler", "a", spec)),
        Ok(vec![])
    );
}

#[test]
fn a_policy_of_a_cni_plugin_is_refused_but_a_stored_one_can_lose_its_finalizers() {
    let policy = |version: &str, kind: &str, priority: i64| {
        Document::from_value(object(version, kind, "deny", json!({"spec": {"priority": priority}}))).unwrap()
    };
    for (version, kind) in [
        ("policy.networking.k8s.io/v1alpha1", "AdminNetworkPolicy"),
        ("cilium.io/v2", "CiliumClusterwideNetworkPolicy"),
        ("crd.projectcalico.org/v1", "GlobalNetworkPolicy"),
        ("crd.antrea.io/v1beta1", "NetworkPolicy"),
    ] {
        let mut stored = policy(version, kind, 1);
        let causes = check(None, &stored).unwrap_err().causes;
        assert!(causes[0].message.contains("use a NetworkPolicy"), "{causes:?}");
        assert_eq!(broken_by(&stored.to_object()), causes);

        stored.metadata.finalizers.push("example.com/hold".to_owned());
        check(Some(&stored), &policy(version, kind, 1)).unwrap();
        check(Some(&stored), &policy(version, kind, 2)).unwrap_err();
    }
    check(None, &policy("example.com/v1", "NetworkPolicy", 1)).unwrap();
}

#[test]
fn metadata_that_would_restrict_nothing_is_refused() {
    for (kind, list, key) in [
        (
            "Namespace",
            "annotations",
            "scheduler.alpha.kubernetes.io/node-selector",
        ),
        ("Namespace", "annotations", "pod-security.kubernetes.io/enforce"),
        ("Namespace", "labels", "pod-security.kubernetes.io/enforced"),
        ("ConfigMap", "annotations", "wasm.sampan.dev/allowed-hosts"),
    ] {
        let mut manifest = object("v1", kind, "a", json!({}));
        manifest["metadata"][list] = json!({key: "restricted"});
        assert_eq!(write(None, &manifest), Err(vec![format!("metadata.{list}[{key}]")]));
        write(Some(&manifest), &manifest).unwrap();
    }

    let mut unrestricted = object("v1", "Namespace", "a", json!({}));
    unrestricted["metadata"]["annotations"] = json!({"openshift.io/node-selector": ""});
    assert_eq!(write(None, &unrestricted), Ok(vec![]));
}

#[test]
fn a_restriction_of_clients_in_the_wrong_place_is_refused() {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let ingress = object(
        "networking.k8s.io/v1",
        "Ingress",
        "a",
        json!({"spec": {"defaultBackend": backend}}),
    );
    let service = object(
        "v1",
        "Service",
        "a",
        json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
    );
    for (manifest, key) in [
        (&ingress, "auth-url"),
        (&ingress, "nginx.ingress.kubernetes.io.auth-url"),
        (&ingress, "service.beta.kubernetes.io/load-balancer-source-ranges"),
        (&service, "nginx.ingress.kubernetes.io/whitelist-source-range"),
    ] {
        let mut manifest = manifest.clone();
        manifest["metadata"]["annotations"] = json!({key: "192.0.2.0/24"});
        assert_eq!(
            write(None, &manifest),
            Err(vec![format!("metadata.annotations[{key}]")])
        );
    }
}

#[test]
fn what_go_reads_as_a_zero_is_accepted() {
    let mut blank = object("v1", "ConfigMap", "c", json!({"binaryData": {"a": "yq=="}}));
    blank["metadata"]["annotations"] = json!({"note": null});
    let account = object("v1", "ServiceAccount", "a", json!({"imagePullSecrets": [null]}));
    let class = object("scheduling.k8s.io/v1", "PriorityClass", "zero", json!({}));
    let [blank, account, _] = [blank, account, class].map(|manifest| {
        assert_eq!(write(None, &manifest), Ok(vec![]), "{manifest}");
        let (mut document, _) = Document::parse(manifest.to_string().as_bytes()).unwrap();
        go_types::normalize(None, &mut document);
        document
    });
    assert_eq!(blank.metadata.annotations["note"], "");
    let patched = Document::from_value(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": null}}}));
    assert_eq!(patched.unwrap().metadata.labels["a"], "");
    assert_eq!(blank["binaryData"]["a"], "yg==");
    assert_eq!(account["imagePullSecrets"], json!([{}]));
}

#[test]
fn a_target_may_have_an_amount_without_effect_but_no_unknown_type() {
    let scaler = |target: Value| {
        let metric = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
        let scaled = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"});
        let spec = json!({"scaleTargetRef": scaled, "maxReplicas": 2, "metrics": [metric]});
        object(
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            "a",
            json!({ "spec": spec }),
        )
    };
    let both = scaler(json!({"type": "Utilization", "averageUtilization": 50, "value": 1}));
    let expected = "spec.metrics[0].resource.target.value: has no effect in a metric of the type Resource";
    assert_eq!(write(None, &both), Ok(vec![expected.to_owned()]));
    let misspelt = scaler(json!({"type": "utilization", "averageUtilization": 50}));
    let patched = crate::admission::document_of(misspelt).unwrap().to_value();
    let field = "spec.metrics[0].resource.target.type".to_owned();
    assert_eq!(write(Some(&both), &patched), Err(vec![field]));
}

#[test]
fn a_stored_mistake_hides_no_new_one_and_is_not_listed_beside_it() {
    let selecting = |selector: Value| {
        let mut pod = pod(json!({"env": [{"name": "A=B"}]}));
        pod["spec"]["nodeSelector"] = selector;
        pod
    };
    let [stored, next] = [json!({"a/b/c": ""}), json!({"a/b/c": "", "z/z/z": ""})].map(selecting);
    let [stored, next] = [stored, next].map(|pod| Document::from_value(pod).unwrap());
    let causes = check(Some(&stored), &next).unwrap_err().causes;
    assert!(
        matches!(&causes[..], [one] if one.message.contains("z/z/z")),
        "{causes:?}"
    );
    check(Some(&next), &stored).unwrap();
}
