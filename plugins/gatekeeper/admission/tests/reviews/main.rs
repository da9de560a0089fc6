//! Reviews of requests, with templates and constraints in a fake cluster.
mod cases;
mod values;

use gatekeeper::Gatekeeper;
use sampan_sdk::{
    admission::{Admission, Request, Verdict},
    testing::admission::FakeReview,
};
use serde_json::{Value, json};

const TEMPLATES: &str = "constrainttemplates.templates.gatekeeper.sh";

/// A target that reports each `msg` of a rule's body.
fn rule(body: &str) -> Value {
    json!({"rego": format!("package p\nviolation[{{\"msg\": msg}}] {{ {body} }}")})
}

fn always() -> Value {
    rule("msg := `no`")
}

fn object(api_version: &str, kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"namespace": namespace, "name": name, "labels": {"app": name}});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn template(kind: &str, mut target: Value) -> Value {
    target["target"] = "admission.k8s.gatekeeper.sh".into();
    let spec = json!({"crd": {"spec": {"names": {"kind": kind}}}, "targets": [target]});
    object(
        "templates.gatekeeper.sh/v1",
        "ConstraintTemplate",
        "",
        &kind.to_lowercase(),
        spec,
    )
}

fn policy(kind: &str, target: Value, spec: Value) -> Vec<Value> {
    let constraint = object(
        "constraints.gatekeeper.sh/v1beta1",
        kind,
        "",
        &kind.to_lowercase(),
        spec,
    );
    vec![template(kind, target), constraint]
}

fn config(spec: Value) -> Value {
    object(
        "config.gatekeeper.sh/v1alpha1",
        "Config",
        "gatekeeper-system",
        "config",
        spec,
    )
}

fn pod() -> Value {
    object("v1", "Pod", "shop", "web-1", json!({}))
}

fn namespace() -> Value {
    object("v1", "Namespace", "", "shop", json!({}))
}

fn creation(object: &Value, mut objects: Vec<Value>) -> FakeReview {
    objects.push(namespace());
    let request = json!({"operation": "CREATE", "namespace": object["metadata"]["namespace"], "object": object});
    FakeReview {
        request,
        objects,
        ..FakeReview::default()
    }
}

/// A test has one instance, so each review also shows that its caches follow the cluster.
fn review_of(resource: &str, fake: FakeReview) -> Verdict {
    thread_local!(static PLUGIN: Gatekeeper = {
        let mut plugin = Gatekeeper::default();
        plugin.configure(&json!({"budgetMillis": 20})).unwrap();
        plugin
    });
    let request = Request::creating(resource, fake.request["object"].clone());
    fake.install();
    PLUGIN.with(|plugin| plugin.validate(&request))
}

fn review(fake: FakeReview) -> Verdict {
    review_of("pods", fake)
}

fn denial(objects: Vec<Value>) -> String {
    review(creation(&pod(), objects)).denial.unwrap_or_default()
}

#[test]
fn each_field_of_match_selects_objects() {
    let role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "", "view", json!({}));
    let not_shop = json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["shop"]}]});
    for (fields, expected) in [
        (json!({}), [true, true, true]),
        (
            json!({"kinds": [{"apiGroups": [""], "kinds": ["*"]}]}),
            [true, true, false],
        ),
        (
            json!({"kinds": [{"kinds": ["Pod"]}, {"kinds": ["ClusterRole"]}]}),
            [true, false, true],
        ),
        (json!({"scope": "Cluster"}), [false, true, true]),
        (json!({"scope": "Namespaced"}), [true, false, false]),
        (json!({"namespaces": ["sh*"]}), [true, true, true]),
        (json!({"namespaces": ["sh"]}), [false, false, true]),
        (json!({"excludedNamespaces": ["*op"]}), [false, false, true]),
        (json!({"namespaceSelector": not_shop}), [false, false, true]),
        (json!({"labelSelector": not_shop}), [true, false, true]),
        (
            json!({"labelSelector": {"matchLabels": {"app": "view"}}}),
            [false, false, true],
        ),
        (json!({"name": "*eb*"}), [true, false, false]),
    ] {
        let objects = policy("A", always(), json!({"match": fields}));
        let is_denied = |object| review(creation(object, objects.clone())).denial.is_some();
        assert_eq!([&pod(), &namespace(), &role].map(is_denied), expected, "{fields}");
    }
}

#[test]
fn removing_a_label_does_not_escape_a_constraint() {
    let spec = json!({"match": {"labelSelector": {"matchLabels": {"app": "web-1"}}}});
    let mut fake = creation(&pod(), policy("A", always(), spec));
    fake.request["object"]["metadata"]["labels"] = json!({});
    (fake.request["operation"], fake.request["oldObject"]) = ("UPDATE".into(), pod());
    assert_eq!(review(fake), Verdict::deny("[a] no"));
}

#[test]
fn deletions_are_reviewed_by_the_templates_that_name_them() {
    let mut target = rule("msg := input.review.object.metadata.name");
    target["operations"] = json!(["DELETE"]);
    let objects = [policy("A", always(), json!({})), policy("B", target, json!({}))].concat();
    let mut fake = creation(&pod(), objects);
    assert_eq!(review(fake.clone()), Verdict::deny("[a] no"));
    fake.request = json!({"operation": "DELETE", "object": null, "oldObject": pod()});
    assert_eq!(review(fake), Verdict::deny("[b] web-1"));
}

#[test]
fn actions_and_exclusions_differ_between_writes_and_audits() {
    let (deny, warn, allow) = (&Verdict::deny("[a] no"), &Verdict::warn("[a] no"), &Verdict::allow());
    let scoped = json!([
        {"action": "warn", "enforcementPoints": [{"name": "*"}]},
        {"action": "deny", "enforcementPoints": [{"name": "audit.gatekeeper.sh"}]},
    ]);
    for (action, excluded_from, expected) in [
        ("deny", "sync", [deny, deny]),
        ("warn", "sync", [warn, warn]),
        ("dryrun", "sync", [allow, warn]),
        ("scoped", "sync", [warn, deny]),
        ("deny", "webhook", [allow, deny]),
        ("deny", "*", [allow, allow]),
    ] {
        let mut objects = policy(
            "A",
            always(),
            json!({"enforcementAction": action, "scopedEnforcementActions": scoped}),
        );
        objects.push(config(
            json!({"match": [{"processes": [excluded_from], "excludedNamespaces": ["sh*"]}]}),
        ));
        let verdicts = [false, true].map(|is_audit| {
            review(FakeReview {
                is_audit,
                ..creation(&pod(), objects.clone())
            })
        });
        assert_eq!(verdicts.each_ref(), expected, "{action} {excluded_from}");
    }
}

#[test]
fn rego_v1_has_its_libraries_and_parameters() {
    let source = json!({
        "version": "v1",
        "rego": "package p\nimport data.lib.words.loud\nviolation contains {`msg`: loud(w)} if some w in input.parameters.words",
        "libs": ["package lib.words\nloud(word) := upper(word)"],
    });
    let target =
        json!({"code": [{"engine": "K8sNativeValidation", "source": {}}, {"engine": "Rego", "source": source}]});
    assert_eq!(
        denial(policy("A", target, json!({"parameters": {"words": ["x", "y"]}}))),
        "[a] X\n[a] Y"
    );
}

#[test]
fn forms_that_the_interpreter_misreads_have_their_meaning() {
    let rego = "package p
        known(`{`, _)
        contains(x) = {`a`} { x == 1 } { x == 2 }
        violation[{`msg`: msg}] {
            known(`{`, 1)
            (1 + 1) == 2
            msg := contains(2)[_]
        } {
            msg := `b`
        }";
    assert_eq!(denial(policy("A", json!({"rego": rego}), json!({}))), "[a] a\n[a] b");
}

#[test]
fn undefined_operands_have_the_effect_that_they_have_in_opa() {
    let rego = "package p
        import rego.v1
        violation contains {`msg`: `call`} if not is_string(input.none)
        violation contains {`msg`: `index`} if not input.review[input.none]
        violation contains {`msg`: `equal`} if not input.none == 1
        violation contains {`msg`: item.name} if { some item in [{`name`: `head`}, {}] }";
    assert_eq!(
        denial(policy("A", json!({"rego": rego}), json!({}))),
        "[a] equal\n[a] head"
    );
}

#[test]
fn functions_answer_as_in_opa() {
    for (expression, expected) in [
        ("sprintf(`%v %v`, [{`a`}])", r#"{"a"} %!v(MISSING)"#),
        (
            "[any([false, true]), all({false, true}), all([])]",
            "[true, false, true]",
        ),
        (
            r"[re_match(`^[\w-.]{1,253}$`, `a-1`), regex.match(`\d`, `٣`)]",
            "[true, false]",
        ),
        ("[numbers.range(2, 1), numbers.range(1, 1)]", "[[2, 1], [1]]"),
        ("[n | n := to_number([`x`, `1`, `.5`][_])]", "[1, 0.5]"),
        (
            "[glob.match([`**:{a,b}`, `*:a`, `r/[!x]:?`][_], [`/`], `r/i:a`) | true]",
            "[true, false, true]",
        ),
        ("input.review.namespaceObject.metadata.name", "shop"),
    ] {
        let target = rule(&format!("msg := sprintf(`%v`, [{expression}])"));
        assert_eq!(denial(policy("A", target, json!({}))), format!("[a] {expected}"));
    }
}

#[test]
fn the_inventory_has_the_kinds_that_are_named_and_is_never_silently_empty() {
    let found = |kind: &str, others: &[Value]| {
        let target = rule(&format!("data.inventory.namespace[_][_][{kind}][msg]"));
        denial([&policy("A", target, json!({})), others].concat())
    };
    let service = |name| object("v1", "Service", name, name, json!({}));
    assert_eq!(found("`Service`", &[service("x"), pod()]), "[a] x");
    assert_eq!(found("`Service`", &[service("y")]), "[a] y");
    assert!(found("`Secret`", &[]).contains("no grant"));
    assert!(found("_", &[service("x")]).contains("list them in a SyncSet"));
    let config = config(json!({
        "sync": {"syncOnly": [{"version": "v1", "kind": "Service"}]},
        "match": [{"processes": ["sync"], "excludedNamespaces": ["y"]}],
    }));
    assert_eq!(found("_", &[service("x"), service("y"), pod(), config]), "[a] x");
}

#[test]
fn a_template_that_cannot_work_is_refused() {
    for (target, expected) in [
        (rule("msg := )"), "rego:2:"),
        (rule("msg := unbound"), "unbound"),
        (
            rule("msg := [x | x := external_data({}).a][0]"),
            "function external_data is not",
        ),
        (rule("msg := time.now_ns()"), "function time.now_ns is not"),
        (rule("msg := concat(`a`)"), "takes 2 arguments"),
        (rule("msg := data.other.x"), "only data.inventory"),
        (json!({"rego": "package p\ndeny { true }"}), "no rule \"violation\""),
        (
            json!({"code": [{"engine": "K8sNativeValidation", "source": {}}]}),
            "K8sNativeValidation is not supported",
        ),
    ] {
        let verdict = review_of(TEMPLATES, creation(&template("A", target), Vec::new()));
        assert!(
            verdict.denial.as_ref().is_some_and(|why| why.contains(expected)),
            "{expected}: {verdict:?}"
        );
    }
}

#[test]
fn a_failing_template_counts_as_a_violation_of_its_own_constraints() {
    for (body, expected) in [
        ("n := numbers.range(1, 1000); n[_] + n[_] + n[_] < 0", "budget"),
        ("count(numbers.range(1, 10000000000)) < 0", "budget"),
        (r"regex.match(`\p{Greek}`, x)", "not supported"),
        ("f(x)", "nesting"),
    ] {
        let target = json!({"rego": format!("package p\nviolation[{{`msg`: `x`}}] {{ f(`x`) }}\nf(x) {{ {body} }}")});
        let failing = policy("A", target, json!({"enforcementAction": "warn"}));
        let objects = [failing, policy("B", always(), json!({}))].concat();
        let verdict = review(creation(&pod(), objects.clone()));
        assert_eq!(verdict.denial.as_deref(), Some("[b] no"));
        assert!(verdict.warnings.concat().contains(expected), "{body}: {verdict:?}");
        assert_eq!(
            review_of(TEMPLATES, creation(&template("A", always()), objects)),
            Verdict::allow()
        );
    }
}

#[test]
fn misspelled_kinds_get_warnings_and_no_constraint_blocks_an_installation() {
    let kinds = json!([{"apiGroups": ["v1", ""], "kinds": ["pods", "Namespace"]}]);
    let objects = policy("A", always(), json!({"match": {"kinds": kinds}}));
    let verdict = review_of("a.constraints.gatekeeper.sh", creation(&objects[1], Vec::new()));
    assert_eq!(verdict.warnings.len(), 2);
    let own = object("v1", "Namespace", "", "gatekeeper-system", json!({}));
    assert_eq!(review_of("namespaces", creation(&own, objects)), Verdict::allow());
}

#[test]
fn the_default_budget_covers_thousands_of_objects_and_ends_before_the_memory() {
    let plugin = Gatekeeper::default();
    let denial = |body: &str, others: Vec<Value>| {
        creation(&pod(), [policy("A", rule(body), json!({})), others].concat()).install();
        plugin
            .validate(&Request::creating("pods", pod()))
            .denial
            .unwrap_or_default()
    };
    let large = denial(
        "n := numbers.range(1, 100000); msg := [array.concat(n, n) | n[_]]",
        Vec::new(),
    );
    assert!(large.contains("budget of memory"), "{large}");
    let service = |name: String| object("v1", "Service", "shop", &name, json!({"selector": {"app": name}}));
    let services = (0..5000).map(|number| service(format!("web-{number}")));
    let same = "data.inventory.namespace[_].v1.Service[msg].spec.selector == input.review.object.metadata.labels";
    assert_eq!(denial(same, services.collect()), "[a] web-1");
}

/// The messages are those of `opa eval`.
#[test]
fn walks_rules_without_a_body_and_patterns_decide_as_in_opa() {
    let v0 = |rules: &str, body: &str| json!({"rego": format!("package p\n{rules}\nviolation[{{\"msg\": msg}}] {{ {body} }}")});
    let v1 = |rules: &str, body: &str| {
        let rego = format!("package p\n{rules}\nviolation contains {{\"msg\": msg}} if {{ {body} }}");
        json!({"code": [{"engine": "Rego", "source": {"version": "v1", "rego": rego}}]})
    };
    let printed = |term: &str| rule(&format!("msg := sprintf(`%v`, [{term}])"));
    let walking = "[at, part] := walk({`a`: [{`b`: 1}]}); part.b; msg := sprintf(`%v`, [at])";
    for (target, message) in [
        (rule(walking), r#"["a", 0]"#),
        (v1("", walking), r#"["a", 0]"#),
        (rule("walk([[7]]) = [at, 7]; msg := sprintf(`%v`, [at])"), "[0, 0]"),
        (rule("walk([[7]], [at, 7]); msg := sprintf(`%v`, [at])"), "[0, 0]"),
        (printed("count([one | one := walk([1, [2]])])"), "4"),
        (
            v0(
                "names[input.review.object.spec.none[_]]",
                "msg := sprintf(`%v`, [count(names)])",
            ),
            "0",
        ),
        (
            v0("list := [`a`, `b`]\nnames[list[_]]", "msg := concat(`+`, names)"),
            "a+b",
        ),
        (
            v1("is_ours(`a`)", "is_ours(`a`); not is_ours(`b`); msg := `ours`"),
            "ours",
        ),
        (printed(r"regex.replace(`a web`, `([\w.-]{2,63})`, `<$1>`)"), "a <web>"),
        (printed(r"regex.find_n(`\w{1,127}`, `a b c`, 2)"), r#"["a", "b"]"#),
        (
            printed(r"regex.find_all_string_submatch_n(`(\w{1,127})(:)?`, `a b:`, -1)"),
            r#"[["a", "a", ""], ["b:", "b", ":"]]"#,
        ),
        (printed(r"regex.match(`^{{.*}}\p{Lu}{2}\{$`, `{{a}}AB{`)"), "true"),
    ] {
        assert_eq!(
            denial(policy("K", target.clone(), json!({}))),
            format!("[k] {message}"),
            "{target}"
        );
    }
}
