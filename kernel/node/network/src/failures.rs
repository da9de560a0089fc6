//! Turns the lasting failures of the data plane into failures of the objects that operators know.
use sampan_api::failures::Failure;
use sampan_data_plane::{LastingFailure, Subject};

/// Returns the failure for the node's status; `None` if that of a route says the same.
pub fn of_data_plane(LastingFailure { subject, cause }: &LastingFailure) -> Option<Failure> {
    Some(match subject {
        // The built-in plugin names a route KIND/NAMESPACE/NAME. Other plugins may name it as they like.
        Subject::Route(route, place) => match Vec::from_iter(route.split('/'))[..] {
            [kind, namespace, name] if kind == "Ingress" || kind.ends_with("Route") => {
                Failure::new("RequestsFail", format!("requests for {place} get {cause}")).about(kind, namespace, name)
            }
            _ => Failure::new(
                "RequestsFail",
                format!("requests for {place} (route {route}) get {cause}"),
            ),
        },
        // The pool of a Service begins with NAMESPACE/NAME:PORT, and that of an authentication server with its URL.
        Subject::Backend(pool, address) => {
            let (namespace, name) = pool.split_once(':')?.0.split_once('/')?;
            let message = format!("the proxy gets no answer from its endpoint {address}: {cause}");
            Failure::new("EndpointFails", message)
                .about("Service", namespace, name)
                .at(address.to_string())
        }
        Subject::NameServer(Some(address)) => Failure::new(
            "NameServerFails",
            format!("queries to the name server {address} fail: {cause}"),
        )
        .at(address.to_string()),
        Subject::NameServer(None) => {
            Failure::new("NameServerFails", format!("queries for outside names fail: {cause}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_belongs_to_the_object_that_its_subject_names() {
        let backend = |pool: &str| Subject::Backend(pool.to_owned(), "10.42.0.2:80".parse().unwrap());
        for (subject, expected) in [
            (
                Subject::Route("HTTPRoute/a/shop".into(), "/".into()),
                Some("HTTPRoute a shop"),
            ),
            (Subject::Route("my/own/name".into(), "/".into()), Some("  ")),
            (backend("a/web:80+tls+secret=b"), Some("Service a web")),
            (backend("https://login.example:443"), None),
        ] {
            let failure = of_data_plane(&LastingFailure {
                subject,
                cause: String::new(),
            });
            assert_eq!(
                failure
                    .map(|one| [one.kind, one.namespace, one.name].join(" "))
                    .as_deref(),
                expected
            );
        }
    }
}
