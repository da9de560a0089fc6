//! Tests which requests the annotations of Ingresses close.
use super::*;
use crate::testing::proxy_table;
use sampan_client::WatchEvent;
use sampan_data_plane::ingress::Table;
use sampan_node_plugins::ingress::{Entry, Pool, Protocol, Routing};
use serde_json::{Value, json};

const LOGIN: &str = "nginx.ingress.kubernetes.io/auth-url";

fn ingress(name: &str, annotation: &str, kind: &str, path: &str) -> Value {
    let backend = json!({"service": {"name": name}});
    let rule = json!({"host": "shop", "http": {"paths": [{"path": path, "pathType": kind, "backend": backend}]}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"rules": [rule], "defaultBackend": backend},
        "metadata": {"name": name, "namespace": "a", "annotations": {annotation: "gate"}},
        "status": {"loadBalancer": {"ingress": [{"ports": 7}]}}})
}

/// Returns the options of these objects, as a node has them after a restart.
fn options(all: &[Value]) -> IngressOptions {
    let (mut options, mut objects) = (IngressOptions::default(), ObjectIndex::default());
    for object in all.iter().map(|json| Object::from_value(json).unwrap()) {
        let changes = objects.take(&object.key().unwrap().resource, WatchEvent::Applied(object.into()));
        changes.iter().for_each(|change| options.update(change));
        options.settle(&objects);
    }
    IngressOptions::resuming(serde_json::from_value(json!(options.stored(options.keys()))).unwrap())
}

/// Returns a table with these prefixes for the host `shop`, and a default backend for all hosts. `/cart` has a filter.
fn table(options: &IngressOptions, prefixes: &[&str]) -> Table {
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
    let pool = Entry::Pool(Pool {
        name: "web".into(),
        protocol: Protocol::Http1,
        backends: Vec::new(),
    });
    let shop = host(HostName::Exact("shop".into()), prefixes.iter().map(route).collect());
    proxy_table(&Routing::with([pool, shop, host(HostName::Any, Vec::new())]), options)
}

fn is_open(table: &Table, path: &str) -> bool {
    table.find("shop", path).unwrap().options.access == Access::Open
}

#[test]
fn a_host_with_too_many_paths_is_named() {
    let mut large = ingress("large", "note", "Prefix", "/");
    let paths = (0..10_000).map(|number| json!({"path": format!("/{number}"), "pathType": "Prefix"}));
    large["spec"]["rules"][0]["http"]["paths"] = paths.collect();
    assert_eq!(options(std::slice::from_ref(&large)).excess(), None);
    let mut options = options(&[large, ingress("more", "note", "Prefix", "/more")]);
    assert!(options.excess().unwrap().contains("shop have more than 10000 paths"));
    options.set(&Key::new(RESOURCE, "a", "more"), None);
    assert_eq!(options.excess(), None);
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
        let options = options(&[
            ingress("a", "none", "Prefix", "/"),
            ingress("b", annotation, kind, path),
        ]);
        let table = table(&options, &["/admin/public", "/cart", path, "/"]);
        for (requests, expected) in [(closed, false), (open, true)] {
            for request in requests.split_whitespace() {
                assert_eq!(is_open(&table, request), expected, "{path}: {request}");
            }
        }
    }
}

#[test]
fn a_default_backend_has_the_restrictions_and_the_filter_of_its_ingress() {
    let table = |annotation| table(&options(&[ingress("a", annotation, "Prefix", "/a")]), &[]);
    for host in ["shop", "other"] {
        assert_eq!(table(LOGIN).find(host, "/").unwrap().options.access, Access::Closed);
        assert_eq!(
            table("ingress.sampan.dev/filter").find(host, "/").unwrap().filter,
            Some("gate")
        );
    }
}

/// Returns the options of a request. Each of `routed` is a host with a prefix, or with a default backend if that is empty.
fn requested(ingress: Value, routed: &[(HostName, &str)], host: &str, path: &str) -> RouteOptions {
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
    let pool = Entry::Pool(Pool {
        name: "web".into(),
        protocol: Protocol::Http1,
        backends: Vec::new(),
    });
    let table = proxy_table(&Routing::with([pool].into_iter().chain(hosts)), &options(&[ingress]));
    table.find(host, path).unwrap().options
}

#[test]
fn a_rule_for_all_hosts_does_not_bypass_the_restrictions_of_a_default_backend() {
    let routed = [(HostName::Exact("shop".into()), ""), (HostName::Any, "/")];
    for (annotation, expected) in [
        ("none", (Access::Open, false)),
        (LOGIN, (Access::Closed, false)),
        ("ingress.sampan.dev/filter", (Access::Closed, false)),
        ("nginx.ingress.kubernetes.io/ssl-redirect", (Access::Open, true)),
    ] {
        let mut ingress = ingress("a", annotation, "Prefix", "/");
        ingress["spec"]["rules"] = json!([{"host": "shop"}]);
        let found = requested(ingress.clone(), &routed, "shop", "/x");
        assert_eq!((found.access, found.redirects), expected, "{annotation}");
        assert_eq!(requested(ingress, &routed, "other", "/x"), RouteOptions::default());
    }
}

#[test]
fn a_host_without_routes_can_be_closed() {
    let mut ingress = ingress("a", "nginx.org/server-snippets", "Prefix", "/");
    ingress["spec"] = json!({"rules": [{"host": "shop"}]});
    let access = |host| requested(ingress.clone(), &[(HostName::Any, "/")], host, "/").access;
    assert_eq!(["shop", "other"].map(access), [Access::Closed, Access::Open]);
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
    let is_open = |host| requested(ingress.clone(), &routed, host, "/secret").access == Access::Open;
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
        let table = table(&options(&[login]), &["/login", "/"]);
        let redirects = |path| table.find("shop", path).unwrap().options.redirects;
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
    let table = table(&options(&[ingress("a", "none", "Prefix", "/"), login]), &["/"]);
    assert_eq!(
        ["/login/", "/"].map(|path| table.find("shop", path).unwrap().options.redirects),
        [true, false]
    );
}

#[test]
fn the_annotations_of_a_master_apply_to_its_minions() {
    let found = |annotation| {
        let mut master = ingress("master", annotation, "Prefix", "/");
        master["metadata"]["annotations"]["nginx.org/mergeable-ingress-type"] = json!("master");
        master["spec"] = json!({"rules": [{"host": "shop"}]});
        let table = table(
            &options(&[master, ingress("minion", "none", "Prefix", "/tea")]),
            &["/tea"],
        );
        let options = table.find("shop", "/tea").unwrap().options;
        (options.access, options.redirects)
    };
    assert_eq!(found("none"), (Access::Open, false));
    assert_eq!(found("nginx.org/basic-auth-secret"), (Access::Closed, false));
    assert_eq!(found("nginx.org/redirect-to-https"), (Access::Open, true));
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
        let options = options(&[theirs.clone(), ours.clone(), later]);
        assert_eq!(is_open(&table(&options, &["/"]), "/"), expected);
    }
}

#[test]
fn routes_that_were_stored_without_options_wait_for_them() {
    let mut options = IngressOptions::resuming(None);
    assert!(!is_open(&table(&options, &["/"]), "/"));
    options.settle(&ObjectIndex::default());
    assert!(is_open(&table(&options, &["/"]), "/"));
}
