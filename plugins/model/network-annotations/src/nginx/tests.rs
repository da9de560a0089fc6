//! Tests which annotations close an Ingress, and the values that are derived.
use super::*;

/// Reads `name=value name=value`.
fn read(host: &str, text: &str) -> Settings {
    let pairs = Vec::from_iter(text.split(' ').map(|pair| format!("{PREFIX}{pair}")));
    let rules = Rules {
        namespace: "shop",
        hosts: vec![host],
        paths: 100,
    };
    Settings::read(pairs.iter().map(|pair| pair.split_once('=').unwrap()), &rules)
}

#[test]
fn a_restriction_that_cannot_be_enforced_closes_and_names_its_cause() {
    let long = format!("denylist-source-range={}", "192.0.2.1,".repeat(2000));
    for (text, cause) in [
        ("whitelist-source-range=10.0.0.0/8,10.0.0.0/33", "10.0.0.0/33"),
        ("denylist-source-range=::ffff:10.0.0.1", "not an address"),
        ("allowlist-source-range=::1 whitelist-source-range=::2", "differs"),
        ("auth-type=basic", "auth-secret"),
        ("auth-type=digest auth-secret=users", "expected basic"),
        ("auth-secret=users", "needs auth-type"),
        ("auth-type=basic auth-secret=other/users", "namespace"),
        ("atuh-url=http://login", "did you mean auth-url"),
        ("auth-url=login", "http://"),
        ("auth-url=http://login/$cookie_a", "$cookie_a"),
        ("auth-url=http://$remote_addr/", "host name"),
        ("auth-url=http://[::1]:9/", "loopback"),
        ("auth-url=http://[fd00:ec2::254]/", "metadata"),
        ("canary=yes", "true or false"),
        ("canary=yes", "the canary gets no requests, because Sampan"),
        ("canary=true server-snippet=x", "the canary gets no requests"),
        ("whitelist-source-range=,", "at least one"),
        ("auth-url=https://$host/auth", "wildcard"),
        ("auth-url=http://login auth-response-headers=a;b", "letters"),
        ("auth-url=http://login auth-snippet=x", "snippets"),
        ("auth-url=http://login auth-proxy-set-headers=x", "cannot enforce"),
        ("auth-tls-secret=ca auth-tls-verify-client=yes", "hosts"),
        ("auth-tls-secret=ca auth-tls-match-cn=(?!a)", "look-around"),
        ("auth-tls-secret=ca auth-tls-match-cn=(a{99}){99}", "short"),
        ("ssl-passthrough=true auth-url=http://login", "bypass"),
        ("ssl-passthrough=true", "wildcard"),
        ("backend-protocol=HTTPS proxy-ssl-verify=yes", "true or false"),
        ("configuration-snippet=x", "filter"),
        (&long, "too long"),
    ] {
        let problems = read("*.test", text).problems;
        assert!(
            problems.iter().any(|one| one.closes && one.message.contains(cause)),
            "{text}: {problems:?}"
        );
    }
}

#[test]
fn other_invalid_annotations_have_no_effect() {
    for text in [
        "proxy-body-size=1Gi",
        "limit-rps=-1",
        "rewrite-target=/$uri",
        "canary-weight=5",
        "mirror-host=a",
        "auth-url=",
        "auth-type=",
        "auth-tls-secret=",
        "whitelist-source-range=",
        "enable-cors=true cors-allow-origins=https://a.test",
    ] {
        let settings = read("a.test", text);
        assert!(matches!(&settings.problems[..], [one] if !one.closes), "{text}");
    }
    for text in ["cors-allow-origin=a.test", "cors-allow-origins=https://a.test"] {
        let cors = read("a.test", &format!("enable-cors=true {text}")).cors;
        assert!(cors.unwrap().origins.is_empty(), "{text}");
    }
}

#[test]
fn an_invalid_origin_leaves_the_others_allowed() {
    let settings = read(
        "a.test",
        "enable-cors=true cors-allow-origin=https://a.test/,localhost:3000",
    );
    assert_eq!(settings.cors.unwrap().origins, ["https://a.test"]);
    assert!(matches!(&settings.problems[..], [one] if one.message.contains("localhost:3000")));
}

#[test]
fn the_sign_in_page_learns_the_url_of_the_request() {
    let back = "${scheme}://${http_host}${escaped_request_uri}";
    for (written, expected) in [
        (
            "https://$host/start?rd=$escaped_request_uri",
            "https://${host}/start?rd=${escaped_request_uri}".to_owned(),
        ),
        (
            "https://id.test?rm=$request_method",
            format!("https://id.test?rm=${{request_method}}&rd={back}"),
        ),
        (
            "https://id.test/ auth-signin-redirect-param=to",
            format!("https://id.test/?to={back}"),
        ),
    ] {
        let settings = read("a.test", &format!("auth-url=https://$host/auth auth-signin={written}"));
        assert_eq!(settings.problems, []);
        assert_eq!(settings.access.external.unwrap().sign_in, Some(expected));
    }
}

#[test]
fn an_alternative_outside_of_groups_leaves_no_literal_prefix() {
    let patterns = ["/a(x)|/b", r"/a\(|/b", "/a[(]|/b", "/a(x|y)(/|$)", "/a[|]"];
    assert_eq!(patterns.map(crate::ingress::literal_prefix), ["", "", "", "/a", "/a"]);
}
