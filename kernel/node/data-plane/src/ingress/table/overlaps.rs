//! Keeps a route of an Ingress from serving a request that a restricted route matches too.
//!
//! The order of routes cannot do that, since it follows from the texts of patterns, and not from what they match.
//!
//! Keeps the invariant I8 of `docs/internals/networking.md`.
use super::{
    paths::PathIndex,
    restrictions::{enforces, is_pattern},
};
use crate::ingress::route::CompiledRoute;
use http::request::Parts;
use sampan_node_plugins::ingress::{Action, HostName, Path, Route, RouteKey};
use std::sync::{Arc, LazyLock};

static CONFLICT: LazyLock<Arc<CompiledRoute>> = LazyLock::new(|| {
    let action = Action::respond(
        403,
        "two rules with different restrictions match this path: give both the same ones",
    );
    let route = Route::new(
        RouteKey::new("", HostName::Any, ""),
        Path::Prefix("/".to_owned()),
        action,
    );
    Arc::new(CompiledRoute::new(Arc::default(), route))
});

/// Returns the first route for a request, or a later one if that has further restrictions. If each has one that the other lacks, the
/// answer is 403.
pub fn find<'a>(paths: &'a PathIndex, path: &str, head: &Parts) -> Option<&'a Arc<CompiledRoute>> {
    let first = paths.find(path, head, |_| true)?;
    if !paths.may_overlap() {
        return Some(first);
    }

    let bypassed_by = |route: &CompiledRoute| paths.find(path, head, |other| bypasses(route, other, path, head));
    Some(match bypassed_by(first) {
        None => first,
        Some(other) if enforces(&other.entry.access, &first.entry.access) && bypassed_by(other).is_none() => other,
        Some(_) => &CONFLICT,
    })
}

/// Returns whether a route that matches a path must not serve it, if the other one matches too.
fn bypasses(route: &CompiledRoute, other: &CompiledRoute, path: &str, head: &Parts) -> bool {
    let own = &route.entry;
    let theirs = &other.entry;
    let denies = matches!(&own.action, Action::Respond(fixed) if fixed.status >= 400);
    (is_pattern(route) || is_pattern(other))
        && !denies
        && own.path != theirs.path
        && !enforces(&own.access, &theirs.access)
        && !is_exception(route, other, path, head)
}

/// Returns whether a route names a part of what another one covers, as `/api/public/(.*)` does of `/api/(.*)`. It would have no
/// purpose if the other one applied. That holds if the other also matches the paths beside its literal start.
fn is_exception(route: &CompiledRoute, other: &CompiledRoute, path: &str, head: &Parts) -> bool {
    let start = path.get(..route.matcher.start().len()).unwrap_or_default();
    let mut beside = start.trim_matches('/').chars();
    beside.next_back();
    matches!(route.entry.path, Path::Exact(_)) || other.matcher.matches(&format!("/{}\0/\0", beside.as_str()), head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::table::{Table, TableChange};
    use sampan_node_plugins::ingress::{BasicAuth, Forward, Reference};

    /// Returns the route of a path that is a pattern if it has a group. Its id is its Secret of users, or "open".
    fn route(text: &str, users: &str, order: u64) -> Route {
        let path = match text.strip_prefix('=') {
            Some(exact) => Path::Exact(exact.to_owned()),
            None if text.contains('(') => Path::Regex(format!("(?i){text}.*")),
            None => Path::Prefix(text.to_owned()),
        };
        let mut route = Route::new(
            RouteKey::new("", HostName::Any, users),
            path,
            Action::Forward(Forward::to("web")),
        );
        route.order = vec![order];
        route.access.basic = (users != "open").then(|| BasicAuth {
            realm: String::new(),
            secret: Reference {
                namespace: "shop".to_owned(),
                name: users.to_owned(),
            },
            key_per_user: false,
        });
        route
    }

    #[test]
    fn a_restriction_holds_unless_the_first_route_is_an_exception() {
        let wide = "/api/([a-z0-9]+)(.*)";
        for (first, users, restricted, asked, expected) in [
            (wide, "open", "/(api|v1)/admin", "/api/admin", "admins"),
            (wide, "open", "/(api|v1)/admin", "/API/Admin/x", "admins"),
            (wide, "open", "/(api|v1)/admin", "/api/items", "open"),
            (wide, "open", "/(api|v1)/(.*)", "/api/items", "admins"),
            (
                "/api/documents",
                "open",
                "/(.*)/admin",
                "/api/documents/admin",
                "admins",
            ),
            (wide, "guests", "/api/admin", "/api/admin", "403"),
            ("/api/public/(.*)", "open", "/api/(.*)", "/api/public/x", "open"),
            ("/api/public/(.*)", "open", "/(api|v1)/(.*)", "/api/public/x", "open"),
            ("/api/public", "guests", "/api(/|$)(.*)", "/api/public", "guests"),
            ("/a/(.*)", "open", "/", "/a/x", "open"),
            ("=/api/admin", "open", "/(api|v1)/admin", "/api/admin", "open"),
        ] {
            let mut table = Table::default();
            for route in [route(first, users, 0), route(restricted, "admins", 1)] {
                table.change(TableChange::Route(route.key.clone(), Some(Box::new(route))));
            }

            let head = http::Request::get(asked).body(()).unwrap().into_parts().0;
            let found = &table.lookup("", "shop.test", &head).unwrap().route.entry;
            let answer = match &found.action {
                Action::Respond(fixed) => fixed.status.to_string(),
                _ => found.key.id.clone(),
            };
            assert_eq!(answer, expected, "{asked} with {first} before {restricted}");
        }
    }
}
