//! Reads absent, empty and wrong values through the views, and writes through constants and builders.
use object_views::{
    ConfigMap, Container, DeploymentCondition, DeploymentSpec, DeploymentStatus, DeploymentStrategy, IntOrString, Pod,
    PodSpec,
};
use serde_json::{Value, json};

#[test]
fn an_absent_field_reads_as_in_kubernetes() {
    let spec = Pod::new(&Value::Null).spec();

    assert!(!spec.is_set());
    assert_eq!(spec.node_name(), "");
    assert!(!spec.host_network());
    assert_eq!(spec.host_users(), None);
    assert_eq!(spec.restart_policy(), "Always");
    assert_eq!(spec.termination_grace_period_seconds(), 30);
    assert!(spec.containers().is_empty());
    assert_eq!(spec.node_selector().get("disk"), None);
}

#[test]
fn a_default_replaces_an_empty_text_but_not_a_zero() {
    let json = json!({"replicas": 0, "strategy": {"type": "", "rollingUpdate": {"maxSurge": 0}}});
    let spec = DeploymentSpec::new(&json);
    let rolling_update = spec.strategy().rolling_update();

    assert_eq!(spec.replicas(), 0);
    assert_eq!(spec.strategy().type_(), DeploymentStrategy::TYPE_ROLLING_UPDATE);
    assert_eq!(rolling_update.max_surge(), IntOrString::Int(0));
    assert_eq!(rolling_update.max_unavailable(), IntOrString::String("25%"));
}

#[test]
fn lists_and_maps_have_typed_items() {
    let json = json!({"args": ["a", "b"], "ports": [{"containerPort": 80}], "resources": {"limits": {"cpu": "1"}}});
    let container = Container::new(&json);

    assert_eq!(container.args().join(" "), "a b");
    assert!(container.args().contains("b") && !container.args().contains(""));
    assert_eq!(container.ports().first().map(|port| port.container_port()), Some(80));
    assert_eq!(
        Vec::from_iter(container.resources().limits().iter()),
        [("cpu", &json!("1"))]
    );
}

#[test]
fn a_checked_view_refuses_a_wrong_type_at_any_depth() {
    let wrong = |json: Value| PodSpec::checked(&json).err().map(|wrong| wrong.to_string());

    let privileged = json!({"containers": [{}, {"securityContext": {"privileged": "true"}}]});
    let expected = "containers[1].securityContext.privileged: expected true or false";
    assert_eq!(wrong(privileged).unwrap(), expected);
    assert_eq!(
        wrong(json!({"nodeSelector": {"a": 1}})).unwrap(),
        "nodeSelector[a]: expected a string"
    );
    assert_eq!(wrong(json!({"volumes": {}})).unwrap(), "volumes: expected a list");
    assert_eq!(
        wrong(json!({"priority": 1.5})).unwrap(),
        "priority: expected an integer"
    );
    assert_eq!(wrong(json!([])).unwrap(), "expected an object");

    assert_eq!(wrong(json!({"volumes": null, "ofALaterRelease": 1})), None);
}

#[test]
fn a_wrong_type_still_counts_as_given() {
    let json = json!({"hostNetwork": "yes"});

    assert!(PodSpec::new(&json).has(PodSpec::HOST_NETWORK));
    assert!(!PodSpec::new(&json).has(PodSpec::HOST_PID));
}

#[test]
fn constants_name_the_fields_of_writes() {
    let mut json = json!({ConfigMap::IMMUTABLE: true});
    json[ConfigMap::BINARY_DATA] = json!({});

    assert_eq!(json, json!({"immutable": true, "binaryData": {}}));
}

#[test]
fn a_builder_keeps_the_unknown_fields_of_what_it_copies() {
    let known = json!({"type": "Available", "status": "False", "ofALaterRelease": 1});
    let condition = DeploymentCondition::new(&known).to_builder().status("True");

    let status = DeploymentStatus::builder().conditions(vec![condition]).build();

    let expected = json!({"type": "Available", "status": "True", "ofALaterRelease": 1});
    assert_eq!(status, json!({"conditions": [expected]}));
}
