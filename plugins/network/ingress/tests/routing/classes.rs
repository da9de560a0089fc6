//! Tests which Ingresses the plugin handles.
use super::*;

fn class(name: &str, controller: &str, year: usize, is_default: bool) -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "spec": {"controller": controller},
        "metadata": {"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
            "annotations": {"ingressclass.kubernetes.io/is-default-class": is_default.to_string()}}})
}

const OURS: &str = "sampan.dev/ingress";
const ANOTHER: &str = "k8s.io/ingress-nginx";

/// Returns the Ingresses that are handled, by the class that they name.
fn answered(classes: &[Value]) -> Vec<&'static str> {
    let named = ["", "sampan", "edge", "nginx", "annotated"];
    let mut routing = routing(&[]);
    for name in named {
        let mut one = ingress(
            &format!("i{name}"),
            2020,
            &[rule(&format!("{name}x.example"), &[("Prefix", "/", "web")])],
        );
        match name {
            "" => {}
            "annotated" => one["metadata"]["annotations"] = json!({"kubernetes.io/ingress.class": "edge"}),
            name => one["spec"]["ingressClassName"] = json!(name),
        }
        routing.apply(&[one]);
    }
    // The classes are sent last, so they change earlier results.
    routing.apply(classes);
    routing.assert_matches_fresh_instance();
    let is_answered = |name: &&str| service_for(&routing, &format!("{name}x.example"), "/") == "web";
    named.into_iter().filter(is_answered).collect()
}

#[test]
fn an_empty_class_counts_as_none() {
    let mut routing = routing(&[]);
    for (host, annotation) in [("a.example", ""), ("b.example", "nginx")] {
        let mut one = ingress(host, 2020, &[rule(host, &[("Prefix", "/", "web")])]);
        one["spec"]["ingressClassName"] = json!("");
        one["metadata"]["annotations"] = json!({"kubernetes.io/ingress.class": annotation});
        routing.apply(&[one]);
    }
    assert_eq!(service_for(&routing, "a.example", "/"), "web");
    assert_eq!(service_for(&routing, "b.example", "/"), "none");
}

#[test]
fn without_classes_ours_is_the_default() {
    assert_eq!(answered(&[]), ["", "sampan"]);
}

#[test]
fn a_class_is_ours_by_its_controller() {
    assert_eq!(
        answered(&[class("edge", OURS, 2020, false), class("nginx", ANOTHER, 2020, false)]),
        ["", "sampan", "edge", "annotated"]
    );
    assert_eq!(answered(&[class("sampan", ANOTHER, 2020, false)]), [""]);
}

#[test]
fn the_default_class_has_those_that_name_none() {
    assert_eq!(answered(&[class("nginx", ANOTHER, 2020, true)]), ["sampan"]);
    assert_eq!(
        answered(&[class("edge", OURS, 2020, true)]),
        ["", "sampan", "edge", "annotated"]
    );
    // If several are marked as default, the newest one is used.
    let both = |ours: usize| [class("edge", OURS, ours, true), class("nginx", ANOTHER, 2021, true)];
    assert_eq!(answered(&both(2022)), ["", "sampan", "edge", "annotated"]);
    assert_eq!(answered(&both(2020)), ["sampan", "edge", "annotated"]);
    assert_eq!(
        answered(&both(2021)),
        ["", "sampan", "edge", "annotated"],
        "and then the first"
    );
}
