//! Tests of the conversion of whole objects.
use super::*;

#[test]
fn every_type_of_metric_survives_version_1() {
    let metric = json!({"name": "load", "selector": {"matchLabels": {"a": "b"}}});
    let (average, whole) = (
        json!({"type": "AverageValue", "averageValue": "2"}),
        json!({"type": "Value", "value": "3"}),
    );
    let percent = |percent: u32| json!({"type": "Utilization", "averageUtilization": percent});
    let stored = json!({"apiVersion": STORED_VERSION, "metadata": {"annotations": {"own": "x"}},
        "spec": {"behavior": {"scaleUp": {"policies": [{"periodSeconds": 5}]}}, "metrics": [
            {"type": "Pods", "pods": {"metric": metric, "target": average}},
            {"type": "Object", "object": {"metric": metric, "describedObject": {"kind": "Service"}, "target": average}},
            {"type": "External", "external": {"metric": metric, "target": whole}},
            {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "c", "target": percent(9)}},
            {"type": "Resource", "resource": {"name": "cpu", "target": percent(50)}}]},
        "status": {"currentReplicas": 1, "desiredReplicas": 2, "conditions": [{"type": "AbleToScale"}], "currentMetrics": [
            {"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 70, "averageValue": "7m"}}}]}});
    let mut object = stored.clone();
    from_stored(&mut object);
    assert_eq!(object["spec"], json!({"targetCPUUtilizationPercentage": 50}));
    assert_eq!(object["status"]["currentCPUUtilizationPercentage"], 70);
    let annotation = |name: &str| {
        let text = object["metadata"]["annotations"][format!("{ANNOTATION_PREFIX}{name}")].as_str();
        serde_json::from_str::<Value>(text.unwrap()).unwrap()
    };
    assert_eq!(
        annotation("metrics")[2]["external"],
        json!({"metricName": "load", "metricSelector": {"matchLabels": {"a": "b"}}, "targetValue": "3"})
    );
    assert_eq!(annotation("behavior")["ScaleUp"]["Policies"][0]["PeriodSeconds"], 5);
    assert!(to_stored(&mut object).is_ok());
    assert_eq!(object, stored);
}

#[test]
fn malformed_annotations_and_fields_of_version_2_are_refused() {
    let annotated =
        |text: &str| json!({"metadata": {"annotations": {"autoscaling.alpha.kubernetes.io/metrics": text}}});
    for mut object in [annotated("["), annotated("7"), json!({"spec": {"metrics": [{}]}})] {
        assert!(to_stored(&mut object).is_err(), "{object}");
    }
    for mut object in [annotated(r#"[1, {"pods": 2}]"#), json!({"metadata": 1, "spec": []})] {
        assert!(
            to_stored(&mut object).is_ok(),
            "the server checks the types of {object}"
        );
    }
}

#[test]
fn metrics_keep_their_order_through_version_1() {
    let metric = |name| json!({"type": "Resource", "resource": {"name": name, "target": {"type": "Utilization", "averageUtilization": 50}}});
    for metrics in [["cpu", "memory"], ["memory", "cpu"]].map(|names| json!(names.map(metric))) {
        let mut object = json!({"metadata": {}, "spec": {"metrics": metrics}});
        from_stored(&mut object);
        assert!(to_stored(&mut object).is_ok());
        assert_eq!(object["spec"]["metrics"], metrics);
        assert_eq!(object["metadata"]["annotations"], json!({}));
    }
}
