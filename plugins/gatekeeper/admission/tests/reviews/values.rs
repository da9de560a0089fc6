//! Evaluates the expressions of `values.txt` in templates, and compares their values with those of `opa eval`.
use super::{TEMPLATES, creation, denial, object, policy, review, review_of, template};
use serde_json::{Value, json};

fn target(rules: &str, expression: &str) -> Value {
    let rego =
        format!("package lib.p\n{rules}\nviolation contains {{`msg`: sprintf(`%v`, [[v__ | v__ := {expression}]])}}");
    json!({"code": [{"engine": "Rego", "source": {"version": "v1", "rego": rego}}]})
}

#[test]
fn expressions_have_the_values_that_they_have_in_opa() {
    let mut wrong = Vec::new();
    for paragraph in include_str!("values.txt").split("\n\n") {
        let (rules, questions) = paragraph.split_once("\n? ").unwrap_or_default();
        for question in questions
            .trim_end()
            .split("\n? ")
            .filter(|question| !question.is_empty())
        {
            let (expression, answer) = question.split_once('\n').unwrap();
            let said = denial(policy("K", target(rules, expression), json!({})));
            let is_right = match answer.split_at(2) {
                ("! ", words) => said.starts_with("[k] cannot evaluate") && said.contains(words),
                (_, values) => said == format!("[k] {values}"),
            };
            wrong.extend((!is_right).then(|| format!("{question}\n{said}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn what_this_plugin_cannot_compute_fails_and_is_not_undefined() {
    let doubled = |from: &str, to: &str| {
        format!("{to}: &{to} [*{from}, *{from}, *{from}, *{from}, *{from}, *{from}, *{from}, *{from}]\\n")
    };
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    let aliases: String = names.windows(2).map(|pair| doubled(pair[0], pair[1])).collect();
    for (expression, words) in [
        (r"regex.match(`\p{Greek}`, `a`)", "not supported"),
        ("net.cidr_expand(`10.0.0.0/8`)", "too large"),
        ("numbers.range_step(0, 1e12, 2)", "too large"),
        (&format!("yaml.unmarshal(\"a: &a x\\n{aliases}\")"), "budget"),
        (&format!("yaml.is_valid(`{}`)", "- ".repeat(200)), "too deeply"),
        (
            &format!("json.unmarshal(`{}{}`)", "[".repeat(200), "]".repeat(200)),
            "too deeply",
        ),
    ] {
        let said = denial(policy("K", target("", expression), json!({})));
        assert!(
            said.contains("cannot evaluate") && said.contains(words),
            "{expression}: {said}"
        );
    }
}

#[test]
fn a_stored_template_with_a_rule_that_is_refused_runs_its_other_rules() {
    let rules = "unused if { x = y }";
    let verdict = review_of(TEMPLATES, creation(&template("K", target(rules, "1")), Vec::new()));
    assert_eq!(
        verdict.denial.as_deref(),
        Some("rego:2:17: the variable y is not defined")
    );
    assert_eq!(denial(policy("K", target(rules, "1"), json!({}))), "[k] [1]");
    assert!(denial(policy("K", target(rules, "unused"), json!({}))).contains("y is not defined"));
}

/// OPA refuses this form, and releases up to 0.4 evaluate it so.
#[test]
fn a_negation_that_iterates_holds_for_any_member() {
    let target = target(
        "other(list) if not list[_] == 1",
        "[list | some list in [[1], [1, 2]]; other(list)]",
    );
    assert_eq!(denial(policy("K", target, json!({}))), "[k] [[[1, 2]]]");
}

#[test]
fn no_key_turns_an_object_into_a_number() {
    let special = json!({"$serde_json::private::Number": "1"});
    let stored = object("v1", "Pod", "shop", "web", special.clone());
    let places = "[input.review.object.spec, input.parameters, data.inventory.namespace.shop.v1.Pod.web.spec]";
    let target = target("", &format!("[type_name(one) | some one in {places}]"));
    let mut objects = policy("K", target, json!({"parameters": special}));
    objects.push(stored.clone());
    let said = review(creation(&stored, objects)).denial;
    assert_eq!(said.as_deref(), Some(r#"[k] [["object", "object", "object"]]"#));
}
