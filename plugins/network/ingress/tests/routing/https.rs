//! Tests which routes are only for HTTPS, and how the proxy verifies an authentication server.
use super::*;
use network_annotations::nginx::{ALLOW_HTTP, KEEP_UNDERSCORES};
use sampan_sdk::ingress_02::{Authority, HeaderChange, Reference};

fn site(name: &str, host: &str, path: &str, annotations: &str) -> Value {
    annotated(
        ingress(name, 2020, &[rule(host, &[("Prefix", path, name)])]),
        annotations,
    )
}

fn with_tls(mut ingress: Value, entry: Value) -> Value {
    ingress["spec"]["tls"] = json!([entry]);
    ingress
}

fn is_redirected(routing: &Routing<Ingress>, path: &str) -> bool {
    route_for(routing, "shop.test", path).unwrap().access.https_only
}

#[test]
fn a_host_of_spec_tls_is_redirected_unless_the_ingress_declines() {
    let named = json!({"hosts": ["shop.test"], "secretName": "tls"});
    for (entry, annotations, expected) in [
        (&named, "", true),
        (&json!({"hosts": ["shop.test"]}), "", true),
        (&json!({"hosts": ["*.test"], "secretName": "tls"}), "", true),
        (&json!({"secretName": "tls"}), "", true),
        (&json!({"hosts": ["other.test"], "secretName": "tls"}), "", false),
        (&json!({}), "", false),
        (&named, "ssl-redirect=false", false),
        (&named, "ingress.sampan.dev/ssl-redirect=false", false),
        (&named, "ssl-redirect=false force-ssl-redirect=true", true),
    ] {
        let routing = routing(&[with_tls(site("web", "shop.test", "/", annotations), entry.clone())]);
        assert_eq!(is_redirected(&routing, "/"), expected, "{entry} {annotations}");
    }
}

#[test]
fn the_certificate_of_another_ingress_redirects_all_but_challenges() {
    let challenge = "/.well-known/acme-challenge/token";
    let mut routing = routing(&[
        site("admin", "shop.test", "/admin", "auth-type=basic auth-secret=users"),
        site("cm-acme-http-solver-x", "shop.test", challenge, ""),
    ]);
    assert!(!is_redirected(&routing, "/admin"));

    for entry in [
        json!({"hosts": ["shop.test"], "secretName": "tls"}),
        json!({"hosts": ["shop.test"]}),
    ] {
        routing.apply(&[with_tls(site("web", "shop.test", "/", ""), entry)]);
        assert!(is_redirected(&routing, "/admin") && !is_redirected(&routing, challenge));

        routing.delete("Ingress", "default", "web");
        assert!(!is_redirected(&routing, "/admin"));
    }
}

#[test]
fn a_route_names_the_defaults_that_its_ingress_turns_off() {
    let annotations = "ssl-redirect=false ingress.sampan.dev/underscores-in-headers=true \
        ingress.sampan.dev/strict-transport-security=max-age=0";
    let route = routes(&routing(&[site("web", "shop.test", "/", annotations)])).remove(0);
    let expected = [KEEP_UNDERSCORES, ALLOW_HTTP].map(|name| HeaderChange::Remove(name.to_owned()));
    assert_eq!(forward(&route).request_headers, expected);
    assert!(matches!(&route.response_headers[..], [HeaderChange::Set(one)] if one.value == "max-age=0"));
}

#[test]
fn an_authentication_server_is_verified_with_the_authorities_of_each_ingress() {
    let login = "auth-url=https://login.test/check";
    let routing = routing(&[
        site("a", "shop.test", "/a", login),
        site(
            "b",
            "shop.test",
            "/b",
            &format!("{login} ingress.sampan.dev/login-ca-secret=ca"),
        ),
    ]);
    let (namespace, name) = ("default".to_owned(), "ca".to_owned());
    for (path, expected) in [
        ("/a", Authority::System),
        ("/b", Authority::Secret(Reference { namespace, name })),
    ] {
        let login = route_for(&routing, "shop.test", path).unwrap().access.external.unwrap();
        let pool = pools(&routing)
            .into_iter()
            .find(|pool| pool.name == login.pool)
            .unwrap();
        assert_eq!(pool.tls.unwrap().validation.unwrap().authorities, [expected]);
    }
}
