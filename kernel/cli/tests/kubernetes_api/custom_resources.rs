//! Custom resources through kubectl.
use crate::kubernetes_api::clients::{Clients, control_plane};
use harness::test_server::TestServer;
use serde_json::{Value, json};

const DEFINITION: &str = "\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size, labelSelectorPath: .status.pods}
    selectableFields: [{jsonPath: .spec.color}]
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size}]
    schema: &schema
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              color: {type: string}
              size: {type: integer, default: 1, x-kubernetes-validations: [{rule: self <= 5, message: too many}]}
          status: {type: object, properties: {size: {type: integer}, pods: {type: string}}}
  - {name: v1alpha1, served: true, storage: false, schema: *schema}
";

const WIDGET: &str = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}, spec: {color: red}}";

#[test]
fn kubectl_manages_custom_resources() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    kubectl.ok_with("apply --validate=false -f -", DEFINITION);
    kubectl.ok("wait crd/widgets.example.com --for condition=Established");
    let widget = format!("---\n{WIDGET}");
    for word in ["created", "unchanged"] {
        let applied = kubectl.ok_with("apply --validate=false -f -", &widget);
        assert_eq!(applied, format!("widget.example.com/a {word}\n"));
    }
    kubectl.ok_with("apply --validate=false --server-side -f -", &widget);
    kubectl.ok("scale wd/a --replicas 3");
    assert!(kubectl.refused("scale wd/a --replicas 6", "").contains("too many"));
    assert_eq!(
        kubectl.ok("get wd --field-selector spec.color=red"),
        "NAME   SIZE\na      3\n"
    );
    assert_eq!(kubectl.ok("get wd --field-selector spec.color=blue -o name"), "");
    kubectl.ok(r#"patch wd/a --subresource status --type merge -p {"status":{"size":2,"pods":"app=a"}}"#);
    let path = "/apis/example.com/v1/namespaces/default/widgets/a";
    let scale = kubectl.get(&format!("{path}/scale")).is(200);
    assert_eq!(scale["spec"], json!({"replicas": 3}));
    assert_eq!(scale["status"], json!({"replicas": 2, "selector": "app=a"}));
    let older = "get widgets.v1alpha1.example.com a -o jsonpath={.apiVersion},{.metadata.generation}";
    assert_eq!(kubectl.ok(older), "example.com/v1alpha1,2");
    kubectl
        .get(&format!("{}/status", path.replace("v1", "v1alpha1")))
        .is(404);
    kubectl.patch(path, "strategic-merge-patch+json", &json!({})).is(415);
    let missing = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "ab"}});
    kubectl.put(&format!("{path}b"), &missing).is(404);
    let hash = |version: &str| {
        kubectl.get(&format!("/apis/example.com/{version}")).is(200)["resources"][0]["storageVersionHash"].take()
    };
    assert_eq!([hash("v1"), hash("v1alpha1")], ["gIwvi5rymmg="; 2]);
    let odd = json!({"spec": {"colour": "red"}});
    let strict = kubectl.patch(&format!("{path}?fieldValidation=Strict"), "merge-patch+json", &odd);
    assert!(strict.message(400).contains("unknown field \"spec.colour\""));
    kubectl.ok("delete crd widgets.example.com");
    kubectl.get(path).is(404);
}

#[test]
fn each_request_for_a_deprecated_version_gets_one_warning() {
    let Some((server, kubectl)) = control_plane() else {
        return;
    };
    let deprecated = DEFINITION.replace("storage: false", "storage: false, deprecated: true");
    assert_eq!(server.feed("apply -f -", &deprecated).code, 0);
    let path = "/apis/example.com/v1alpha1/namespaces/default/widgets";
    let widget = json!({"apiVersion": "example.com/v1alpha1", "kind": "Widget", "metadata": {"name": "a"}});

    for reply in [
        kubectl.post(path, &widget),
        kubectl.get(path),
        kubectl.get(&format!("{path}/a")),
        kubectl.http("DELETE", &format!("{path}/a"), &[], ""),
    ] {
        let warning = "warning: 299 - \"example.com/v1alpha1 widget is deprecated; use example.com/v1 widget\"";
        assert_eq!(reply.head.matches(warning).count(), 1, "{reply:?}");
    }
    assert!(!kubectl.get(&path.replace("v1alpha1", "v1")).head.contains("warning"));
}

#[test]
fn the_audit_log_has_the_code_that_the_client_gets() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("audit.log");
    let server = TestServer::with(dir, &["--no-agent", "--audit-log", log.to_str().unwrap()]);
    let Some(kubectl) = Clients::of(&server) else { return };
    assert_eq!(server.feed("apply -f -", DEFINITION).code, 0);
    let path = "/apis/example.com/v1/namespaces/default/widgets";
    let widget =
        |spec| json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}, "spec": spec});

    kubectl.post(path, &widget(json!({"size": 6}))).is(422);
    let strict = format!("{path}?fieldValidation=Strict");
    kubectl.post(&strict, &widget(json!({"colour": "red"}))).is(400);

    let codes = || {
        let text = std::fs::read_to_string(&log).unwrap();
        let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let events = events.filter(|event| event["objectRef"]["resource"] == "widgets");
        Vec::from_iter(events.map(|event| event["responseStatus"]["code"].clone()))
    };
    server.until("version", |_| codes().len() >= 2);
    assert_eq!(codes(), [422, 400]);
}
