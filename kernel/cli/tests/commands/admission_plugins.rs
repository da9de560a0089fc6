//! Test of `plugin test` and `plugin audit` with an admission plugin that reads the cluster.
use harness::test_server::TestServer;

const CASES: &str = r#"
apiVersion: example.com/v1
kind: Policy
metadata: {name: counts, annotations: {call: "list|example.com/v1|*|||"}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: spies, annotations: {call: "list|v1|Secret|||"}}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: asks
  annotations: {call: 'allowed|{"user": "ann", "resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "default"}}'}
---
apiVersion: admission.k8s.io/v1
kind: AdmissionReview
request:
  operation: UPDATE
  userInfo: {username: ann}
  object: {apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: web, namespace: shop, annotations: {call: request}}}
  oldObject: {kind: Ingress}
"#;

const EXISTING: &str = r#"
{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}
---
{apiVersion: example.com/v1, kind: Gadget, metadata: {name: b}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pods}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ann}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pods}
subjects: [{kind: User, name: ann}]
"#;

#[test]
fn a_policy_is_tested_on_reviews_and_audited_before_it_is_active() {
    let stage = TestServer::new();
    let plugin = stage.file("mine.wasm", "");
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-admission-02").unwrap();
    std::fs::write(&plugin, bytes).unwrap();
    let (cases, existing) = (stage.file("cases.yaml", CASES), stage.file("existing.yaml", EXISTING));
    let output = stage.ok(&format!(
        "plugin test {plugin} -f {cases} --existing {existing} --grant read:*"
    ));
    for words in [
        "policies.example.com counts: denied: 2\n",
        "configmaps default/spies: denied: the plugin may not read secrets",
        "configmaps default/asks: denied: true\n",
        "ingresses.extensions shop/web: denied: {",
        r#""operation":"UPDATE""#,
        r#""userInfo":{"username":"ann"}"#,
        r#""oldObject":{"kind":"Ingress"}"#,
    ] {
        assert!(output.contains(words), "{words}: {output}");
    }

    stage.ok("create configmap old -n kube-system");
    stage.ok("annotate configmap old -n kube-system call=outdated");
    let load = format!(r#"plugin load {plugin} --plugin-config {{"reads":"secrets"}}"#);
    assert!(stage.refused(&load).contains("mine asks to read secrets"));
    stage.ok(&format!("{load} --yes"));
    assert_eq!(stage.ok("plugin audit mine -n default"), "");
    assert!(stage.refused("plugin audit mine").contains("mine would refuse 1 of"));
    let table = stage.run("plugin audit mine").out;
    assert!(
        table.ends_with("kube-system   configmaps/old   denied   outdated\n"),
        "{table}"
    );
    assert_eq!(
        stage.run("plugin audit mine -o jsonpath={.findings[*].name}").out,
        "old"
    );
    assert!(stage.refused("plugin audit deployment").contains("not admission"));
}

#[test]
fn a_replacement_is_no_shadow_and_says_that_it_drops_the_config() {
    let stage = TestServer::new();
    let plugin = stage.file("mine.wasm", "");
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-admission-02").unwrap();
    std::fs::write(&plugin, bytes).unwrap();
    let load = format!("plugin load {plugin} --replace");
    stage.ok(&format!(r#"{load} --activate --plugin-config {{"call":"warn"}}"#));
    assert!(stage.refused(&format!("{load} --shadow")).contains("--slot mine"));
    assert!(stage.run(&load).err.contains(r#"'{"call":"warn"}'"#));
}
