//! Kustomizations in temporary directories. The expected names with hashes are from the tests of kustomize.
use super::*;
use crate::doc::text;
use serde_json::{Value, json};
use std::fs;

/// A Deployment that uses a ConfigMap, a Secret and a ServiceAccount.
const WEB: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      serviceAccountName: web
      containers:
      - name: web
        image: nginx:1.25
        envFrom: [{configMapRef: {name: bob}}, {configMapRef: {name: other}}]
      volumes: [{name: v, secret: {secretName: login}}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web}
";

struct Files(tempfile::TempDir);

impl Files {
    fn new(files: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        Files(dir)
    }

    /// Builds a directory and returns its objects.
    fn objects(&self, directory: &str) -> Vec<Value> {
        let built = build(&self.0.path().join(directory)).unwrap();
        built.into_iter().map(|manifest| manifest.value).collect()
    }

    /// Returns the error of a build, without the path of the temporary directory.
    fn refused(&self, directory: &str) -> String {
        let error = format!("{:#}", build(&self.0.path().join(directory)).unwrap_err());
        error.replace(&format!("{}/", self.0.path().display()), "")
    }
}

/// Returns the error of a single kustomization file.
fn refused(text: &str) -> String {
    Files::new(&[("kustomization.yaml", text), ("web.yaml", WEB)]).refused("")
}

fn names(objects: &[Value]) -> Vec<String> {
    let name = |object: &Value| format!("{}/{}", text(object, "/kind"), text(object, "/metadata/name"));
    objects.iter().map(name).collect()
}

#[test]
fn names_labels_and_references_change_together() {
    let files = Files::new(&[
        ("web.yaml", WEB),
        (
            "kustomization.yaml",
            "resources: [web.yaml]\nnamespace: team\nnamePrefix: a-\nnameSuffix: -z\ncommonLabels: {tier: front}\n\
             labels: [{pairs: {only: objects}}]\ncommonAnnotations: {note: x}\n\
             images: [{name: nginx, newTag: '1.27'}]\nreplicas: [{name: web, count: 3}]\n\
             configMapGenerator:\n- name: bob\n  literals: [fruit=Indian Gooseberry, year=2020, crisis=true]\n\
             secretGenerator:\n- name: login\n  literals: [user=anna]\n  options: {disableNameSuffixHash: true}\n",
        ),
    ]);
    let objects = files.objects("");
    let expected = [
        "ServiceAccount/a-web-z",
        "ConfigMap/a-bob-z-79t79mt227",
        "Secret/a-login-z",
        "Deployment/a-web-z",
    ];
    assert_eq!(names(&objects), expected);
    assert!(objects.iter().all(|object| object["metadata"]["namespace"] == "team"));
    assert_eq!(objects[2]["data"], json!({"user": "YW5uYQ=="}));
    let web = &objects[3];
    assert_eq!(web["metadata"]["labels"], json!({"tier": "front", "only": "objects"}));
    let both = json!({"app": "web", "tier": "front"});
    let template = &web["spec"]["template"];
    assert_eq!(
        (&web["spec"]["selector"]["matchLabels"], &template["metadata"]["labels"]),
        (&both, &both)
    );
    assert_eq!(
        (&web["spec"]["replicas"], &template["metadata"]["annotations"]),
        (&json!(3), &json!({"note": "x"}))
    );
    let container = &template["spec"]["containers"][0];
    assert_eq!(container["image"], "nginx:1.27");
    // A name that is not in the kustomization stays.
    let maps = json!([{"configMapRef": {"name": "a-bob-z-79t79mt227"}}, {"configMapRef": {"name": "other"}}]);
    assert_eq!(container["envFrom"], maps);
    assert_eq!(template["spec"]["volumes"][0]["secret"]["secretName"], "a-login-z");
    assert_eq!(template["spec"]["serviceAccountName"], "a-web-z");
}

#[test]
fn overlays_patch_and_merge_their_bases() {
    let generator = "configMapGenerator:\n- name: bob\n  literals: [fruit=Indian Gooseberry, year=2020, crisis=true]\n";
    let overlay = "resources: [../base]\nconfigMapGenerator:\n- {name: bob, behavior: merge, literals: [month=12]}\n\
                   patches:\n- path: more.yaml\n- target: {kind: Deployment, name: w.*}\n  \
                   patch: |-\n    - {op: replace, path: /spec/replicas, value: 5}\n\
                   patchesStrategicMerge:\n- gone.yaml\n";
    let more = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  replicas: 2\n  template:\n    \
                spec:\n      containers: [{name: web, args: [x]}, {name: side, image: side}]\n";
    let gone = "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: web}\n$patch: delete\n";
    let files = Files::new(&[
        ("base/web.yaml", WEB),
        (
            "base/kustomization.yml",
            &format!("resources: [web.yaml]\nnamePrefix: p-\n{generator}"),
        ),
        ("overlay/kustomization.yaml", overlay),
        ("overlay/more.yaml", more),
        ("overlay/gone.yaml", gone),
    ]);
    let objects = files.objects("overlay");
    let map = &objects[0];
    assert_eq!(
        map["data"],
        json!({"fruit": "Indian Gooseberry", "year": "2020", "crisis": "true", "month": "12"})
    );
    // The prefix is no part of the hash.
    assert_eq!(names(&objects), ["ConfigMap/p-bob-bk46gm59c6", "Deployment/p-web"]);
    let spec = &objects[1]["spec"];
    assert_eq!(spec["replicas"], 5);
    let containers = spec["template"]["spec"]["containers"].as_array().unwrap();
    assert_eq!(containers.len(), 2);
    assert_eq!(
        (&containers[0]["args"], &containers[0]["image"]),
        (&json!(["x"]), &json!("nginx:1.25"))
    );
    assert_eq!(containers[0]["envFrom"][0]["configMapRef"]["name"], "p-bob-bk46gm59c6");
}

#[test]
fn later_entries_find_what_earlier_ones_have_renamed_or_left() {
    let kustomization = "\
resources: [web.yaml]
namePrefix: a-
patches:
- patch: '{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}, $patch: delete}'
- {target: {name: web}, patch: '[{op: replace, path: /metadata/name, value: shop}]'}
- {target: {name: shop}, patch: '[{op: add, path: /spec/paused, value: true}]'}
replicas: [{name: a-shop, count: 2}]
images: [{name: httpd, newTag: '1'}, {name: nginx, newName: httpd}, {name: httpd, tagSuffix: -b}]
";
    let objects = Files::new(&[("kustomization.yaml", kustomization), ("web.yaml", WEB)]).objects("");
    assert_eq!(names(&objects), ["Deployment/a-shop"]);
    let spec = &objects[0]["spec"];
    assert_eq!((&spec["paused"], &spec["replicas"]), (&json!(true), &json!(2)));
    assert_eq!(text(spec, "/template/spec/containers/0/image"), "httpd:1.25-b");
}

#[test]
fn one_base_can_be_used_twice() {
    let files = Files::new(&[
        ("base/web.yaml", WEB),
        (
            "base/kustomization.yaml",
            "resources: [web.yaml]\nsecretGenerator: [{name: login, literals: [a=b]}]\n",
        ),
        ("a/kustomization.yaml", "resources: [../base]\nnamePrefix: a-\n"),
        ("b/kustomization.yaml", "resources: [../base]\nnamePrefix: b-\n"),
        ("all/kustomization.yaml", "resources: [../a, ../b]\n"),
    ]);
    let objects = files.objects("all");
    let of = |name: &str| {
        objects
            .iter()
            .find(|object| object["kind"] == "Deployment" && object["metadata"]["name"] == name)
    };
    for prefix in ["a-", "b-"] {
        let spec = &of(&format!("{prefix}web")).unwrap()["spec"]["template"]["spec"];
        let secret = spec["volumes"][0]["secret"]["secretName"].as_str().unwrap();
        assert!(secret.starts_with(&format!("{prefix}login-")), "{secret}");
        assert_eq!(spec["serviceAccountName"], format!("{prefix}web"));
    }
}

#[test]
fn files_stay_in_their_directory() {
    let outside = "resources: [web.yaml]\nconfigMapGenerator: [{name: m, files: [../secret]}]\n";
    let files = Files::new(&[
        ("secret", "x"),
        ("k/web.yaml", WEB),
        ("k/kustomization.yaml", outside),
        ("file/kustomization.yaml", "resources: [../k/web.yaml]\n"),
        ("cycle/kustomization.yaml", "resources: [../cycle]\n"),
        ("above/in/kustomization.yaml", "resources: [../../above]\n"),
        ("above/kustomization.yaml", "resources: [in]\n"),
        (
            "link/kustomization.yaml",
            "configMapGenerator: [{name: m, files: [inner]}]\n",
        ),
    ]);
    std::os::unix::fs::symlink("../secret", files.0.path().join("link/inner")).unwrap();
    let expected = "k/kustomization.yaml:2:22: k/../secret is not in the directory of the kustomization: copy it there, or \
                    make its directory a base";
    assert_eq!(files.refused("k"), expected);
    for directory in ["file", "link"] {
        let error = files.refused(directory);
        assert!(
            error.contains("is not in the directory of the kustomization"),
            "{error}"
        );
    }
    for directory in ["cycle", "above"] {
        let error = files.refused(directory);
        assert!(error.contains("contains this kustomization"), "{error}");
    }
}

#[test]
fn remote_bases_are_refused() {
    for base in [
        "https://example.com/x.yaml",
        "github.com/org/repo//base?ref=v1",
        "git@example.com:a/b",
    ] {
        let error = refused(&format!("resources: [\"{base}\"]\n"));
        assert!(
            error.starts_with("kustomization.yaml:1:13: ") && error.contains("is remote"),
            "{error}"
        );
    }
}

#[test]
fn fields_that_cannot_be_honoured_are_refused_by_name() {
    for (text, expected) in [
        (
            "resources: [web.yaml]\nhelmCharts: []\n",
            "2:13: helmCharts is not supported: render the chart",
        ),
        (
            "resource: [web.yaml]\n",
            "1:11: unknown field \"resource\": did you mean \"resources\"?",
        ),
        ("patches: [{path: a, options: {}}]\n", "unknown field `options`"),
        (
            "labels: [{pairs: {a: 1}}]\n",
            "1:22: labels[0].pairs.a: invalid type: integer `1`, expected a string: put it",
        ),
        ("kind: Component\n", "1:7: Component is not supported"),
        ("resources: [none.yaml]\n", "1:13: cannot read none.yaml"),
        (
            "resources: [web.yaml]\nreplicas: [{name: x}]\n",
            "no workload with replicas has the name \"x\"",
        ),
        (
            "resources: [web.yaml]\npatches: [{patch: '[]'}]\n",
            "a JSON patch needs a target",
        ),
        (
            "resources: [web.yaml, web.yaml]\n",
            "two objects of the kustomization are the Deployment \"web\"",
        ),
        ("resources: []\n", "the kustomization has no objects"),
        ("", "kustomization.yaml is empty"),
    ] {
        let error = refused(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(
        Files::new(&[("x", "")])
            .refused("")
            .contains("has no kustomization.yaml")
    );
}
