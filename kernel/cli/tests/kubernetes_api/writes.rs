//! Writes, subresources and their errors, request by request.
use crate::kubernetes_api::clients::{Clients, control_plane, send};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const MERGE: &str = "merge-patch+json";

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

#[test]
fn errors_have_the_words_of_kubernetes() {
    let Some((_server, api)) = control_plane() else { return };
    let path = format!("{MAPS}/a");
    assert_eq!(api.get(&path).message(404), "configmaps \"a\" not found");
    let tried = api.post(&format!("{MAPS}?dryRun=All"), &named("a")).is(201)["metadata"].take();
    assert!(tried["uid"].is_string() && tried["creationTimestamp"].is_string());
    let mut old = api.post(MAPS, &named("a")).is(201);
    assert_eq!(
        api.post(MAPS, &named("a")).message(409),
        "configmaps \"a\" already exists"
    );
    api.patch(&path, MERGE, &json!({"data": {"a": "1"}})).is(200);
    old["data"] = json!({"a": "2"});
    assert!(
        api.put(&path, &old)
            .message(409)
            .contains("the object has been modified")
    );
    assert!(
        api.put(&path, &named("b"))
            .message(400)
            .contains("does not match the name on the URL")
    );
    let elsewhere = json!({"metadata": {"name": "b", "namespace": "kube-system"}});
    assert!(
        api.post(MAPS, &elsewhere)
            .message(400)
            .contains("does not match the namespace")
    );
    assert_eq!(
        api.post(MAPS, &json!({"kind": "Secret", "metadata": {"name": "b"}}))
            .code,
        400
    );
    assert_eq!(api.post(&format!("{MAPS}?dryRun=yes"), &named("b")).code, 422);
    let pod = json!({"metadata": {"name": "x"}, "spec": {"containers": [{"name": "c"}]}});
    let invalid = api.post(PODS, &pod).is(422);
    assert_eq!(
        invalid["message"],
        "Pod \"x\" is invalid: spec.containers[0].image: Required value"
    );

    let typo = json!({"dta": {}});
    let strict = api
        .patch(&format!("{path}?fieldValidation=Strict"), MERGE, &typo)
        .message(400);
    assert!(
        strict.ends_with("strict decoding error: unknown field \"dta\""),
        "{strict}"
    );
    let twice = r#"{"metadata": {"name": "b"}, "data": {"a": "1", "a": "2"}}"#;
    let strict = api.http("POST", &format!("{MAPS}?fieldValidation=Strict"), &[], twice);
    assert_eq!(strict.message(400), "strict decoding error: duplicate field \"data.a\"");
    let warned = api.patch(&path, MERGE, &typo);
    assert!(
        warned.head.contains(r#"warning: 299 - "unknown field \"dta\"""#),
        "{warned:?}"
    );
}

#[test]
fn bad_bodies_are_refused() {
    let Some((_server, api)) = control_plane() else { return };
    let post = |media_type: &str, body: &str| {
        api.http("POST", MAPS, &[&format!("Content-Type: {media_type}")], body)
            .code
    };
    assert_eq!(post("application/yaml", "metadata:\n  name: a\n"), 201);
    let twice = r#"{"metadata": {"name": "x"}, "metadata": {"name": "y", "n\u0061me": "last"}}"#;
    assert_eq!(api.http("POST", MAPS, &[], twice).is(201)["metadata"]["name"], "last");
    assert_eq!(post("text/plain", "{}"), 415);
    assert_eq!(post("application/json", "[]"), 400);
    let deep = format!(
        r#"{{"metadata":{{"name":"b"}},"x":{}{}}}"#,
        "[".repeat(100_000),
        "]".repeat(100_000)
    );
    assert_eq!(post("application/json", &deep), 400);
    assert_eq!(post("application/yaml", &format!("x: {}", "[".repeat(100_000))), 400);
    let aliases = (1..30).map(|level| format!("a{level}: &a{level} [*a{0}, *a{0}]\n", level - 1));
    assert_eq!(
        post(
            "application/yaml",
            &format!("a0: &a0 x\n{}", String::from_iter(aliases))
        ),
        400
    );
    // Only the length is too large: a client that is still sending may not get to read the response.
    let mut large = api.curl(MAPS);
    large.arg("--http1.1");
    assert_eq!(send(large, "POST", &["Content-Length: 3145729"], b"{}").code, 413);
    let mut unannounced = api.curl(MAPS);
    unannounced.arg("--http1.1");
    let body = vec![b' '; (3 << 20) + 1];
    assert_eq!(
        send(unannounced, "POST", &["Transfer-Encoding: chunked"], &body).code,
        413
    );
}

#[test]
fn deletions_follow_their_options() {
    let Some((_server, api)) = control_plane() else { return };
    let delete = |path: &str, options: Value| api.http("DELETE", path, &[], &options.to_string());
    let (path, uid) = (
        format!("{MAPS}/a"),
        api.post(MAPS, &named("a")).is(201)["metadata"]["uid"].take(),
    );
    assert_eq!(delete(&path, json!({"preconditions": {"uid": "other"}})).code, 409);
    assert_eq!(
        delete(&path, json!({"preconditions": {"uid": "other"}, "dryRun": ["All"]})).code,
        409
    );
    assert_eq!(
        delete(&path, json!({"propagationPolicy": "Orphan", "orphanDependents": true})).code,
        422
    );
    delete(&path, json!({"dryRun": ["All"]})).is(200);
    assert_eq!(delete(&path, json!({})).is(200)["details"]["uid"], uid);

    for (name, finalizers) in [("b", json!([])), ("c", json!(["example.com/keep"]))] {
        let metadata = json!({"name": name, "labels": {"a": "b"}, "finalizers": finalizers});
        api.post(MAPS, &json!({"metadata": metadata})).is(201);
    }
    api.post(MAPS, &named("d")).is(201);
    let deleted = delete(&format!("{MAPS}?labelSelector=a"), json!({})).is(200);
    assert_eq!(deleted["items"].as_array().unwrap().len(), 2);
    let codes = ["b", "c", "d"].map(|name| api.get(&format!("{MAPS}/{name}")).code);
    assert_eq!(codes, [404, 200, 200]);

    let held = json!({"metadata": {"name": "held", "finalizers": ["example.com/keep"]}});
    api.post("/api/v1/namespaces", &named("shop")).is(201);
    api.post("/api/v1/namespaces/shop/configmaps", &held).is(201);
    assert!(delete("/api/v1/namespaces/shop", json!({})).is(200)["metadata"]["deletionTimestamp"].is_string());
    let refused = api.post("/api/v1/namespaces/shop/configmaps", &named("late")).is(403);
    assert_eq!(refused["details"]["causes"][0]["reason"], "NamespaceTerminating");
    api.put("/api/v1/namespaces/shop/finalize", &named("shop")).is(200);
    assert_eq!(api.get("/api/v1/namespaces/shop").code, 404);
}

/// Binds the pod `p` to the node `n`. A refused Binding changes nothing.
fn bind_with_metadata(api: &Clients) {
    for (rack, code) in [("not a label", 422), ("first", 201), ("second", 409)] {
        let metadata = json!({"labels": {"rack": rack}, "annotations": {"c": "d", "sampan.dev/e": "f"}});
        let binding = json!({"metadata": metadata, "target": {"name": "n"}});
        api.post(&format!("{PODS}/p/binding"), &binding).is(code);
    }
    let pod = api.get(&format!("{PODS}/p")).is(200);
    assert_eq!(pod["spec"]["nodeName"], "n");
    assert_eq!(pod["metadata"]["labels"], json!({"rack": "first"}));
    assert_eq!(pod["metadata"]["annotations"], json!({"a": "b", "c": "d"}));
}

#[test]
fn subresources_change_only_their_part() {
    let Some((_server, api)) = control_plane() else { return };
    let spec = json!({"schedulerName": "none", "containers": [{"name": "c", "image": "c:1"}]});
    api.post(PODS, &json!({"metadata": {"name": "p"}, "spec": spec}))
        .is(201);
    let patch = json!({"metadata": {"annotations": {"a": "b"}}, "spec": {"activeDeadlineSeconds": 5}, "status": {"message": "m"}});
    let pod = api.patch(&format!("{PODS}/p/status"), MERGE, &patch).is(200);
    assert_eq!(
        (&pod["status"]["message"], &pod["metadata"]["annotations"]["a"]),
        (&json!("m"), &json!("b"))
    );
    assert!(pod["spec"]["activeDeadlineSeconds"].is_null());
    let pod = api
        .patch(&format!("{PODS}/p"), MERGE, &json!({"status": {"message": "other"}}))
        .is(200);
    assert_eq!(pod["status"]["message"], "m");

    api.post("/api/v1/nodes", &named("n")).is(201);
    let status = json!({"allocatable": {"cpu": "1", "memory": "1Gi", "pods": "9"}, "conditions": [{"type": "Ready", "status": "True"}]});
    api.patch("/api/v1/nodes/n/status", MERGE, &json!({"status": status}))
        .is(200);
    bind_with_metadata(&api);
    api.post(
        &format!("{PODS}/p/eviction"),
        &json!({"deleteOptions": {"gracePeriodSeconds": 0}}),
    )
    .is(201);
    assert_eq!(api.get(&format!("{PODS}/p")).code, 404);

    let sets = "/apis/apps/v1/namespaces/default/replicasets";
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": spec});
    let set = json!({"replicas": 2, "selector": {"matchLabels": {"a": "b"}}, "template": template});
    api.post(sets, &json!({"metadata": {"name": "r"}, "spec": set})).is(201);
    let scale = format!("{sets}/r/scale");
    assert_eq!(api.get(&scale).is(200)["status"]["selector"], "a=b");
    let table = api.ok("get replicaset r --subresource=scale");
    assert!(
        table.starts_with("NAME   DESIRED   AVAILABLE   AGE\nr      2 "),
        "{table}"
    );
    assert_eq!(api.put(&scale, &json!({"spec": {"replicas": -1}})).code, 422);
    assert_eq!(
        api.put(&scale, &json!({"metadata": {"resourceVersion": "1"}})).code,
        409
    );
    assert_eq!(api.put(&scale, &json!({"spec": {}})).is(200)["kind"], "Scale");
    assert_eq!(api.get(&format!("{sets}/r")).is(200)["spec"]["replicas"], 0);
}

#[test]
fn events_are_served_in_both_groups() {
    let Some((_server, api)) = control_plane() else { return };
    let events = "/apis/events.k8s.io/v1/namespaces/default/events";
    let event = json!({"metadata": {"name": "e"}, "regarding": {"name": "p"}, "note": "first"});
    assert_eq!(api.put(&format!("{events}/e"), &event).is(201)["note"], "first");
    api.patch(
        &format!("{events}/e"),
        "strategic-merge-patch+json",
        &json!({"note": "second"}),
    )
    .is(200);
    assert_eq!(
        api.get("/api/v1/namespaces/default/events/e").is(200)["message"],
        "second"
    );
    let found = api.get(&format!("{events}?fieldSelector=regarding.name%3Dp")).is(200);
    assert!(
        found["items"][0]["note"] == "second" && found["items"][0]["kind"].is_null(),
        "{found}"
    );
}

#[test]
fn managers_apply_their_own_parts_of_a_status() {
    let Some((_server, api)) = control_plane() else { return };
    let spec = json!({"schedulerName": "none", "containers": [{"name": "c", "image": "c:1"}]});
    api.post(PODS, &json!({"metadata": {"name": "p"}, "spec": spec}))
        .is(201);
    let apply = |query: &str, conditions: Value| {
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "status": {"conditions": conditions}});
        api.patch(
            &format!("{PODS}/p/status?fieldManager={query}"),
            "apply-patch+yaml",
            &pod,
        )
    };
    let condition = |name: &str, status: &str| json!([{"type": name, "status": status}]);
    apply("a", condition("A", "True")).is(200);
    let both = apply("b", condition("B", "True")).is(200);
    assert_eq!(both["status"]["conditions"].as_array().unwrap().len(), 2);
    assert_eq!(both["metadata"]["managedFields"][0]["subresource"], "status");
    assert_eq!(apply("b", condition("B", "True")).is(200), both);
    let conflict = apply("b", condition("A", "False")).message(409);
    assert_eq!(
        conflict,
        r#"Apply failed with 1 conflict: conflict with "a": .status.conditions[type="A"].status"#
    );
    let forced = apply("b&force=true", condition("A", "False")).is(200);
    assert_eq!(
        forced["status"],
        json!({"phase": "Pending", "qosClass": "BestEffort", "conditions": condition("A", "False")})
    );
}
