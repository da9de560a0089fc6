//! Tests what becomes of a value that Kubernetes refuses: an error, a warning, or an error only with strict validation.
use super::Findings;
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
fn write(stored: Option<&Value>, next: &Value, is_refused: bool) -> Result<Vec<String>, Vec<String>> {
    let written = || {
        let stored = stored.map(|stored| Document::from_value(stored.clone()).unwrap());
        let (next, metadata) = Document::parse(next.to_string().as_bytes())?;
        let replaced = stored.as_ref().map(Document::to_object);
        let mut warnings = validate::call(&next, &metadata, FieldValidation::Strict, replaced.as_ref())?;
        let mut findings = Findings {
            is_refused,
            warnings: &mut warnings,
        };
        findings.of_object(stored.as_ref(), &next)?;
        stored.map_or(Ok(()), |stored| findings.of_change(&stored, &next))?;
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
        let fields = write(None, &manifest, false).unwrap_err();
        assert!(matches!(&fields[..], [one] if one.ends_with(field)), "{fields:?}");
        write(Some(&manifest), &manifest, true).unwrap();
        validate::planned(&Document::from_value(manifest).unwrap()).unwrap();
    }
}

#[test]
fn what_works_gets_one_warning_and_is_refused_only_by_strict_validation() {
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
        let warnings = write(None, &manifest, false).unwrap();
        let is_right = |warning: &str| warning.starts_with(field) && warning.ends_with("Kubernetes refuses this");
        assert!(matches!(&warnings[..], [one] if is_right(one)), "{warnings:?}");
        assert_eq!(write(None, &manifest, true), Err(vec![field.to_owned()]));
        write(Some(&manifest), &manifest, true).unwrap();
    }
}

#[test]
fn a_pod_without_a_node_changes_only_with_a_warning() {
    let (stored, next) = (pod(json!({})), pod(json!({"args": ["a"]})));
    assert_eq!(write(Some(&stored), &next, false).unwrap().len(), 1);
    assert_eq!(
        write(Some(&stored), &next, true),
        Err(vec!["spec.containers".to_owned()])
    );
    assert_eq!(write(Some(&stored), &pod(json!({"image": "j"})), true), Ok(vec![]));
}

#[test]
fn what_go_reads_as_a_zero_is_accepted() {
    let mut blank = object("v1", "ConfigMap", "c", json!({"binaryData": {"a": "yq=="}}));
    blank["metadata"]["annotations"] = json!({"note": null});
    let account = object("v1", "ServiceAccount", "a", json!({"imagePullSecrets": [null]}));
    let class = object("scheduling.k8s.io/v1", "PriorityClass", "zero", json!({}));
    let [blank, account, _] = [blank, account, class].map(|manifest| {
        assert_eq!(write(None, &manifest, true), Ok(vec![]), "{manifest}");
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
    assert_eq!(write(None, &both, true), Ok(vec![expected.to_owned()]));
    let misspelt = scaler(json!({"type": "utilization", "averageUtilization": 50}));
    let patched = crate::admission::document_of(misspelt).unwrap().to_value();
    let field = "spec.metrics[0].resource.target.type".to_owned();
    assert_eq!(write(Some(&both), &patched, false), Err(vec![field]));
}

#[test]
fn a_stored_mistake_hides_no_new_one_and_is_not_listed_beside_it() {
    let selecting = |selector: Value| {
        let mut pod = pod(json!({"env": [{"name": "A=B"}]}));
        pod["spec"]["nodeSelector"] = selector;
        pod
    };
    let [stored, next] = [json!({"a/b/c": ""}), json!({"a/b/c": "", "z/z/z": ""})].map(selecting);
    let mut findings = Findings {
        is_refused: true,
        warnings: &mut Vec::new(),
    };
    let [stored, next] = [stored, next].map(|pod| Document::from_value(pod).unwrap());
    let causes = findings.of_object(Some(&stored), &next).unwrap_err().causes;
    assert!(
        matches!(&causes[..], [one] if one.message.contains("z/z/z")),
        "{causes:?}"
    );
    findings.of_object(Some(&next), &stored).unwrap();
}
