//! Tests of `apply` and `delete` with files as people save them, kinds that are not supported, kustomizations and pruning.
use harness::test_server::TestServer;

/// Four objects; two are of kinds that only Kubernetes has.
const MIXED: &str = "\
apiVersion: v1
kind: ServiceAccount
metadata: {name: counts}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: counts}
---
apiVersion: policy/v1beta1
kind: PodSecurityPolicy
metadata: {name: counts}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: counts}
data: {HTTP_PROXY: , mode: fast}
";

fn config_map(name: &str, label: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, labels: {{app: {label}}}}}\n---\n")
}

#[test]
fn objects_of_unknown_kinds_do_not_hold_back_the_others() {
    let stage = TestServer::new();
    let applied = stage.feed("apply -f -", MIXED);
    assert_eq!(applied.code, 1, "{applied:?}");
    assert_eq!(applied.out, "serviceaccount/counts created\nconfigmap/counts created\n");
    let lines: Vec<&str> = applied.err.lines().collect();
    assert_eq!(lines.len(), 2, "{applied:?}");
    assert!(
        lines[0].starts_with("error: STDIN:6:7: VolumeSnapshotClass is not supported: "),
        "{applied:?}"
    );
    assert!(
        lines[1].starts_with("error: STDIN:10:7: PodSecurityPolicy is not supported: "),
        "{applied:?}"
    );
    assert_eq!(
        stage.ok("get cm counts -o jsonpath={.data}"),
        r#"{"HTTP_PROXY":"","mode":"fast"}"#
    );
    assert_eq!(stage.feed("replace -f -", MIXED).out.lines().count(), 2);

    let deleted = stage.feed("delete -f -", MIXED);
    assert_eq!(deleted.code, 1, "{deleted:?}");
    assert_eq!(
        deleted.out,
        "serviceaccount \"counts\" deleted\nconfigmap \"counts\" deleted\n"
    );
    assert_eq!(deleted.err, applied.err);

    let created = stage.feed("create -f -", MIXED);
    assert_eq!((created.code, created.out, created.err), (1, applied.out, applied.err));
}

#[test]
fn a_missing_server_is_one_error() {
    let mut stage = TestServer::new();
    stage.kill();
    let both = format!("{}{}", config_map("a", "x"), config_map("b", "x"));
    for command in ["apply", "create", "replace", "delete"] {
        let done = stage.feed(&format!("{command} -f -"), &both);
        assert!(
            done.code == 1 && done.err.contains("is it running?"),
            "{command}: {done:?}"
        );
        assert_eq!(done.err.lines().count(), 1, "{command}: {done:?}");
    }
}

/// A variable may be empty, as in `-n "$TEAM"` and `-l "$LABELS"`.
#[test]
fn empty_namespaces_and_selectors_do_not_select_everything() {
    let stage = TestServer::new();
    stage.ok("create namespace team");
    stage.ok("create -n team configmap theirs --from-literal=a=1");
    stage.ok("create configmap ours --from-literal=a=1");
    let deleted = stage.run_with(&["delete", "cm", "--all", "-n", ""], "", &[]);
    assert_eq!(
        (deleted.code, deleted.out.as_str()),
        (
            0,
            "configmap \"kube-root-ca.crt\" deleted\nconfigmap \"ours\" deleted\n"
        ),
        "{deleted:?}"
    );
    for (args, expected) in [
        (
            &["delete", "cm", "-n", "team", "-l", ","][..],
            "must specify which configmaps",
        ),
        (&["cordon", "-l", ""][..], "must specify a node"),
        (&["drain", "-l", " "][..], "must specify a node"),
        (
            &["apply", "-f", "-", "--prune", "-l", ""][..],
            "--prune needs a selector",
        ),
    ] {
        let refused = stage.run_with(args, "", &[]);
        assert!(refused.code == 1 && refused.err.contains(expected), "{refused:?}");
    }
    assert_eq!(
        stage.ok("get cm -n team --field-selector metadata.name!=kube-root-ca.crt -o name"),
        "configmap/theirs\n"
    );
}

#[test]
fn values_without_quotes_name_the_field_and_the_remedy() {
    let stage = TestServer::new();
    let pod = |metadata: &str, value: &str| {
        format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: a{metadata}}}\nspec:\n  containers:\n  - name: c\n    \
             image: busybox\n    env: [{{name: PORT, value: {value}}}]\n"
        )
    };
    let refused = |text: &str, how: &str| {
        let done = stage.feed(&format!("apply -f -{how}"), text);
        assert_eq!((done.code, done.out.as_str()), (1, ""), "{text}: {done:?}");
        done.err
    };
    let label = "error: STDIN:3:39: the label \"version\" must be a string, found 1.1: put it in quotes\n";
    for how in ["", " --dry-run=client", " --dry-run=server"] {
        assert_eq!(refused(&pod(", labels: {version: 1.10}", "x"), how), label);
    }
    let port = refused(&pod("", "8080"), "");
    assert!(
        port.contains("STDIN:8:31: spec.containers[0].env[0].value: ") && port.ends_with(": put it in quotes\n"),
        "{port}"
    );
}

#[test]
fn files_in_utf_16_are_read() {
    let stage = TestServer::new();
    let text = "apiVersion: v1\r\nkind: ConfigMap\r\nmetadata: {name: windows}\r\ndata: {a: grün}\r\n";
    let path = stage.dir.path().join("utf16.yaml");
    let units = std::iter::once(0xfeff).chain(text.encode_utf16());
    std::fs::write(&path, units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    assert_eq!(
        stage.ok(&format!("apply -f {}", path.display())),
        "configmap/windows created\n"
    );
    assert_eq!(stage.ok("get cm windows -o jsonpath={.data.a}"), "grün");
}

#[test]
fn prune_deletes_what_is_no_longer_applied() {
    let stage = TestServer::new();
    let (old, new, other) = (config_map("old", "a"), config_map("new", "a"), config_map("other", "b"));
    stage.feed("apply -f -", &format!("{old}{new}{other}"));
    stage.ok("create configmap by-hand --from-literal=x=1");
    stage.ok("label cm by-hand app=a");
    let dry = stage.feed("apply -f - --prune -l app=a --dry-run=server", &new);
    assert!(
        dry.out.ends_with("\nconfigmap/old pruned (server dry run)\n"),
        "{dry:?}"
    );
    let done = stage.feed("apply -f - --prune -l app=a", &new);
    assert_eq!(
        (done.code, done.out.as_str()),
        (0, "configmap/new unchanged\nconfigmap/old pruned\n"),
        "{done:?}"
    );
    assert_eq!(
        stage.ok("get cm --field-selector metadata.name!=kube-root-ca.crt -o name"),
        "configmap/by-hand\nconfigmap/new\nconfigmap/other\n"
    );

    // It is still in the manifests, although its label there is another one.
    stage.feed("apply -f -", &config_map("relabelled", "a"));
    let relabelled = stage.feed(
        "apply -f - --prune -l app=a",
        &format!("{new}{}", config_map("relabelled", "b")),
    );
    assert_eq!(relabelled.out, "configmap/new unchanged\n", "{relabelled:?}");

    // An object could be missing because of the error.
    let broken = stage.feed("apply -f - --prune --all", &format!("{new}{MIXED}"));
    assert!(
        broken.code == 1 && broken.err.contains("nothing is pruned"),
        "{broken:?}"
    );
    let listed = stage.feed("apply -f - --prune --all --prune-allowlist=core/v1/Secret", &new);
    assert_eq!(listed.out, "configmap/new unchanged\n");
    stage.feed(
        "apply -f -",
        "{apiVersion: v1, kind: Namespace, metadata: {name: team}}",
    );
    let all = stage.feed("apply -f - --prune --all", &new);
    assert!(
        all.out.contains("configmap/other pruned\n") && !all.out.contains("by-hand"),
        "{all:?}"
    );
    assert!(
        !all.out.contains("team"),
        "a namespace is pruned only if it is listed: {all:?}"
    );
    let listed = stage.feed("apply -f - --prune --all --prune-allowlist=core/v1/Namespace", &new);
    assert_eq!(listed.out, "configmap/new unchanged\nnamespace/team pruned\n");

    assert!(
        stage
            .refused("apply -f x --prune")
            .contains("--prune needs a selector (-l), or --all")
    );
    let none = stage.feed("apply -f - --prune -l app=none", &new);
    assert!(none.err.contains("no objects passed to apply"), "{none:?}");
}

#[test]
fn force_recreates_an_object_whose_immutable_field_differs() {
    let stage = TestServer::new();
    let map = |value: &str| {
        format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: fixed}}\nimmutable: true\ndata: {{a: \"{value}\"}}\n"
        )
    };
    stage.feed("apply -f -", &map("1"));
    let refused = stage.feed("apply -f -", &map("2"));
    assert!(
        refused.code == 1 && refused.err.contains("field is immutable"),
        "{refused:?}"
    );
    let done = stage.feed("apply -f - --force", &map("2"));
    assert_eq!(
        (done.code, done.out.as_str()),
        (0, "configmap/fixed configured\n"),
        "{done:?}"
    );
    assert_eq!(stage.ok("get cm fixed -o jsonpath={.data.a}"), "2");
    assert!(
        stage
            .refused("apply -f x --force --prune --all")
            .contains("--force cannot be used with --prune")
    );
    assert!(
        stage
            .refused("apply -f x --force-conflicts")
            .contains("only work with --server-side")
    );
}

#[test]
fn managers_of_a_server_side_apply_own_their_fields() {
    let mut server = TestServer::new();
    let whole = server.file("whole.yaml", harness::test_server::NGINX);
    let head = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: nginx-deployment}\n";
    let part = server.file("part.yaml", &format!("{head}spec: {{minReadySeconds: 7}}"));
    let apply = |file: &str, flags: &str| format!("apply --server-side -f {file} {flags}");
    let get = "get deploy nginx-deployment -o";
    let fields = format!("{get} jsonpath={{.spec.replicas}},{{.spec.minReadySeconds}}");
    assert_eq!(
        server.ok(&apply(&whole, "")),
        "deployment.apps/nginx-deployment serverside-applied\n"
    );
    server.ok(&apply(&part, "--field-manager=tuner"));
    server.until(&format!("{get} yaml --show-managed-fields"), |yaml| {
        yaml.contains("manager: sampan-controller")
    });
    assert!(!server.ok(&format!("{get} yaml")).contains("managedFields"));
    assert_eq!(server.ok(&format!("diff --server-side -f {whole}")), "");

    server.ok("scale deploy nginx-deployment --replicas=1");
    server.kill();
    server.again();
    let error = server.refused(&apply(&whole, ""));
    for part in [".spec.replicas", "conflict with \"sampan-patch\"", "--force-conflicts"] {
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(server.ok(&fields), "1,7");
    server.ok(&apply(&whole, "--force-conflicts"));
    server.ok(&apply(&server.file("part.yaml", head), "--field-manager=tuner"));
    assert_eq!(server.ok(&fields), "3,");
    let misspelt = server.file("part.yaml", &format!("{head}spec: {{replica: 7}}"));
    assert!(
        server
            .refused(&apply(&misspelt, ""))
            .contains("field not declared in schema")
    );
}

#[test]
fn kustomizations_are_applied_and_deleted() {
    let stage = TestServer::new();
    stage.file("map.yaml", &config_map("settings", "a"));
    stage.file("kustomization.yaml", "resources: [map.yaml]\nnamePrefix: test-\n");
    let directory = stage.dir.path().display().to_string();
    assert_eq!(
        stage.ok(&format!("apply -k {directory}")),
        "configmap/test-settings created\n"
    );
    assert_eq!(
        stage.ok(&format!("delete -k {directory}")),
        "configmap \"test-settings\" deleted\n"
    );
    let both = stage.refused(&format!("apply -k {directory} -f x"));
    assert!(both.contains("cannot be used with"), "{both}");
}

#[test]
fn completion_offers_types_names_and_namespaces() {
    let stage = TestServer::new();
    stage.ok("create configmap settings --from-literal=a=1");
    stage.ok("create namespace team");
    let values = |words: &[&str]| {
        let words: Vec<&str> = ["__complete", "sampan"].iter().chain(words).copied().collect();
        stage.run_with(&words, "", &[]).out
    };
    assert_eq!(values(&["get", "confi"]), "configmaps\n");
    assert_eq!(values(&["get", "cm", ""]), "kube-root-ca.crt\nsettings\n");
    assert_eq!(values(&["delete", "cm/s"]), "cm/settings\n");
    assert_eq!(values(&["get", "pods", "-n", "te"]), "team\n");
    assert_eq!(values(&["get", "cm", "-n", "team", "s"]), "");
    assert_eq!(values(&["apply", "-f", ""]), "");
}

#[test]
fn field_selectors_name_the_fields_of_a_type() {
    let stage = TestServer::new();
    stage.ok("create secret generic login --from-literal=user=anna");
    assert_eq!(
        stage.ok("get secrets --field-selector type=Opaque -o name"),
        "secret/login\n"
    );
    let refused = stage.refused("get secrets --field-selector kind=Opaque");
    let expected = "secrets cannot be selected by the field \"kind\": use one of metadata.name, metadata.namespace, \
                    metadata.uid, type\n";
    assert!(refused.ends_with(expected), "{refused}");
}

#[test]
fn a_manifest_that_outgrows_its_annotation_is_applied_on_the_server() {
    let stage = TestServer::new();
    let manifest = |data: &str| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{{data}}}}}");
    assert_eq!(stage.feed("apply -f -", &manifest("a: b")).code, 0);

    let large = manifest(&format!("a: b, c: {}", "x".repeat(300_000)));
    for command in ["apply -f -", "diff -f -"] {
        let error = stage.feed(command, &large).err;
        assert!(
            error.contains("last-applied-configuration: use --server-side"),
            "{error}"
        );
    }
    let done = stage.feed("apply --server-side -f -", &large);
    assert_eq!(done.code, 0, "{}", done.err);

    let annotated = large.replace("}, data: {a: b,", ", annotations: {") + "}";
    let error = stage.feed("create -f -", &annotated.replace("name: a", "name: b")).err;
    assert!(error.trim_end().ends_with("have more than 256 KiB"), "{error}");
}
