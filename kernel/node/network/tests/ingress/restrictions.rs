//! Tests which requests the annotations of Ingresses close under a plugin of the contract 0.1.
use crate::ingress::fixtures;
use sampan_api::Object;
use sampan_data_plane::ingress::Table;
use sampan_node_plugins::ingress::{
    Action,
    v1::{self, Entry, HostName, Path, Route, VirtualHost},
};
use serde_json::{Value, json};

const LOGIN: &str = "nginx.ingress.kubernetes.io/auth-url";

fn ingress(name: &str, annotation: &str, kind: &str, path: &str) -> Value {
    let backend = json!({"service": {"name": name}});
    let rule = json!({"host": "shop", "http": {"paths": [{"path": path, "pathType": kind, "backend": backend}]}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"rules": [rule], "defaultBackend": backend},
        "metadata": {"name": name, "namespace": "a", "annotations": {annotation: "gate"}},
        "status": {"loadBalancer": {"ingress": [{"ports": 7}]}}})
}

fn proxy_table(hosts: Vec<Entry>, objects: &[Value]) -> Table {
    let objects = Vec::from_iter(objects.iter().map(|json| Object::from_value(json).unwrap()));
    let mut table = Table::default();
    for row in fixtures::Table::of(v1::converted(hosts, &objects)).rows {
        table.change(row);
    }
    table
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Open,
    Filtered,
    Redirected,
    Closed,
}

fn verdict(table: &Table, host: &str, path: &str) -> Verdict {
    let (head, ()) = http::Request::get(path).body(()).unwrap().into_parts();
    let found = table.lookup("", host, &head).unwrap();
    match found.route.entry.action {
        Action::Respond(_) => Verdict::Closed,
        _ if found.https_only => Verdict::Redirected,
        _ if found.is_ambiguous => Verdict::Closed,
        _ if found.route.entry.access.filter.is_some() => Verdict::Filtered,
        _ => Verdict::Open,
    }
}

/// Returns a table with these prefixes for the host `shop`, and a default backend for all hosts. `/cart` has a filter.
fn table(objects: &[Value], prefixes: &[&str]) -> Table {
    let route = |path: &&str| Route {
        path: Path::Prefix((*path).to_owned()),
        pool: "web".into(),
        rewrite: None,
        filter: (*path == "/cart").then(|| "gate".into()),
    };
    let host = |host, routes| {
        Entry::Host(VirtualHost {
            host,
            routes,
            otherwise: Some("web".into()),
        })
    };
    let shop = host(HostName::Exact("shop".into()), prefixes.iter().map(route).collect());
    proxy_table(vec![shop, host(HostName::Any, Vec::new())], objects)
}

fn is_open(table: &Table, path: &str) -> bool {
    verdict(table, "shop", path) != Verdict::Closed
}

#[test]
fn a_closed_path_is_served_by_no_other_rule() {
    let specific = "ImplementationSpecific";
    for (annotation, kind, path, closed, open) in [
        (
            LOGIN,
            "Prefix",
            "/admin",
            "/admin /admin/x //admin /%61dmin /admin%2Fx /c%61rt /admin;x /;a/admin /cart;x /\\admin /admin%5Cx",
            "/ /admins /admin/public /a%20b /cart//1 /%",
        ),
        (LOGIN, specific, "/admin", "/admin.php /Admin", "/ /admin/public"),
        (LOGIN, specific, "/admins?(/|$)(.*)", "/admin /admin/public", "/ /cart"),
        (
            "ingress.sampan.dev/filter",
            specific,
            "/ca.*",
            "/ca /cash/1",
            "/ /cart/1",
        ),
        (LOGIN, specific, "/a|/b", "/b", ""),
        (LOGIN, "Prefix", "/", "/ /x", "/cart"),
        ("nginx.org/server-snippets", "Prefix", "/admin", "/ /cart", ""),
    ] {
        let objects = [
            ingress("a", "none", "Prefix", "/"),
            ingress("b", annotation, kind, path),
        ];
        let table = table(&objects, &["/admin/public", "/cart", path, "/"]);
        for (requests, expected) in [(closed, false), (open, true)] {
            for request in requests.split_whitespace() {
                assert_eq!(is_open(&table, request), expected, "{path}: {request}");
            }
        }
    }
}

#[test]
fn a_default_backend_has_the_restrictions_and_the_filter_of_its_ingress() {
    let table = |annotation| table(&[ingress("a", annotation, "Prefix", "/a")], &[]);
    for host in ["shop", "other"] {
        assert_eq!(verdict(&table(LOGIN), host, "/"), Verdict::Closed);
        assert_eq!(
            verdict(&table("ingress.sampan.dev/filter"), host, "/"),
            Verdict::Filtered
        );
    }
}

/// Returns the verdict about a request. Each of `routed` is a host with a prefix, or with a default backend if that is empty.
fn requested(ingress: Value, routed: &[(HostName, &str)], host: &str, path: &str) -> Verdict {
    let hosts = routed.iter().map(|(host, prefix)| {
        let route = Route {
            path: Path::Prefix((*prefix).to_owned()),
            pool: "web".into(),
            rewrite: None,
            filter: None,
        };
        Entry::Host(VirtualHost {
            host: host.clone(),
            routes: Vec::from_iter((!prefix.is_empty()).then_some(route)),
            otherwise: prefix.is_empty().then(|| "web".into()),
        })
    });
    verdict(&proxy_table(hosts.collect(), &[ingress]), host, path)
}

#[test]
fn a_rule_for_all_hosts_does_not_bypass_the_restrictions_of_a_default_backend() {
    let routed = [(HostName::Exact("shop".into()), ""), (HostName::Any, "/")];
    for (annotation, expected) in [
        ("none", Verdict::Open),
        (LOGIN, Verdict::Closed),
        ("ingress.sampan.dev/filter", Verdict::Filtered),
        ("nginx.ingress.kubernetes.io/ssl-redirect", Verdict::Redirected),
    ] {
        let mut ingress = ingress("a", annotation, "Prefix", "/");
        ingress["spec"]["rules"] = json!([{"host": "shop"}]);
        let found = requested(ingress.clone(), &routed, "shop", "/x");
        assert_eq!(found, expected, "{annotation}");
        assert_eq!(requested(ingress, &routed, "other", "/x"), Verdict::Open);
    }
}

#[test]
fn a_host_without_routes_can_be_closed() {
    let mut ingress = ingress("a", "nginx.org/server-snippets", "Prefix", "/");
    ingress["spec"] = json!({"rules": [{"host": "shop"}]});
    let access = |host| requested(ingress.clone(), &[(HostName::Any, "/")], host, "/");
    assert_eq!(["shop", "other"].map(access), [Verdict::Closed, Verdict::Open]);
}

#[test]
fn the_rules_of_an_exact_host_go_before_a_closed_wildcard() {
    let mut ingress = ingress("a", LOGIN, "Prefix", "/secret");
    ingress["spec"]["rules"][0]["host"] = json!("*.t");
    let routed = [
        (HostName::Wildcard("t".into()), "/secret"),
        (HostName::Exact("own.t".into()), "/"),
        (HostName::Exact("partial.t".into()), "/public"),
        (HostName::Any, "/"),
    ];
    let is_open = |host| requested(ingress.clone(), &routed, host, "/secret") == Verdict::Open;
    assert_eq!(["own.t", "partial.t", "other.t"].map(is_open), [true, false, false]);
}

#[test]
fn a_redirect_needs_no_tls_in_the_same_ingress() {
    for domain in [
        "nginx.ingress.kubernetes.io",
        "nginx.ingress.k8s.io",
        "ngnix.ingres.kubernetes.io",
    ] {
        let login = ingress("a", &format!("{domain}/ssl-redirect"), "Prefix", "/login");
        let table = table(&[login], &["/login", "/"]);
        let redirects = |path| verdict(&table, "shop", path) == Verdict::Redirected;
        assert_eq!(
            ["/login", "//login", "/%6cogin", "/"].map(redirects),
            [true, true, true, false],
            "{domain}"
        );
    }
}

#[test]
fn a_pattern_that_needs_https_is_redirected_by_any_rule() {
    let login = ingress(
        "b",
        "nginx.ingress.kubernetes.io/force-ssl-redirect",
        "Prefix",
        "/login(/|$)(.*)",
    );
    let table = table(&[ingress("a", "none", "Prefix", "/"), login], &["/"]);
    assert_eq!(
        ["/login/", "/"].map(|path| verdict(&table, "shop", path) == Verdict::Redirected),
        [true, false]
    );
}

#[test]
fn the_annotations_of_a_master_apply_to_its_minions() {
    let found = |annotation| {
        let mut master = ingress("master", annotation, "Prefix", "/");
        master["metadata"]["annotations"]["nginx.org/mergeable-ingress-type"] = json!("master");
        master["spec"] = json!({"rules": [{"host": "shop"}]});
        let table = table(&[master, ingress("minion", "none", "Prefix", "/tea")], &["/tea"]);
        verdict(&table, "shop", "/tea")
    };
    assert_eq!(found("none"), Verdict::Open);
    assert_eq!(found("nginx.org/basic-auth-secret"), Verdict::Closed);
    assert_eq!(found("nginx.org/redirect-to-https"), Verdict::Redirected);
}

#[test]
fn later_classes_and_services_count() {
    let (mut theirs, ours) = (ingress("a", LOGIN, "Prefix", "/"), ingress("b", "none", "Prefix", "/"));
    theirs["spec"]["ingressClassName"] = json!("nginx");
    let class = |controller: &str| {
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "nginx"},
            "spec": {"controller": controller}})
    };
    let service = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "b", "namespace": "a", "annotations": {"konghq.com/plugins": "login"}}});
    for (later, expected) in [
        (class("k8s.io/nginx"), true),
        (class("sampan.dev/ingress"), false),
        (service, false),
    ] {
        let objects = [theirs.clone(), ours.clone(), later];
        assert_eq!(is_open(&table(&objects, &["/"]), "/"), expected);
    }
}
