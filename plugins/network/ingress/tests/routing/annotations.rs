//! Tests the routes that ingress-nginx's annotations result in.
use super::*;

const SPECIFIC: &str = "ImplementationSpecific";
const LOGIN: &str = "auth-url=http://login.test/check";
const SNIPPET: &str = "configuration-snippet=x";

/// Returns an Ingress for one path of `shop.test`, whose Service has its name.
fn shop(name: &str, kind: &str, path: &str, annotations: &str) -> Value {
    annotated(
        ingress(name, 2020, &[rule("shop.test", &[(kind, path, name)])]),
        annotations,
    )
}

fn route_at(routing: &Routing<Ingress>, path: &str) -> Route {
    route_for(routing, "shop.test", path).unwrap()
}

#[test]
fn a_restricted_path_is_served_by_no_other_rule() {
    let regex = format!("{LOGIN} use-regex=true");
    for (annotations, kind, path, expected) in [
        (SNIPPET, "Prefix", "/admin", "/admin/x=403 /admins=a /admin/public=b"),
        (SNIPPET, "Prefix", "/", "/=403 /admin/public=b"),
        ("server-snippet=x", "Prefix", "/x", "/=403 /admin/public=403"),
        (
            LOGIN,
            SPECIFIC,
            "/admin",
            "/admin/x=z /admin.php=403 /Admin=403 /admin/public=b",
        ),
        (LOGIN, SPECIFIC, "/admins?(/|$)", "/admin=403 /admin/public=403 /=a"),
        (
            &regex,
            SPECIFIC,
            "/admins?(/|$)(.*)",
            "/ADMIN=z /admin/public=z /adminx=a",
        ),
        (&regex, SPECIFIC, "/admin(?!x)", "/admin=403 /=a"),
        (
            "ingress.sampan.dev/filter=gate",
            SPECIFIC,
            "/ad.*",
            "/ads=403 /admin/public=403 /adm=c /=a",
        ),
    ] {
        let routing = routing(&[
            shop("a", "Prefix", "/", ""),
            shop("b", "Prefix", "/admin/public", ""),
            shop("c", "Prefix", "/adm", "ingress.sampan.dev/filter=gate"),
            shop("z", kind, path, annotations),
        ]);
        for (asked, answer) in expected.split(' ').map(|pair| pair.split_once('=').unwrap()) {
            assert_eq!(
                service_for(&routing, "shop.test", asked),
                answer,
                "{annotations} {path}: {asked}"
            );
        }
    }
}

#[test]
fn an_open_pattern_serves_no_restricted_path_that_is_as_narrow() {
    let regex = format!("{LOGIN} use-regex=true");
    let mut routing = routing(&[
        shop("all", SPECIFIC, "/(.*)", "rewrite-target=/$1"),
        shop("api", SPECIFIC, "/api(/|$)(.*)", "rewrite-target=/$2"),
    ]);
    for (annotations, kind, path, expected) in [
        (
            LOGIN,
            "Prefix",
            "/api/admin",
            "/api/admin/x=z /API/admin=403 /api/admins=api /x=all",
        ),
        (
            LOGIN,
            "Exact",
            "/api/admin",
            "/api/admin=z /API/admin=403 /api/admin/x=api",
        ),
        (SNIPPET, "Prefix", "/api/a", "/api/a=403 /api/b=api"),
        ("ingress.sampan.dev/filter=gate", "Prefix", "/api", "/api/a=z /x=all"),
        (LOGIN, "Prefix", "/", "/x=z /api/x=api"),
        (&regex, SPECIFIC, "/a.*", "/ab=z /api/x=api /x=all"),
        ("", "Prefix", "/api/admin", "/api/admin=api"),
    ] {
        routing.apply(&[shop("z", kind, path, annotations)]);
        routing.assert_matches_fresh_instance();
        for (asked, answer) in expected.split(' ').map(|pair| pair.split_once('=').unwrap()) {
            assert_eq!(service_for(&routing, "shop.test", asked), answer, "{path}: {asked}");
        }
    }
    routing.apply(&[annotated(service("z", &json!([])), "konghq.com/plugins=login")]);
    assert_eq!(service_for(&routing, "shop.test", "/api/admin"), "403");
}

#[test]
fn a_pattern_with_source_ranges_gives_way_only_to_a_narrower_login() {
    let ranges = "whitelist-source-range=10.0.0.0/8";
    let mut routing = routing(&[shop(
        "api",
        SPECIFIC,
        "/api(/|$)(.*)",
        &format!("{ranges} use-regex=true"),
    )]);
    for (annotations, path, expected) in [
        (LOGIN, "/api/admin", ["z", "403"]),
        (LOGIN, "/api", ["api", "api"]),
        (ranges, "/api/admin", ["api", "api"]),
    ] {
        routing.apply(&[shop("z", "Prefix", path, annotations)]);
        routing.assert_matches_fresh_instance();
        let served = ["/api/admin", "/API/admin"].map(|asked| service_for(&routing, "shop.test", asked));
        assert_eq!(served, expected, "{annotations} {path}");
    }
}

#[test]
fn a_wider_host_does_not_bypass_a_default_backend_or_a_service() {
    let mut own = shop("web", "Prefix", "/x", LOGIN);
    own["spec"]["defaultBackend"] = backend("web");
    let mut routing = routing(&[own, ingress("any", 2019, &[rule("", &[("Prefix", "/", "any")])])]);
    assert!(route_at(&routing, "/").access.external.is_some());
    routing.apply(&[annotated(service("web", &json!([])), "konghq.com/plugins=login")]);
    assert_eq!(
        ["shop.test", "other"].map(|host| service_for(&routing, host, "/")),
        ["403", "any"]
    );
}

#[test]
fn a_challenge_is_answered_beside_redirects_and_logins() {
    let (path, solver) = ("/.well-known/acme-challenge/token", "cm-acme-http-solver-x");
    let all = format!("{LOGIN} ssl-redirect=true auth-tls-secret=ca backend-protocol=HTTPS rewrite-target=/");
    for annotations in ["whitelist-source-range=0.0.0.0/0,::/0", &all] {
        let routing = routing(&[
            shop("web", "Prefix", "/", &all),
            shop(solver, SPECIFIC, path, annotations),
        ]);
        let route = route_at(&routing, path);
        assert_eq!(route.access, Access::default());
        assert_eq!(
            route.action,
            Action::Forward(Forward::to(&format!("default/{solver}:80")))
        );
    }
    assert!(
        route_at(&routing(&[shop("web", "Exact", path, &all)]), path)
            .access
            .external
            .is_some()
    );
}

#[test]
fn a_rule_for_the_challenges_of_any_client_is_not_redirected_unless_it_has_a_login() {
    let (redirect, path) = ("force-ssl-redirect=true", "/.well-known/acme-challenge");
    for (annotations, rule, is_redirected) in [
        (redirect, path, false),
        (redirect, "/.well-known", true),
        (format!("{redirect} {LOGIN}").as_str(), path, true),
    ] {
        let routing = routing(&[shop("web", "Prefix", rule, annotations)]);
        let access = route_at(&routing, &format!("{path}/token")).access;
        assert_eq!(access.https_only, is_redirected, "{annotations} {rule}");
    }
}

#[test]
fn a_route_says_whether_bodies_are_buffered() {
    use network_annotations::nginx::{BUFFER_BODY, STREAM_BODY};
    for (value, name) in [("on", Some(BUFFER_BODY)), ("off", Some(STREAM_BODY)), ("", None)] {
        let routing = routing(&[shop("web", "Prefix", "/", &format!("proxy-request-buffering={value}"))]);
        let expected = name.map(|name| sampan_sdk::ingress_02::HeaderChange::Remove(name.to_owned()));
        assert_eq!(forward(&route_at(&routing, "/")).request_headers, expected.as_slice());
    }
}

#[test]
fn client_certificates_are_for_the_whole_host() {
    let mut wide = ingress("wide", 2020, &[]);
    wide["spec"]["tls"] = json!([{"hosts": ["*.test"], "secretName": "wide"}]);
    let mut routing = routing(&[shop("a", "Prefix", "/", "ssl-passthrough=true")]);
    assert_eq!(routes(&routing)[0].path, Path::Regex(String::new()));
    routing.apply(&[shop("b", "Prefix", "/b", "auth-tls-secret=default/ca")]);
    routing.apply(&[wide]);
    assert!(route_at(&routing, "/").access.client_certificate.unwrap().required);
    assert_eq!(certificates(&routing)[0], "HostName::Exact(\"shop.test\") wide");
}

#[test]
fn an_unlisted_host_validates_clients_as_its_wildcard_does() {
    let mut own = shop("web", "Prefix", "/web", "");
    own["spec"]["tls"] = json!([{"secretName": "web"}]);
    let mut routing = routing(&[own]);
    let wide = ingress("wide", 2020, &[rule("*.test", &[("Prefix", "/", "wide")])]);
    routing.apply(&[annotated(wide, "auth-tls-secret=ca")]);
    let Some(Entry::Host(host)) = routing
        .entries()
        .into_iter()
        .find(|entry| matches!(entry, Entry::Host(host) if matches!(host.key.name, HostName::Exact(_))))
    else {
        panic!()
    };
    assert!(matches!(host.tls, Some(TlsMode::Https(tls)) if tls.clients.is_some()));
}

#[test]
fn a_canary_has_the_restrictions_and_the_protocol_of_its_main_route() {
    let canary = |more: &str| {
        shop(
            "new",
            "Prefix",
            "/",
            &format!("canary=true canary-weight=30 canary-by-cookie=c {more}"),
        )
    };
    let shares = |routing: &Routing<Ingress>| {
        let of_route = |route: &Route| {
            assert!(route.access.external.is_some());
            let targets = forward(route).targets.iter();
            String::from_iter(targets.map(|one| format!("{}={};", &one.pool.as_ref().unwrap()[8..], one.weight)))
        };
        Vec::from_iter(routes(routing).iter().map(of_route))
    };
    let mut routing = routing(&[canary(""), service("new", &json!([{"name": "http", "port": 80}]))]);
    assert!(matches!(&routes(&routing)[..], [Route { action: Action::Respond(fixed), .. }] if fixed.status == 404));
    routing.apply(&[shop("web", "Prefix", "/", &format!("{LOGIN} backend-protocol=GRPC"))]);
    assert_eq!(shares(&routing), ["web:80+h2=1;"], "it has no endpoints");
    routing.apply(&[slice("new", "new", &["10.244.1.7"])]);
    assert_eq!(
        shares(&routing),
        ["new:80+h2=100;", "web:80+h2=100;", "web:80+h2=70;new:80+h2=30;"]
    );
    for fault in [
        "whitelist-source-range=192.0.2.1",
        SNIPPET,
        "server-snippet=x",
        "canary=yes",
    ] {
        routing.apply(&[canary(fault)]);
        assert_eq!(shares(&routing), ["web:80+h2=1;"], "{fault}");
    }
}

#[test]
fn a_target_replaces_the_whole_path_unless_it_is_that_of_the_rule() {
    let rewrite = |path, target| {
        let routing = routing(&[shop("web", SPECIFIC, path, &format!("rewrite-target={target}"))]);
        forward(&route_at(&routing, "/app/x")).path.clone()
    };
    assert_eq!(
        rewrite("/app(/|$)(.*)", "/$2"),
        Some(PathRewrite::Captures("/$2".to_owned()))
    );
    assert_eq!(rewrite("/", "/"), None);
}

#[test]
fn all_origins_get_no_credentials() {
    let allows = |annotations| {
        route_at(&routing(&[shop("web", "Prefix", "/", annotations)]), "/")
            .cors
            .unwrap()
            .credentials
    };
    assert!(!allows("enable-cors=true") && allows("enable-cors=true cors-allow-origin=https://a.test"));
}
