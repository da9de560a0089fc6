//! Installs the plugins for Gatekeeper's policies, and follows their page in the manual.
use super::repository_manifests::yaml_blocks;
use harness::{cargo, paths, permit::Permit, registry, test_server::TestServer};

/// A template of the old form, without types in its schema, that would compute for minutes.
const ENDLESS: &str = "
apiVersion: templates.gatekeeper.sh/v1beta1
kind: ConstraintTemplate
metadata: {name: endless}
spec:
  crd: {spec: {names: {kind: Endless}, validation: {openAPIV3Schema: {properties: {old: {type: array, items: string}}}}}}
  targets:
  - target: admission.k8s.gatekeeper.sh
    rego: |
      package endless
      violation[{`msg`: `never`}] { n := numbers.range(1, 1000); n[_] + n[_] + n[_] < 0 }
";

#[test]
fn templates_and_constraints_are_enforced_after_one_command() {
    let _permit = Permit::acquire();
    let mut build = cargo::clean(paths::root().join("plugins/gatekeeper/build").to_str().unwrap());
    if !cargo::succeeds_or_skips(build.env("CARGO_TARGET_DIR", paths::guests())) {
        return;
    }
    let server = TestServer::new();
    let install = format!("plugin install {}/gatekeeper --timeout 5m", paths::guests().display());
    server.ok(&install);
    let apply = |text: &str| format!("apply -f {}", server.file("object.yaml", text));
    let create_template = |name: &str, text: &str| {
        server.ok(&apply(text));
        server.until(&format!("get constrainttemplate {name} -o yaml"), |out| {
            out.contains("created: true")
        });
    };
    let refused = |command: &str, expected: &str| {
        let error = server.refused(command);
        assert!(error.contains(expected), "{error}");
    };
    let page = std::fs::read_to_string(paths::root().join("docs/reference/gatekeeper.md")).unwrap();
    let [template, constraint] = &yaml_blocks(&page)[..] else {
        panic!("the page has other examples")
    };

    refused(&apply(&template.replace("sprintf", "printf")), "function printf");
    create_template("needslabel", template);
    refused(&apply(&constraint.replace("{}", "{label: 3}")), "parameters.label");
    server.ok(&apply(constraint));
    refused("create namespace shop", "[owned] the label team is missing");
    server.ok("label namespace default team=a");
    let audit = server.run("plugin audit gatekeeper").out;
    assert!(audit.contains("kube-system") && !audit.contains("default"), "{audit}");

    create_template("endless", ENDLESS);
    server.ok(&apply(
        "apiVersion: constraints.gatekeeper.sh/v1beta1\nkind: Endless\nmetadata: {name: all}",
    ));
    refused(
        "create configmap any",
        "[all] cannot evaluate Endless: the request's budget",
    );
    server.ok(&apply(
        &ENDLESS.replace("numbers.range(1, 1000)", "data.inventory.namespace[_].v1.Secret"),
    ));
    refused("create configmap any", "read:secrets");

    server.ok("delete constrainttemplate endless needslabel");
    server.ok("create namespace shop");
    server.until("get crd -o name", |out| !out.contains(".constraints."));

    let spec = || server.ok("get plugin gatekeeper -o jsonpath={.spec}");
    assert!(spec().contains(r#""read:*""#));
    let patch = server.file(
        "patch.yaml",
        "spec: {grants: ['read:services'], config: {budgetMillis: 77}}",
    );
    server.ok(&format!("patch plugin gatekeeper --type merge --patch-file {patch}"));
    server.ok(&install);
    let kept = spec();
    assert!(!kept.contains(r#""read:*""#) && kept.contains("budgetMillis"), "{kept}");
}

#[test]
fn the_binary_alone_installs_a_directory_from_a_registry() {
    if !harness::tools::have(&registry::TOOLS) {
        return;
    }
    let (registry, server) = (registry::Registry::start(), TestServer::new());
    let (package, image) = (
        server.dir.path().join("package"),
        format!("{}/package:1 --plain-http", registry.host),
    );
    std::fs::create_dir(&package).unwrap();
    let operator = sampan_builtin::component(test_plugins::HOSTILE, "hostile-operator").unwrap();
    let namespace = b"{apiVersion: v1, kind: Namespace, metadata: {name: extra}}";
    for (name, bytes) in [
        ("extra.wasm", operator),
        ("extra.grants", b"read:secrets"),
        ("manifests.yaml", namespace),
    ] {
        std::fs::write(package.join(name), bytes).unwrap();
    }
    server.ok(&format!("plugin push {} {image}", package.display()));
    assert!(
        server
            .ok(&format!("plugin install oci://{image}"))
            .contains("namespace/extra applied")
    );
    assert!(
        server
            .ok("get plugin extra -o jsonpath={.spec.grants}")
            .contains("read:secrets")
    );

    server.ok(&format!("plugin push {}/extra.wasm {image}", package.display()));
    assert!(
        server
            .refused(&format!("plugin install oci://{image}"))
            .contains("not the files of a directory")
    );
}
