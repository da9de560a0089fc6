//! OpenAPI and protobuf bodies, as kubectl uses them.
use crate::kubernetes_api::clients::control_plane;
use harness::test_server::NGINX;
use serde_json::json;

#[test]
fn kubectl_explains_validates_and_merges_by_openapi() {
    let Some((server, kubectl)) = control_plane() else {
        return;
    };
    let words = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let description = "The scheduler that chooses the node. Default: \"default-scheduler\"";
    let field = "explain deployment.spec.template.spec.schedulerName";
    assert!(words(server.ok(field)).contains(description));
    // The second form reads /openapi/v2 as protobuf.
    for args in [field.to_owned(), format!("{field} -o plaintext-openapiv2")] {
        let text = words(kubectl.ok(&args));
        assert!(text.contains(description), "{text}");
    }
    assert!(
        kubectl
            .ok("explain events --api-version events.k8s.io/v1")
            .contains("regarding\t<ObjectReference>")
    );
    assert!(
        kubectl
            .ok("explain plugins --recursive")
            .contains("metadata\t<ObjectMeta>")
    );

    let error = kubectl.refused("apply -f -", &NGINX.replace("replicas", "replicsa"));
    assert!(
        error.contains("Error from server") && error.contains("replicsa"),
        "{error}"
    );
    kubectl.ok_with("apply -f -", NGINX);
    // A container of another writer survives only if kubectl knows the list's key.
    let path = "/apis/apps/v1/namespaces/default/deployments/nginx-deployment";
    let other = json!({"spec": {"template": {"spec": {"containers": [{"name": "other", "image": "other:1"}]}}}});
    kubectl.patch(path, "strategic-merge-patch+json", &other).is(200);
    let done = kubectl.feed("apply -f -", &NGINX.replace("image: nginx", "image: new"));
    assert_eq!((done.code, &*done.err), (0, ""));
    let images = kubectl.ok("get deploy nginx-deployment -o jsonpath={.spec.template.spec.containers[*].image}");
    assert!(images.contains("other:1") && images.contains("new"), "{images}");
}

#[test]
fn kubectl_creates_objects_from_protobuf() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    let done = kubectl.feed("create deployment web --image nginx --replicas 0 --port 80 -v=8", "");
    assert!(
        done.code == 0 && done.err.contains("Content-Type: application/vnd.kubernetes.protobuf"),
        "{done:?}"
    );
    assert_eq!(kubectl.ok("get deploy web -o jsonpath={.spec.replicas}"), "0");
    for args in [
        "namespace team",
        "secret generic s --from-literal a=b",
        "configmap c --from-literal a=",
        "serviceaccount a",
        "service clusterip web --tcp 80:http",
        "job j --image busybox -- true",
        "cronjob c --image busybox --schedule @daily",
        "ingress i --rule a.example/*=web:80",
        "quota q --hard cpu=1500m",
        "poddisruptionbudget p --selector app=web --min-available 0",
        "priorityclass p --value 0",
    ] {
        let done = kubectl.feed(&format!("create {args}"), "");
        assert_eq!((done.code, &*done.err), (0, ""), "{args}");
    }
    assert_eq!(kubectl.ok("get secret s -o jsonpath={.data.a}"), "Yg==");
    assert_eq!(
        kubectl.ok("get svc web -o jsonpath={.spec.ports[0].targetPort}"),
        "http"
    );
    assert_eq!(kubectl.ok("get pdb p -o jsonpath={.spec.minAvailable}"), "0");
}

#[test]
fn kubectl_explains_custom_kinds() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    let size =
        json!({"type": "integer", "description": "The widget's size.", "minimum": 1, "enum": [1, 2], "default": 1});
    let spec = json!({"type": "object", "properties": {"size": size, "notes": {"type": "array", "nullable": true, "items": {"type": "string"}}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]},
    });
    kubectl.ok_with("apply -f -", &definition.to_string());
    for format in ["plaintext", "plaintext-openapiv2"] {
        kubectl.until(&format!("explain widgets.spec -o {format}"), |text| {
            text.contains("The widget's size.")
        });
    }
    assert!(kubectl.ok("explain widgets.metadata").contains("creationTimestamp"));
    kubectl.ok("delete crd widgets.example.com");
    assert!(!kubectl.get("/openapi/v2").body.contains("com.example.v1.Widget"));
    assert_eq!(kubectl.get("/openapi/v3/apis/example.com/v1").code, 404);
}

#[test]
fn yaml_at_and_beyond_the_limit_of_nesting_fits_the_stack_of_a_server() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    let path = "/apis/apps/v1/namespaces/default/controllerrevisions/a?fieldManager=test";
    let headers = ["Content-Type: application/apply-patch+yaml", "Accept: application/yaml"];
    let apply = |open: &str, close: &str, depth: usize| {
        let head = "apiVersion: apps/v1\nkind: ControllerRevision\nmetadata: {name: a}\nrevision: 1";
        let text = format!(
            "{head}\ndata:\n {}{{a: b}}{}\n",
            open.repeat(depth),
            close.repeat(depth)
        );
        kubectl.http("PATCH", path, &headers, &text)
    };

    let stored = apply("{a: ", "}", 90);
    assert_eq!(stored.code, 201, "{stored:?}");
    for (open, close) in [("{a: ", "}"), ("- ", ""), ("{<<: ", "}")] {
        let refused = apply(open, close, 101);
        assert!(
            refused.code == 400 && refused.body.contains("at most 100 deep"),
            "{refused:?}"
        );
    }
}
