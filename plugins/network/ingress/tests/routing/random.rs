//! Compares random Ingresses and requests with the documented behaviour, and changes with a fresh instance.
use super::*;
use sampan_sdk::{serde_json::Map, testing::Rng};

const HOSTS: &[&str] = &["", "a.x", "b.x", "*.x", "*.a.x", "x", "c.a.x", "www.x"];
const PATHS: &[&str] = &["/", "/a", "/a/", "/a/b", "/a/b/", "/ab", "/a/b/c"];
const ASKED: &[&str] = &["/", "/a", "/a/", "/a/b", "/a/b/", "/a/b/c/d", "/ab", "/b", "/abc"];

/// Most of these affect other Ingresses.
const ANNOTATIONS: &[&str] = &[
    "",
    "backend-protocol=HTTPS",
    "canary=true canary-weight=5",
    "auth-tls-secret=ca",
    "use-regex=true",
    "from-to-www-redirect=true",
    "auth-url=http://s1.default.svc/",
    "ingress.sampan.dev/share-hosts-with=*",
    "ssl-passthrough=true",
    "nginx.org/mergeable-ingress-type=master ssl-redirect=true",
];

/// A path of an Ingress.
#[derive(Clone, Debug)]
struct Said {
    year: usize,
    name: String,
    host: &'static str,
    exact: bool,
    path: &'static str,
    service: String,
}

fn host_matches(host: &str, name: &str) -> bool {
    match host.strip_prefix('*') {
        _ if host.is_empty() => true,
        // A wildcard matches exactly one label.
        Some(suffix) => {
            let label = name.strip_suffix(suffix).unwrap_or_default();
            !label.is_empty() && !label.contains('.')
        }
        None => host == name,
    }
}

/// Returns the matching path that takes precedence by the documentation: by host, then by path, then by age.
fn as_documented(all: &[Said], name: &str, asked: &str) -> String {
    let elements = |text: &str| -> Vec<String> {
        let parts = text.split('/').filter(|part| !part.is_empty());
        parts.map(str::to_owned).collect()
    };
    let is_named = all
        .iter()
        .any(|said| !said.host.is_empty() && host_matches(said.host, name));
    let matches = all.iter().filter(|said| {
        let path = if said.exact {
            said.path == asked
        } else {
            elements(asked).starts_with(&elements(said.path))
        };
        host_matches(said.host, name) && path && !(said.host.is_empty() && is_named)
    });
    let best = matches.min_by_key(|said| {
        let host = match said.host {
            "" => 2,
            host if host.starts_with('*') => 1,
            _ => 0,
        };
        let longest = usize::MAX - elements(said.path).len();
        (host, !said.exact, longest, said.year, said.name.clone())
    });
    best.map_or("none".to_owned(), |said| said.service.clone())
}

#[test]
fn random_requests_go_where_documented() {
    let mut rng = Rng::new(1);
    for round in 0..200 {
        let (mut all, mut objects) = (Vec::new(), Vec::new());
        for number in 0..=rng.below(4) {
            let (name, year) = (format!("i{number}"), 2020 + rng.below(3));
            let mut rules = Vec::new();
            for _ in 0..=rng.below(3) {
                let host = rng.one(HOSTS);
                let mut paths = Vec::new();
                for _ in 0..=rng.below(3) {
                    let said = Said {
                        year,
                        name: name.clone(),
                        host,
                        exact: rng.chance(30),
                        path: rng.one(PATHS),
                        service: format!("s{}", all.len()),
                    };
                    all.push(said.clone());
                    paths.push(said);
                }
                let kind = |said: &Said| {
                    if said.exact {
                        "Exact"
                    } else if said.service.ends_with('3') {
                        // The plugin treats it as a prefix.
                        "ImplementationSpecific"
                    } else {
                        "Prefix"
                    }
                };
                let paths: Vec<_> = paths
                    .iter()
                    .map(|said| (kind(said), said.path, said.service.as_str()))
                    .collect();
                rules.push(rule(host, &paths));
            }
            objects.push(ingress(&name, year, &rules));
        }
        let routing = routing(&objects);
        for name in ["a.x", "b.x", "c.x", "x", "c.a.x", "d.a.x", "a.b.c", ""] {
            for asked in ASKED {
                assert_eq!(
                    service_for(&routing, name, asked),
                    as_documented(&all, name, asked),
                    "round {round}: {name}{asked} of {all:#?}"
                );
            }
        }
    }
}

/// After random changes, the sum of all operations must equal the result of a fresh instance.
#[test]
fn changes_add_up_to_the_whole() {
    let mut rng = Rng::new(2);
    let mut routing = routing(&[]);
    let mut there = Map::new();
    for step in 0..1500 {
        let number = rng.below(4);
        let (kind, mut object) = match rng.below(10) {
            0..4 => ("Ingress", random_ingress(&mut rng, &format!("i{number}"))),
            4..6 => {
                let ports = json!([{"name": rng.one(&["http", "web"]), "port": rng.one(&[80, 81])}]);
                (
                    "Service",
                    annotated(
                        service(&format!("s{number}"), &ports),
                        rng.one(&["", "", "konghq.com/plugins=login"]),
                    ),
                )
            }
            6..8 => {
                let all = ["10.244.1.1", "10.244.2.1", "10.244.3.1", "192.0.2.3", "8.8.8.8"];
                let some: Vec<&str> = (0..rng.below(4)).map(|_| rng.one(&all)).collect();
                // A slice may move to another Service.
                let mut slice = slice(&format!("slice{}", rng.below(5)), &format!("s{number}"), &some);
                if rng.chance(40) {
                    slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] = json!("a-user");
                }
                ("EndpointSlice", slice)
            }
            8 => {
                let controller = rng.one(&["sampan.dev/ingress", "example.com/other"]);
                let default = rng.chance(50).to_string();
                let metadata = json!({"name": rng.one(&["sampan", "edge"]),
                    "annotations": {"ingressclass.kubernetes.io/is-default-class": default}});
                (
                    "IngressClass",
                    json!({"kind": "IngressClass", "metadata": metadata, "spec": {"controller": controller}}),
                )
            }
            _ => ("Node", network_node("third", "10.244.3.0/24", "192.0.2.3")),
        };
        if object["metadata"]["namespace"].is_string() && rng.chance(35) {
            object["metadata"]["namespace"] = json!("other");
        }
        let own = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
        let known = format!("{kind} {namespace} {own}");
        if there.contains_key(&known) && rng.chance(30) {
            there.remove(&known);
            routing.delete(kind, &namespace, &own);
        } else {
            there.insert(known, Value::Null);
            routing.apply(&[object]);
        }
        if step % 3 == 0 {
            routing.assert_matches_fresh_instance();
        }
        named_pools_are_there(&routing);
    }
}

fn random_ingress(rng: &mut Rng, name: &str) -> Value {
    let mut rules = Vec::new();
    for _ in 0..rng.below(3) {
        let service = format!("s{}", rng.below(4));
        let kind = rng.one(&["Exact", "Prefix"]);
        rules.push(rule(rng.one(HOSTS), &[(kind, rng.one(PATHS), &service)]));
    }
    let mut object = ingress(name, 2020 + rng.below(2), &rules);
    if rng.chance(30) {
        object["spec"]["defaultBackend"] = backend(&format!("s{}", rng.below(4)));
    }
    if rng.chance(20) {
        object["spec"]["defaultBackend"] = json!({"resource": {"kind": "Bucket", "name": "b"}});
    }
    if rng.chance(30) {
        object["spec"]["tls"] = json!([{"hosts": [rng.one(&["a.x", "*.x"])], "secretName": name}]);
    } else if rng.chance(15) {
        object["spec"]["tls"] = json!([{"secretName": name}]);
    }
    if rng.chance(30) {
        object["spec"]["ingressClassName"] = json!(rng.one(&["sampan", "edge"]));
    }
    annotated(object, rng.one(ANNOTATIONS))
}

fn named_pools_are_there(routing: &Routing<Ingress>) {
    let names: Vec<String> = pools(routing).into_iter().map(|pool| pool.name).collect();
    for route in routes(routing)
        .iter()
        .filter(|route| matches!(route.action, Action::Forward(_)))
    {
        for pool in forward(route).targets.iter().flat_map(|target| &target.pool) {
            assert!(names.contains(pool), "{pool} of {names:?}");
        }
    }
}
