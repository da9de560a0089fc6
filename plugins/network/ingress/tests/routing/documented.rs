//! Tests the matching rules by the examples of Kubernetes' documentation:
//! <https://kubernetes.io/docs/concepts/services-networking/ingress/>.
use super::*;

/// A path type, the paths of the rules, the path of a request, and the path that must match.
const EXAMPLES: &[(&str, &[&str], &str, &str)] = &[
    ("Prefix", &["/"], "/any/path", "/"),
    ("Exact", &["/foo"], "/foo", "/foo"),
    ("Exact", &["/foo"], "/bar", "none"),
    ("Exact", &["/foo"], "/foo/", "none"),
    ("Exact", &["/foo/"], "/foo", "none"),
    ("Prefix", &["/foo"], "/foo", "/foo"),
    ("Prefix", &["/foo"], "/foo/", "/foo"),
    ("Prefix", &["/foo/"], "/foo", "/foo/"),
    ("Prefix", &["/foo/"], "/foo/", "/foo/"),
    ("Prefix", &["/aaa/bb"], "/aaa/bbb", "none"),
    ("Prefix", &["/aaa/bbb"], "/aaa/bbb", "/aaa/bbb"),
    ("Prefix", &["/aaa/bbb/"], "/aaa/bbb", "/aaa/bbb/"),
    ("Prefix", &["/aaa/bbb"], "/aaa/bbb/", "/aaa/bbb"),
    ("Prefix", &["/aaa/bbb"], "/aaa/bbb/ccc", "/aaa/bbb"),
    ("Prefix", &["/aaa/bbb"], "/aaa/bbbxyz", "none"),
    ("Prefix", &["/", "/aaa"], "/aaa/ccc", "/aaa"),
    ("Prefix", &["/", "/aaa", "/aaa/bbb"], "/aaa/bbb", "/aaa/bbb"),
    ("Prefix", &["/", "/aaa", "/aaa/bbb"], "/ccc", "/"),
    ("Prefix", &["/aaa"], "/ccc", "none"),
    ("Prefix", &["/aaa"], "/AAA", "none"),
];

#[test]
fn paths_match_as_documented() {
    for (kind, paths, asked, expected) in EXAMPLES {
        let named: Vec<(&str, &str, &str)> = paths.iter().map(|path| (*kind, *path, *path)).collect();
        let routing = routing(&[ingress("web", 2020, &[rule("", &named)])]);
        assert_eq!(
            service_for(&routing, "a.example", asked),
            *expected,
            "{kind} {paths:?} {asked}"
        );
    }
    let mixed = rule("", &[("Prefix", "/foo", "prefix"), ("Exact", "/foo", "exact")]);
    let routing = routing(&[ingress("web", 2020, &[mixed])]);
    assert_eq!(service_for(&routing, "a.example", "/foo"), "exact");
    assert_eq!(service_for(&routing, "a.example", "/foo/bar"), "prefix");
}

#[test]
fn hosts_match_as_documented() {
    let rules = [
        rule("*.foo.com", &[("Prefix", "/", "wildcard")]),
        rule("bar.foo.com", &[("Prefix", "/exact", "exact")]),
        rule("", &[("Prefix", "/any", "any")]),
    ];
    let routing = routing(&[ingress("web", 2020, &rules)]);
    for (name, path, expected) in [
        ("bar.foo.com", "/exact", "exact"),
        ("bar.foo.com", "/other", "wildcard"),
        ("other.foo.com", "/exact", "wildcard"),
        ("baz.bar.foo.com", "/exact", "none"),
        ("foo.com", "/exact", "none"),
        ("foo.com", "/any/thing", "any"),
        ("bar.foo.com", "/any", "wildcard"),
        ("", "/any", "any"),
    ] {
        assert_eq!(service_for(&routing, name, path), expected, "{name}{path}");
    }
}

#[test]
fn the_default_backend_answers_what_nothing_matches() {
    let mut of_a = ingress("a", 2022, &[rule("a.example", &[("Prefix", "/x", "x")])]);
    of_a["spec"]["defaultBackend"] = backend("default-a");
    let mut of_b = ingress("b", 2021, &[rule("b.example", &[])]);
    of_b["spec"]["defaultBackend"] = backend("default-b");
    let mut of_all = ingress("all", 2023, &[]);
    of_all["spec"]["defaultBackend"] = backend("default-all");
    let any = ingress("any", 2024, &[rule("", &[("Exact", "/any", "any")])]);
    let mut routing = routing(&[of_a, of_b, of_all, any]);
    let asked = |routing: &Routing<Ingress>| {
        let one = |name, path| service_for(routing, name, path);
        [
            one("a.example", "/x"),
            one("a.example", "/y"),
            one("b.example", "/x"),
            one("c.example", "/x"),
            one("a.example", "/any"),
        ]
    };
    assert_eq!(
        asked(&routing),
        ["x", "default-a", "default-b", "default-all", "default-a"]
    );
    // A default backend serves only the hosts of its Ingress.
    routing.delete("Ingress", "default", "all");
    assert_eq!(asked(&routing), ["x", "default-a", "default-b", "none", "default-a"]);
    routing.delete("Ingress", "default", "b");
    assert_eq!(asked(&routing), ["x", "default-a", "none", "none", "default-a"]);
}

#[test]
fn of_what_is_said_twice_the_older_has_it() {
    let one = |name: &str, year: usize| ingress(name, year, &[rule("a.example", &[("Prefix", "/x/", name)])]);
    let mut routing = routing(&[one("young", 2023), one("old", 2021), one("also-old", 2021)]);
    assert_eq!(service_for(&routing, "a.example", "/x"), "also-old");
    routing.delete("Ingress", "default", "also-old");
    assert_eq!(service_for(&routing, "a.example", "/x"), "old");
    routing.delete("Ingress", "default", "old");
    assert_eq!(service_for(&routing, "a.example", "/x"), "young");
    routing.delete("Ingress", "default", "young");
    assert!(routing.entries().is_empty(), "{:?}", routing.entries());
}

#[test]
fn certificates_are_those_of_hosts() {
    let mut web = ingress("web", 2022, &[rule("a.example", &[("Prefix", "/", "web")])]);
    web["spec"]["tls"] = json!([{"hosts": ["a.example", "*.b.example"], "secretName": "ab"}, {"secretName": "all"},
        {"hosts": ["c.example"]}]);
    let mut older = ingress("older", 2021, &[]);
    older["spec"]["tls"] = json!([{"hosts": ["a.example"], "secretName": "older"}]);
    let mut routing = routing(&[web, older]);
    assert_eq!(
        certificates(&routing),
        [
            "HostName::Exact(\"a.example\") older",
            "HostName::Wildcard(\"b.example\") ab",
            "HostName::Any all"
        ]
    );
    routing.delete("Ingress", "default", "older");
    assert_eq!(certificates(&routing)[0], "HostName::Exact(\"a.example\") ab");
}

#[test]
fn a_host_that_no_entry_of_tls_names_tries_the_secrets_of_its_ingress() {
    let with = |name: &str, year, host: &str, tls: Value| {
        let mut one = ingress(name, year, &[rule(host, &[])]);
        one["spec"]["tls"] = json!([{"hosts": tls, "secretName": name}]);
        one
    };
    let mut routing = routing(&[
        with("one", 2020, "one.test", json!([])),
        with("two", 2021, "two.test", json!([])),
        with("san", 2022, "www.san.test", json!(["san.test"])),
    ]);
    let secrets = |routing: &Routing<Ingress>, name: &str| {
        routing.assert_matches_fresh_instance();
        let found = routing.entries().into_iter().find_map(|entry| match entry {
            Entry::Host(host) if host.key.name == HostName::Exact(name.to_owned()) => host.tls,
            _ => None,
        });
        let Some(TlsMode::Https(tls)) = found else {
            panic!("{name}")
        };
        Vec::from_iter(tls.certificates.into_iter().map(|secret| secret.name)).join(" ")
    };
    assert_eq!(secrets(&routing, "two.test"), "two one");
    assert_eq!(secrets(&routing, "www.san.test"), "san one two");
    routing.apply(&[with("wild", 2023, "x.san.test", json!(["*.san.test"]))]);
    assert_eq!(secrets(&routing, "www.san.test"), "wild san one two");
    routing.delete("Ingress", "default", "one");
    assert_eq!(secrets(&routing, "www.san.test"), "wild san two");
    routing.apply(&[with("named", 2024, "two.test", json!(["two.test"]))]);
    assert_eq!(secrets(&routing, "two.test"), "named");
}

#[test]
fn annotations_rewrite_and_filter() {
    let with = |annotations: Value| {
        let mut web = ingress("web", 2020, &[rule("", &[("Prefix", "/api", "web")])]);
        web["metadata"]["annotations"] = annotations;
        let route = routes(&routing(&[web])).remove(0);
        (forward(&route).path.clone(), route.access.filter)
    };
    assert_eq!(with(Value::Null), (None, None));
    let both = json!({"ingress.sampan.dev/rewrite": "/v2", "ingress.sampan.dev/filter": "limits"});
    assert_eq!(
        with(both),
        (Some(PathRewrite::Prefix("/v2".to_owned())), Some("limits".to_owned()))
    );
    // The kernel would refuse these values. They must neither invalidate the plan nor disable the filter.
    let bad = json!({"ingress.sampan.dev/rewrite": "v2?", "ingress.sampan.dev/filter": "../x"});
    assert_eq!(with(bad), (None, Some("no-name".to_owned())));
}

/// Objects from before a validation rule existed may be invalid. They are ignored, and the others still work.
#[test]
fn invalid_routes_are_left_out() {
    let rules = [
        rule("Not A Host", &[("Prefix", "/", "bad")]),
        rule("*.", &[("Prefix", "/", "bad")]),
        rule(
            "a.example",
            &[
                ("Prefix", "no-slash", "bad"),
                ("Regex", "/x", "bad"),
                ("ImplementationSpecific", "", "good"),
            ],
        ),
    ];
    let long = format!("/{}", "x".repeat(16 << 10));
    let routing = routing(&[
        ingress("web", 2020, &rules),
        ingress("long", 2020, &[rule("a.example", &[("Exact", &long, "bad")])]),
    ]);
    assert_eq!(routes(&routing).len(), 1);
    assert_eq!(service_for(&routing, "a.example", "/x"), "good");
}
