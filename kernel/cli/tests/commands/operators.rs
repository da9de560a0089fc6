//! Tests of the controller contract 0.3 with the plugin `hostile-operator`: wake-ups by reads, server-side apply and passwords.
use harness::test_server::TestServer;
use serde_json::{Value, json};

struct Operator(TestServer);

impl Operator {
    fn start(flags: &str) -> Self {
        let operator = Operator(TestServer::new());
        operator.load(&format!("--name operator --activate {flags}"));
        operator
    }

    fn load(&self, flags: &str) {
        let file = self.0.dir.path().join("operator.wasm");
        std::fs::write(
            &file,
            sampan_builtin::component(test_plugins::HOSTILE, "hostile-operator").unwrap(),
        )
        .unwrap();
        self.0.ok(&format!("plugin load {} {flags}", file.display()));
    }

    /// Returns the file with an owner, and with the ConfigMap that has its manifest.
    fn request(&self, name: &str, manifest: &Value) -> String {
        let source = format!("{name}-source");
        let owner = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "labels": {"applies": source}}});
        let data = json!({"manifest": manifest.to_string()});
        let source = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": source}, "data": data});
        self.0.file("request.yaml", &format!("{owner}\n---\n{source}"))
    }

    /// Lets the operator apply a manifest, and returns the object once a reconciliation writes nothing.
    fn apply(&self, name: &str, manifest: &Value) -> Value {
        self.0.ok(&format!("apply -f {}", self.request(name, manifest)));
        let version = self.0.ok(&format!(
            "get configmap {name}-source -o jsonpath={{.metadata.generation}}"
        ));
        let at_rest = format!("{name} has 0 writes for version {}\n", version.trim());
        self.0.until("plugin logs operator", |log| log.contains(&at_rest));
        let name = manifest["metadata"]["name"].as_str().unwrap_or(name);
        serde_json::from_str(
            &self
                .0
                .ok(&format!("get {}/{name} -o json", manifest["kind"].as_str().unwrap())),
        )
        .unwrap()
    }

    fn fails(&self, name: &str, manifest: &Value, words: &str) {
        self.0.ok(&format!("apply -f {}", self.request(name, manifest)));
        self.0.until(&format!("events --for serviceaccount/{name}"), |events| {
            events.contains(words)
        });
    }
}

fn deployment(replicas: u32, container: Value) -> Value {
    let labels = json!({"app": "web"});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": replicas, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
}

fn apply_removes_only_its_own_fields(operator: &Operator) {
    let variable = |name: &str| json!({"name": name, "value": "1"});
    let container = |names: &[&str], image: &str| {
        let variables = Value::from_iter(names.iter().map(|name| variable(name)));
        json!({"name": "web", "image": image, "env": variables, "resources": {"requests": {"cpu": "1000m"}}})
    };
    operator.apply("web", &deployment(0, container(&["A", "B"], "web:1")));
    operator.0.ok("set env deploy/web OTHER=1");
    operator.apply("web", &deployment(0, container(&["A", "B", "C"], "web:2")));
    let applied = operator.apply("web", &deployment(0, container(&["A"], "web:3")));
    let stored = &applied["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(
        (&stored["image"], &stored["env"]),
        (&json!("web:3"), &json!([variable("A"), variable("OTHER")]))
    );
}

#[test]
fn an_apply_keeps_an_object_as_its_manifest_says() {
    let operator = Operator::start("");
    apply_removes_only_its_own_fields(&operator);
    operator.0.ok("scale deploy/web --replicas=3");
    operator
        .0
        .until("get deploy/web -o jsonpath={.spec.replicas}", |replicas| {
            replicas.trim() == "0"
        });

    let service = |port: u32| json!({"apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"port": port}]}});
    let (first, second) = (
        operator.apply("door", &service(80)),
        operator.apply("door", &service(81)),
    );
    assert_eq!(first["spec"]["clusterIP"], second["spec"]["clusterIP"]);
    assert_eq!(second["spec"]["ports"].as_array().unwrap().len(), 1);

    operator.0.ok("create configmap taken --from-literal=a=1");
    operator.fails(
        "taken",
        &json!({"apiVersion": "v1", "kind": "ConfigMap"}),
        "does not belong to this ServiceAccount",
    );
    operator.fails(
        "typo",
        &json!({"apiVersion": "v1", "kind": "ConfigMap", "dta": {}}),
        "dta: unknown field",
    );
}

#[test]
fn keys_share_an_object_and_own_none_in_another_namespace() {
    let operator = Operator::start("");
    let map = |namespace, name, data| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": name}, "data": data});
    operator.apply("a", &map("default", "shared", json!({"a": "1", "old": "1"})));
    operator.apply("b", &map("default", "shared", json!({"b": "1"})));
    assert_eq!(
        operator.apply("a", &map("default", "shared", json!({"a": "2"})))["data"],
        json!({"a": "2", "b": "1"})
    );
    operator.fails(
        "far",
        &map("kube-public", "far", json!({})),
        "cannot have the owner ServiceAccount far",
    );
}

#[test]
fn an_apply_keeps_its_fields_through_a_mutation() {
    let operator = Operator::start("");
    let policy = "{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicy, metadata: {name: stamp}, spec: {
  reinvocationPolicy: Never,
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]},
  mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression:
    'Object{metadata: Object.metadata{annotations: {\"image\": object.spec.template.spec.containers[0].image}}}'}}]}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: stamp}, spec: {policyName: stamp}}";
    operator
        .0
        .ok(&format!("apply -f {}", operator.0.file("policy.yaml", policy)));
    apply_removes_only_its_own_fields(&operator);
    assert_eq!(
        operator
            .0
            .ok("get deploy/web -o jsonpath={.metadata.annotations.image}")
            .trim(),
        "web:3"
    );
}

#[test]
fn a_custom_object_is_applied_once_its_kind_exists() {
    let operator = Operator::start("");
    let website = |spec: Value| json!({"apiVersion": "example.com/v1", "kind": "Website", "spec": spec});
    let first = website(json!({"host": "a", "image": "a", "replicas": 2}));
    operator.fails("blog", &first, "Website");
    operator.0.ok(&format!(
        "apply -f {}/examples/operator/definition.yaml",
        harness::paths::root().display()
    ));
    assert_eq!(operator.apply("blog", &first)["spec"]["replicas"], 2);
    let defaulted = operator.apply("blog", &website(json!({"host": "b", "image": "a"})));
    assert_eq!(defaulted["spec"], json!({"host": "b", "image": "a", "replicas": 1}));
}

#[test]
fn a_password_is_generated_once_and_shown_nowhere() {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"password": "PASSWORD"}});
    let mut operator = Operator::start("--grant read:secrets --grant write:secrets");
    operator.load("--name twin --slot operator --shadow --grant read:secrets --grant write:secrets");
    operator
        .0
        .until("plugin diff twin", |diff| diff.contains(" compared: "));
    let password = |operator: &Operator, name| {
        operator.apply(name, &secret)["data"]["password"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let first = password(&operator, "a");
    assert!(first.len() == 44 && first != password(&operator, "b"), "{first}");
    assert!(operator.0.ok("plugin diff twin").contains(" 0 another"));
    assert!(!operator.0.ok("history --plugin operator -o json").contains(&first));
    operator.0.stop();
    operator.0.again();
    assert_eq!(password(&operator, "a"), first);
    operator.0.ok("delete secret a");
    operator
        .0
        .until("get secret a --ignore-not-found -o jsonpath={.data.password}", |new| {
            new.trim().len() == 44 && new.trim() != first
        });
}

#[test]
fn a_plan_foresees_what_a_changed_read_causes() {
    let operator = Operator::start("");
    let web = |replicas| deployment(replicas, json!({"name": "web", "image": "web:1"}));
    operator.apply("web", &web(0));
    let planned = operator.0.run(&format!(
        "apply -f {} --plan -o jsonpath={{.workloads[0].podsAfter}}",
        operator.request("web", &web(2))
    ));
    assert_eq!(planned.out.trim(), "2", "{planned:?}");
}
