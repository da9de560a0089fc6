//! The commands with custom kinds, and the garbage collector with their objects.
use harness::test_server::TestServer;

/// An object before its definition. Its kind has the name of a built-in one.
const MANIFESTS: &str = "\
apiVersion: example.com/v1
kind: Service
metadata: {name: a}
spec: {color: red}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: services.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: services, kind: Service, shortNames: [xs], categories: [all]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
    additionalPrinterColumns:
    - {name: Color, type: string, jsonPath: .spec.color}
    - {name: Size, type: integer, jsonPath: .spec.size, priority: 1}
    schema: &schema
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              color: {type: string, enum: [red, blue], description: The paint.}
              size: {type: integer, default: 3}
  - {name: v1beta1, served: true, storage: false, schema: *schema}
";

const DEFINITION: &str = "customresourcedefinition.apiextensions.k8s.io/services.example.com";

#[test]
fn the_commands_know_custom_kinds() {
    let server = TestServer::new();
    let file = server.file("all.yaml", MANIFESTS);
    for word in ["created", "unchanged"] {
        let expected = format!("{DEFINITION} {word}\nservice.example.com/a {word}\n");
        assert_eq!(server.ok(&format!("apply -f {file}")), expected);
    }
    assert_eq!(server.ok("get xs"), "NAME   COLOR\na      red\n");
    assert!(server.ok("get services.example.com -o wide").ends_with("red     3\n"));
    let older = "get services.v1beta1.example.com/a -o jsonpath={.apiVersion}";
    assert_eq!(server.ok(older).trim(), "example.com/v1beta1");
    for (command, part) in [
        ("get all", "service.example.com/a"),
        ("get crds", "CREATED AT"),
        ("describe xs a", "Color:"),
        ("api-resources -o name", "\nservices.example.com\n"),
        ("api-versions", "example.com/v1\nexample.com/v1beta1\n"),
        (
            "explain services.example.com.spec",
            "  color\t<string>\n    The paint.\n    One of: red, blue\n",
        ),
        (
            "explain xs.spec.size --api-version example.com/v1beta1",
            "VERSION:    v1beta1\n\nFIELD: size <integer>",
        ),
        ("scale xs/a --replicas 4 --current-replicas 3 -o yaml", "size: 4"),
        ("__complete sampan get xs/", "xs/a\n"),
        ("label xs a tier=web", "labeled"),
    ] {
        let out = server.ok(command);
        assert!(out.contains(part), "{command}: {out}");
    }
    let edited = server.run_with(&["edit", "xs/a"], "", &[("KUBE_EDITOR", "sed -i s/red$/blue/")]);
    assert_eq!(edited.out, "service.example.com/a edited\n", "{edited:?}");
    assert_eq!(server.ok("get xs --no-headers"), "a   blue\n");
    let object = MANIFESTS.split("---").next().unwrap();
    let wrong = server.feed("apply -f -", &object.replace("red", "green"));
    assert!(
        wrong
            .err
            .contains("STDIN:4:15: spec.color: Unsupported value: \"green\""),
        "{wrong:?}"
    );
    assert_eq!(
        server.feed("replace -f -", object).out,
        "service.example.com/a replaced\n"
    );
    let prune = "apply -f - --prune --all --prune-allowlist example.com/v1beta1/Service";
    assert!(!server.feed(prune, object).out.contains("pruned"));
    assert!(
        server
            .feed(prune, &object.replace("name: a", "name: b"))
            .out
            .contains("/a pruned")
    );
    server.ok(&format!("apply -f {file}"));
    server.ok(&format!("delete -f {file}"));
    assert!(server.refused("get xs").contains("no resource type \"xs\""));
}

#[test]
fn custom_objects_are_collected_and_own_others() {
    let mut server = TestServer::new();
    let file = server.file("all.yaml", MANIFESTS);
    server.ok("create namespace team");
    server.ok(&format!("apply -n team -f {file}"));
    server.ok("delete namespace team");
    assert_eq!(server.ok("get xs -A -o name"), "");
    let own = |server: &TestServer, owner: &str, dependent: &str| {
        let owner = server.ok(&format!("get {owner} -o json"));
        let owner: serde_json::Value = serde_json::from_str(&owner).unwrap();
        let reference = serde_json::json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"],
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]});
        server.ok(&format!(
            "patch {dependent} --type merge -p {{\"metadata\":{{\"ownerReferences\":[{reference}]}}}}"
        ));
    };
    for deleted in ["cm/owner --cascade=foreground", "crd/services.example.com"] {
        server.ok(&format!("apply -f {file}"));
        server.ok("create configmap dependent");
        own(&server, "xs/a", "cm/dependent");
        if deleted.starts_with("cm") {
            server.ok("create configmap owner");
            own(&server, "cm/owner", "xs/a");
            server.kill();
            server.again();
        }
        server.ok(&format!("delete {deleted}"));
        server.until("get configmaps -o name", |out| !out.contains("dependent"));
    }
}
