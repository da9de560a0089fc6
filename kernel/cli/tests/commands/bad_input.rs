//! Tests of invalid input: the error names the place, and nothing is changed.
use harness::test_server::{NGINX, TestServer};

#[test]
fn errors_name_the_line_and_field_of_a_manifest() {
    let stage = TestServer::new();
    let refuse = |text: &str| {
        let file = stage.file("bad.yaml", text);
        let done = stage.run(&format!("apply -f {file}"));
        assert_eq!(done.code, 1, "{text}: {done:?}");
        done.err.replace(&file, "bad.yaml")
    };
    let broken = refuse(&NGINX.replace("      app: nginx\n  template", "     app: [nginx\n  template"));
    assert!(broken.starts_with("error: bad.yaml:"), "{broken}");
    let negative = refuse(&NGINX.replace("replicas: 3", "replicas: -3"));
    assert!(negative.starts_with("Error from server (Invalid): "), "{negative}");
    assert!(
        negative.contains("bad.yaml:8:13: spec.replicas: -3 is negative"),
        "{negative}"
    );
    let wrong = refuse(&NGINX.replace("replicas: 3", "replicas: three"));
    assert!(
        wrong.contains("bad.yaml:8:13: spec.replicas: \"three\" is not a whole number"),
        "{wrong}"
    );
    let nested = refuse(&NGINX.replace("image: nginx:1.14.2", "image: ''"));
    assert!(
        nested.contains("bad.yaml:19:16: spec.template.spec.containers[0].image: "),
        "{nested}"
    );
    let enumerated = refuse(&NGINX.replace("      containers:", "      restartPolicy: Sometimes\n      containers:"));
    assert!(
        enumerated.contains("bad.yaml:17:22: spec.template.spec.restartPolicy: ") && enumerated.contains("Always"),
        "{enumerated}"
    );
    let unknown = refuse(&NGINX.replace("kind: Deployment", "kind: Deploymnet"));
    assert!(
        unknown.contains("bad.yaml:2:7: no kind \"Deploymnet\" is known: did you mean \"Deployment\"?"),
        "{unknown}"
    );
    let nowhere = refuse(&NGINX.replace(
        "metadata:\n  name: nginx-deployment",
        "metadata:\n  namespace: nowhere\n  name: nginx-deployment",
    ));
    assert!(nowhere.contains("namespaces \"nowhere\" not found"), "{nowhere}");
    assert_eq!(stage.ok("get all -A -o name"), "service/kubernetes\nservice/kube-dns\n");
}

#[test]
fn unknown_fields_are_refused_with_their_place() {
    let stage = TestServer::new();
    let map = "\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
    let odd = NGINX.replace("  replicas: 3", "  replicas: 3\n  replica: 3") + map;
    let refused = "Error from server (BadRequest): Deployment in version \"v1\" cannot be handled as a Deployment: \
                   strict decoding error: STDIN:9:12: unknown field \"spec.replica\"\n";
    for verb in [
        "apply -f -",
        "apply -f - --validate",
        "create -f - --validate=true",
        "apply -f - --dry-run=server",
    ] {
        let done = stage.feed(verb, &odd);
        assert_eq!((done.code, done.err.as_str()), (1, refused), "{verb}: {done:?}");
        assert!(
            done.out.starts_with("configmap/a "),
            "the other objects are written: {done:?}"
        );
        stage.run("delete cm a");
    }
    assert_eq!(stage.ok("get deploy -o name"), "");

    let warned = stage.feed("apply -f - --validate=warn", &odd);
    assert_eq!(warned.code, 0, "{warned:?}");
    assert_eq!(warned.err, "Warning: STDIN:9:12: unknown field \"spec.replica\"\n");
    for verb in ["apply -f - --validate=ignore", "replace -f - --validate=false"] {
        let ignored = stage.feed(verb, &odd);
        assert_eq!((ignored.code, ignored.err.as_str()), (0, ""), "{verb}: {ignored:?}");
    }
    let refused = stage.feed("replace -f -", &odd);
    assert!(
        refused.code == 1 && refused.err.contains("STDIN:9:12: unknown field"),
        "{refused:?}"
    );
    let how = stage.feed("apply -f - --validate=maybe", &odd);
    assert!(
        how.err
            .contains("must be one of: strict (or true), warn, ignore (or false)"),
        "{how:?}"
    );

    let two = odd.replace("metadata:\n  name: nginx", "metadata:\n  lables: {}\n  name: nginx");
    let both = stage.feed("apply -f -", &two).err;
    assert!(
        both.contains("\n  * STDIN:4:11: unknown field \"metadata.lables\"\n  * STDIN:10:12: unknown field"),
        "{both}"
    );
}

#[test]
fn a_patch_warns_of_unknown_fields_and_fails_on_invalid_labels() {
    let stage = TestServer::new();
    assert_eq!(stage.feed("apply -f -", NGINX).code, 0);
    let patch = |patch| stage.run_with(&["patch", "deploy/nginx-deployment", "-p", patch], "", &[]);

    let done = patch(r#"{"spec": {"replica": 1}}"#);
    assert!(
        done.code == 0 && done.err.contains("unknown field \"spec.replica\""),
        "{done:?}"
    );

    let done = patch(r#"{"spec": {"template": {"spec": {"nodeSelector": {"disk": "a,b"}}}}}"#);
    assert!(done.code == 1 && done.err.contains("nodeSelector"), "{done:?}");
}

#[test]
fn a_server_side_apply_fails_on_invalid_labels() {
    let stage = TestServer::new();
    let odd = NGINX.replace(
        "      containers:",
        "      nodeSelector: {disk: 'a,b'}\n      containers:",
    );
    // First it would create the object, and then change it.
    for _ in 0..2 {
        let done = stage.feed("apply --server-side -f -", &odd);
        assert!(done.code == 1 && done.err.contains("nodeSelector"), "{done:?}");
        assert_eq!(stage.feed("apply --server-side -f -", NGINX).code, 0);
    }
}

#[test]
fn an_invalid_document_stops_the_whole_file() {
    let stage = TestServer::new();
    let map = |name: &str| format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\n");
    let done = stage.feed("apply -f -", &format!("{}{}---\nkind: ConfigMap\n", map("a"), map("b")));
    assert_eq!(
        (done.code, done.err.as_str()),
        (1, "error: STDIN:10:1: apiVersion is not set\n"),
        "{done:?}"
    );
    assert_eq!(
        stage.ok("get cm --field-selector metadata.name!=kube-root-ca.crt -o name"),
        ""
    );
}

#[test]
fn an_existing_name_is_refused() {
    let stage = TestServer::new();
    stage.ok("create configmap m --from-literal=a=1");
    assert_eq!(
        stage.refused("create configmap m --from-literal=a=2"),
        "Error from server (AlreadyExists): configmaps \"m\" already exists\n"
    );
    let both = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: n}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\n";
    let done = stage.feed("create -f -", both);
    assert!(
        done.code == 1 && done.err.contains("configmaps \"m\" already exists"),
        "{done:?}"
    );
    assert_eq!(stage.ok("get cm m -o jsonpath={.data.a}"), "1");
}

#[test]
fn files_that_are_not_plugins_are_refused() {
    let stage = TestServer::new();
    let before = stage.ok("get plugins -o name");
    let file = |name: &str, bytes: &[u8]| {
        let path = stage.dir.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.display().to_string()
    };
    let start = sampan_builtin::component(test_plugins::HOSTILE, "hostile-start").unwrap();
    for (name, bytes, words) in [
        ("text", b"no component".as_slice(), "not a WebAssembly component"),
        ("module", b"\0asm\x01\0\0\0", "core module"),
        ("empty", b"\0asm\x0d\0\x01\0", "world"),
        ("workload", sampan_builtin::PRIMES, "its exports: wasi:cli/run"),
        ("start", start, "it fails when it is started"),
    ] {
        let path = file(&format!("{name}.wasm"), bytes);
        let seen = stage.run(&format!("plugin inspect {path}"));
        assert!(seen.code == 1 && seen.out.contains(words), "{name}: {seen:?}");
        let refused = stage.refused(&format!("plugin load {path} --name {name}"));
        assert!(refused.contains(words), "{name}: {refused}");
    }
    assert_eq!(stage.ok("get plugins -o name"), before);
}

/// The commands of tests have no terminal, so nobody can be asked.
#[test]
fn a_controller_that_watches_secrets_is_refused_without_consent() {
    let stage = TestServer::new();
    let collector = sampan_builtin::component(sampan_builtin::PLUGINS, "garbage-collector").unwrap();
    let path = stage.dir.path().join("collector.wasm");
    std::fs::write(&path, collector).unwrap();
    let load = format!("plugin load {} --name mine", path.display());
    let refused = stage.refused(&load);
    let words = "mine asks to read secrets and write secrets: load it with --yes";
    assert!(refused.contains(words), "{refused}");
    stage.ok(&format!("{load} --yes"));
    // It keeps what it has.
    stage.ok(&load);
    // Grants that a first version gets without a question stop no script.
    stage.ok(r#"patch plugin mine -p {"spec":{"grants":["read:*","read:secrets","write:secrets"]}}"#);
    let done = stage.run(&format!("{load} --replace"));
    assert!(
        done.code == 0 && done.err.contains("Warning: mine asks to write *"),
        "{done:?}"
    );
    stage.until("get events", |text| text.contains("PluginGrantsWidened"));
}

#[test]
fn stale_revisions_and_other_namespaces_are_refused() {
    let stage = TestServer::new();
    stage.ok("create configmap m --from-literal=a=1");
    let old = stage.ok("get cm m -o yaml");
    stage.ok("label cm m x=1");
    let done = stage.feed("replace -f -", &old);
    assert_eq!(done.code, 1, "{done:?}");
    assert!(
        done.err.starts_with("Error from server (Conflict): ") && done.err.contains("has been modified"),
        "{done:?}"
    );
    let done = stage.feed("apply -n team -f -", &old);
    assert!(done.err.contains("--namespace=default"), "{done:?}");
    assert!(stage.refused("get pdos").contains("did you mean"));
    assert!(stage.refused("get pods -l a!!b").contains("label selector"));
    assert!(stage.refused("apply -f /nonexistent").contains("does not exist"));
}

#[test]
fn a_thousand_mistakes_get_a_list_of_the_first_hundred() {
    let stage = TestServer::new();
    let container = |number| {
        format!(
            "  - {{name: c{number}, image: i, imagePullPolicy: {}}}\n",
            "x".repeat(200)
        )
    };
    let containers = String::from_iter((0..1000).map(container));
    let pod = format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: p}}\nspec:\n  containers:\n{containers}");
    let done = stage.run(&format!("apply -f {}", stage.file("many.yaml", &pod)));
    assert!(done.err.contains("only the first 100 mistakes"), "{done:?}");
    assert_eq!(done.err.matches("imagePullPolicy").count(), 100, "{done:?}");
}

#[test]
fn huge_values_and_keys_get_their_errors() {
    let stage = TestServer::new();
    let manifest = |data: String| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata:\n{data}\n");

    let done = stage.feed("create -f -", &manifest(format!("  a: {}", "x".repeat(4 << 20))));
    assert!(done.err.contains("(RequestEntityTooLarge): STDIN:1:1: "), "{done:?}");

    // A copy of the key for each item would take 3.6 GB.
    let long = manifest(format!("  ? {}\n  : [{}]", "k".repeat(60_000), "1,".repeat(60_000)));
    let mut limited = std::process::Command::new("sh");
    limited.args(["-c", r#"ulimit -v 2500000; exec "$0" apply --dry-run=server -f "$1""#]);
    limited
        .arg(harness::paths::binary())
        .arg(stage.file("long.yaml", &long));
    let done = limited
        .env("SAMPAN_CONFIG", stage.dir.path().join("config"))
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&done.stderr).replace("kkkkkkkkkk", "");
    assert!(
        done.status.code() == Some(1) && error.contains("long.yaml:6:5"),
        "{error}"
    );
}

#[test]
fn a_change_that_makes_an_object_too_large_names_it() {
    let stage = TestServer::new();
    stage.ok("create deployment web --image=web:1 --replicas=0");
    let add = |name: &str| {
        let container = format!(
            r#"{{"name": "{name}", "image": "i", "args": ["{}"]}}"#,
            "x".repeat(900_000)
        );
        let patch = format!(r#"{{"spec": {{"template": {{"spec": {{"containers": [{container}]}}}}}}}}"#);
        stage.run(&format!(
            "patch deploy/web --patch-file {}",
            stage.file("patch.json", &patch)
        ))
    };
    assert_eq!(add("a").code, 0);
    let error = add("b").err;
    assert!(error.contains("deployments.apps \"web\": the object has "), "{error}");
}
