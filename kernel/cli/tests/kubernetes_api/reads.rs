//! Discovery, lists, Tables and watches, request by request.
use crate::kubernetes_api::clients::{Clients, control_plane, finish, send};
use harness::test_server::TestServer;
use serde_json::{Value, json};
use std::{net::TcpListener, time::Duration};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const TABLE: &str = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

fn create(api: &Clients, name: &str) -> Value {
    let map = json!({"metadata": {"name": name, "labels": {"test": "reads"}}, "data": {"a": "1"}});
    api.post(MAPS, &map).is(201)
}

fn revision(object: &Value) -> &str {
    object["metadata"]["resourceVersion"].as_str().unwrap()
}

fn names(list: &Value) -> Vec<&str> {
    let items = list["items"].as_array().unwrap().iter();
    items.map(|item| item["metadata"]["name"].as_str().unwrap()).collect()
}

#[test]
fn only_health_and_version_need_no_credentials() {
    let Some((_server, api)) = control_plane() else { return };
    let anonymous = |path: &str, headers: &[&str]| send(api.anonymous_curl(path), "GET", headers, b"");
    assert_eq!(anonymous("/version", &[]).is(200)["major"], "1");
    assert_eq!(anonymous("/readyz", &[]).body, "ok");
    let claims = [
        "X-Remote-User: admin",
        "X-Remote-Group: system:masters",
        "Impersonate-Group: system:masters",
    ];
    for path in ["/api", "/apis/apps/v1", "/metrics", MAPS, "/apis/example.com/v1/things"] {
        assert_eq!(anonymous(path, &claims).message(401), "Unauthorized", "{path}");
        assert_eq!(anonymous(path, &["Authorization: Bearer a.b.c"]).code, 401, "{path}");
    }
    // A parser would refuse this body with 400.
    let headers = ["Authorization: Bearer a.b.c", "Content-Type: application/yaml"];
    assert_eq!(send(api.anonymous_curl(MAPS), "POST", &headers, b"a: [").code, 401);
    assert!(api.get("/metrics").body.contains("sampan_revision"));
    assert!(
        anonymous("/readyz?verbose", &[])
            .body
            .contains("[+]etcd-readiness ok\n")
    );
    assert_eq!(anonymous("/livez/etcd", &[]).body, "ok");
    assert_eq!(anonymous("/livez/ping", &["Authorization: Bearer a.b.c"]).body, "ok");
    for path in ["/version", "/livez/ping", "/readyz", "/healthz"] {
        assert!(api.get(path).head.contains("x-kubernetes-pf-flowschema-uid"), "{path}");
    }
    for (path, text) in [
        ("/", "\"/apis/apps/v1\""),
        ("/statusz", "Binary version: 1."),
        ("/flagz", "\nno-agent=true\n"),
        (
            "/metrics/slis",
            "kubernetes_healthcheck{name=\"etcd\",type=\"healthz\"} 1",
        ),
    ] {
        assert!(api.get(path).body.contains(text), "{path}");
        assert_eq!(api.http("GET", path, &["Impersonate-User: anna"], "").code, 403);
    }
    // curl says for each of its requests whether it has opened a connection.
    for (mut curl, is_closed) in [(api.curl("/api"), false), (api.anonymous_curl("/api"), true)] {
        curl.args(["--http2", "--write-out", "<%{num_connects}>"])
            .args(vec![format!("{}/api", api.url); 3]);
        let done = finish(&mut curl, b"");
        assert_eq!(done.out.matches("<0>").count() < 3, is_closed, "{done:?}");
    }
    for (path, code) in [("/livez", "200"), ("/metrics", "401")] {
        for protocol in ["--http1.1", "--http2"] {
            let done = finish(api.anonymous_curl(path).args(["--head", protocol]), b"");
            assert_eq!((done.code, done.out.split(' ').nth(1)), (0, Some(code)), "{done:?}");
        }
    }
}

#[test]
fn a_configuration_chooses_the_anonymous_paths_and_is_reloaded() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("authentication.yaml");
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "anonymous": {"enabled": true, "conditions": [{"path": "/livez"}, {"path": "/statusz"}, {"path": MAPS}]}});
    std::fs::write(&path, file.to_string()).unwrap();
    let server = TestServer::with(dir, &["--no-agent", "--authentication-config", path.to_str().unwrap()]);
    let Some(api) = Clients::of(&server) else { return };
    for headers in [&[][..], &["Authorization: Bearer a.b.c"]] {
        let code = |path| send(api.anonymous_curl(path), "GET", headers, b"").code;
        assert_eq!(["/livez", "/readyz", "/version"].map(code), [200, 401, 401]);
    }
    assert_eq!(api.get("/readyz").code, 200);
    let code = |path| send(api.anonymous_curl(path), "GET", &[], b"").code;
    assert_eq!(["/statusz", MAPS].map(code), [403, 403]);
    server.ok("create clusterrolebinding open --clusterrole cluster-admin --group system:unauthenticated");
    assert_eq!(
        ["/statusz", MAPS, "/flagz", "/api/v1/pods"].map(code),
        [200, 200, 401, 401]
    );
    for (text, status) in [("jwt: [".to_owned(), "failure"), (format!("{file:#}"), "success")] {
        std::fs::write(&path, text).unwrap();
        let series = format!("automatic_reloads_total{{status=\"{status}\"}}");
        test_support::until!(api.get("/metrics").body.contains(&series), within Duration::from_secs(60), every 200 ms, "no {series}");
        assert_eq!(code(MAPS), 200);
    }
}

#[test]
fn a_small_body_is_read_before_a_refusal() {
    let Some((_server, api)) = control_plane() else { return };
    let mut curl = api.anonymous_curl(MAPS);
    curl.arg("--http1.1");
    // The server answers this header when it begins to read.
    let reply = send(curl, "POST", &["Expect: 100-continue"], b"{}");
    assert_eq!(reply.code, 100);
    assert!(reply.body.starts_with("HTTP/1.1 401"), "{}", reply.body);

    // An allowed write on the same connection changes no refusal. The second one has a mistake, too.
    api.ok("create rolebinding anna --clusterrole edit --user anna");
    let (own, other) = (
        format!("{}{MAPS}", api.url),
        format!("{}/api/v1/namespaces/kube-system/configmaps", api.url),
    );
    let mut curl = api.curl(MAPS);
    curl.args([&other, &own, &format!("{other}?dryRun=no")]);
    curl.args([
        "-H",
        "Impersonate-User: anna",
        "-H",
        "Content-Type: application/json",
        "-w",
        "\t%{http_code}\t",
    ]);
    let done = finish(curl.args(["--data", r#"{"metadata": {"generateName": "a-"}}"#]), b"");
    assert_eq!(
        Vec::from_iter(done.out.split('\t').skip(1).step_by(2)),
        ["201", "403", "201", "403"]
    );
}

#[test]
fn the_next_start_keeps_the_address_and_takes_over_the_lease() {
    let address = TcpListener::bind("127.0.0.62:0").unwrap().local_addr().unwrap();
    let flags = ["--no-agent", "--kube-api", &address.to_string()];
    let mut server = TestServer::with(tempfile::tempdir().unwrap(), &flags);
    let holders =
        "get leases -n kube-system -l apiserver.kubernetes.io/identity -o jsonpath={.items[*].spec.holderIdentity}";
    let first = server.until(holders, |all| all.starts_with("apiserver-"));
    server.kill();
    server.args.truncate(1);
    server.again();
    server.until(holders, |all| all != first && all.len() == first.len());
    let Some(api) = Clients::of(&server) else { return };
    assert_eq!(api.url, format!("https://{address}"));
}

#[test]
fn every_kind_serves_the_verbs_that_discovery_names() {
    let Some((_server, api)) = control_plane() else { return };
    let groups = api.get("/apis").is(200);
    let versions = groups["groups"].as_array().unwrap().iter();
    let paths = versions.map(|group| format!("/apis/{}", group["preferredVersion"]["groupVersion"].as_str().unwrap()));
    let mut listed = 0;
    for path in paths.chain(["/api/v1".to_owned()]) {
        for resource in api.get(&path).is(200)["resources"].as_array().unwrap() {
            if resource["verbs"].as_array().unwrap().contains(&json!("list")) {
                let list = api
                    .get(&format!("{path}/{}", resource["name"].as_str().unwrap()))
                    .is(200);
                assert_eq!(list["kind"], format!("{}List", resource["kind"].as_str().unwrap()));
                listed += 1;
            }
        }
    }
    assert!(listed > 30, "{listed}");
    assert_eq!(api.get("/apis/apps").is(200)["preferredVersion"]["version"], "v1");
    for missing in [
        "/apis/apps/v2",
        "/api/v1/things",
        "/api/v1/pods/a",
        "/api/v1/namespaces/a/nodes",
        "/x",
    ] {
        assert_eq!(api.get(missing).is(404)["reason"], "NotFound", "{missing}");
    }
    assert_eq!(api.http("DELETE", "/api/v1/namespaces", &[], "").code, 405);
    assert_eq!(api.http("GET", MAPS, &["Accept: text/html"], "").code, 406);
}

#[test]
fn lists_come_in_pages_forms_and_revisions() {
    let Some((_server, api)) = control_plane() else { return };
    let (_, second, _) = (create(&api, "a"), create(&api, "b"), create(&api, "c"));
    let maps = format!("{MAPS}?labelSelector=test%3Dreads");
    let first = api.get(&format!("{maps}&limit=2")).is(200);
    api.http("DELETE", &format!("{MAPS}/a"), &[], "").is(200);
    create(&api, "d");
    let token = first["metadata"]["continue"].as_str().unwrap();
    let last = api.get(&format!("{maps}&limit=2&continue={token}")).is(200);
    assert_eq!((names(&first), names(&last)), (vec!["a", "b"], vec!["c"]));
    assert_eq!(revision(&first), revision(&last));
    let item = &first["items"][1];
    assert!(
        item["metadata"] == second["metadata"] && item["kind"].is_null(),
        "{item}"
    );
    let at = format!("{maps}&resourceVersion={}", revision(&second));
    assert_eq!(
        names(&api.get(&format!("{at}&resourceVersionMatch=Exact")).is(200)),
        ["a", "b"]
    );
    assert_eq!(names(&api.get(&at).is(200)), ["b", "c", "d"]);
    let ahead = api.get(&format!("{maps}&resourceVersion=99999999")).is(504);
    assert_eq!(ahead["details"]["causes"][0]["reason"], "ResourceVersionTooLarge");
    assert_eq!(api.get(&format!("{maps}&resourceVersionMatch=Exact")).code, 422);
    assert_eq!(api.get(&format!("{maps}&fieldSelector=data.a%3D1")).code, 400);

    let table = api.http("GET", &maps, &[TABLE], "").is(200);
    assert_eq!(table["columnDefinitions"][1]["name"], "Data");
    assert_eq!(table["rows"][0]["cells"][0], "b");
    assert_eq!(table["rows"][0]["object"]["metadata"]["namespace"], "default");
    let partial = "Accept: application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
    let item = api.http("GET", &maps, &[partial], "").is(200)["items"][0].take();
    assert_eq!(
        (&item["kind"], &item["data"]),
        (&json!("PartialObjectMetadata"), &Value::Null)
    );
    let yaml = api.http("GET", &format!("{MAPS}/b"), &["Accept: application/yaml"], "");
    assert!(yaml.body.contains("\nkind: ConfigMap\n"), "{yaml:?}");
}

#[test]
fn watches_begin_and_end_as_informers_expect() {
    let Some((_server, api)) = control_plane() else { return };
    let created = create(&api, "a");
    let maps = format!("{MAPS}?watch=true&labelSelector=test%3Dreads");
    let streaming = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut informer = api.watch(&format!("{maps}&{streaming}"), &[]);
    assert_eq!(informer.next().unwrap(), json!({"type": "ADDED", "object": created}));
    let bookmark = informer.next().unwrap()["object"].take();
    assert_eq!(bookmark["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    assert_eq!(bookmark["kind"], "ConfigMap");
    let table = api.watch(&format!("{maps}&{streaming}"), &[TABLE]).nth(1).unwrap();
    let of_row = &table["object"]["rows"][0]["object"]["metadata"];
    assert_eq!(of_row["annotations"], bookmark["metadata"]["annotations"]);

    let path = format!("{MAPS}/a");
    api.patch(&path, "merge-patch+json", &json!({"data": {"a": "1"}}))
        .is(200);
    let changed = api
        .patch(&path, "merge-patch+json", &json!({"data": {"a": "2"}}))
        .is(200);
    let left = api
        .patch(&path, "merge-patch+json", &json!({"metadata": {"labels": null}}))
        .is(200);
    assert_eq!(informer.next().unwrap(), json!({"type": "MODIFIED", "object": changed}));
    let deleted = informer.next().unwrap();
    assert_eq!(
        (&deleted["type"], revision(&deleted["object"])),
        (&json!("DELETED"), revision(&left))
    );

    let later = format!("{maps}&resourceVersion={}&timeoutSeconds=3", revision(&created));
    let tables: Vec<_> = api.watch(&later, &[TABLE]).collect();
    let has_columns = |event: &Value| event["object"]["columnDefinitions"].is_array();
    assert_eq!(Vec::from_iter(tables.iter().map(has_columns)), [true, false]);
    let gone: Vec<_> = api.watch(&format!("{maps}&resourceVersion=99999999"), &[]).collect();
    assert_eq!(
        (&gone[0]["type"], &gone[0]["object"]["code"]),
        (&json!("ERROR"), &json!(410))
    );
    assert_eq!(api.get(&format!("{maps}&sendInitialEvents=true")).code, 422);
}
