//! Answers the HTTP-01 challenges of the cluster's own ACME orders (RFC 8555, 8.3), before any route is sought.
//!
//! Keeps the invariant A1 of `docs/internals/acme.md`.
use super::request_target;
use crate::tables::Challenge;
use http::{Method, request::Parts};

const PATH: &str = "/.well-known/acme-challenge/";

/// Returns the answer if a request in plain HTTP is for exactly one of the challenges. `listener` is empty for the port of
/// Ingresses, and begins with the namespace and name of its Gateway otherwise.
pub fn answer<'a>(challenges: &'a [Challenge], head: &Parts, listener: &str) -> Option<&'a str> {
    let token = head.uri.path().strip_prefix(PATH)?;
    let target = request_target::read(head, false).ok()?;
    let gateway = listener.rsplit_once('/').map(|(gateway, _)| gateway);

    let is_meant = |one: &&Challenge| {
        let is_here = gateway.map_or(listener.is_empty(), |gateway| {
            one.gateways.iter().any(|own| own == gateway)
        });
        one.token == token && one.host == target.host() && is_here
    };
    let found = challenges.iter().find(is_meant)?;
    (head.method == Method::GET).then_some(&found.answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    #[test]
    fn only_the_request_of_a_challenge_is_answered() {
        let challenges = [Challenge {
            host: "shop.test".into(),
            token: "abc".into(),
            answer: "abc.key".into(),
            gateways: vec!["shop/edge".into()],
        }];

        for (method, host, rest, listener, is_answered) in [
            ("GET", "shop.test", "abc", "", true),
            ("GET", "Shop.test:80", "abc", "shop/edge/tcp-80", true),
            ("GET", "shop.test", "abc", "blog/edge/tcp-80", false),
            ("GET", "blog.test", "abc", "", false),
            ("GET", "shop.test", "abcd", "", false),
            ("GET", "shop.test", "abc/", "", false),
            ("GET", "shop.test", "abc/../../../admin", "", false),
            ("GET", "shop.test", "", "", false),
            ("POST", "shop.test", "abc", "", false),
        ] {
            let request = Request::builder().method(method).uri(format!("{PATH}{rest}"));
            let (head, ()) = request.header("host", host).body(()).unwrap().into_parts();
            assert_eq!(
                answer(&challenges, &head, listener),
                is_answered.then_some("abc.key"),
                "{method} {host} {rest} {listener}"
            );
        }
    }
}
