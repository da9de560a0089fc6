//! Compares the restrictions of routes.
use crate::ingress::route::CompiledRoute;
use sampan_node_plugins::ingress::{Access, Path};

pub fn is_pattern(route: &CompiledRoute) -> bool {
    matches!(route.entry.path, Path::Regex(_))
}

/// Returns whether a route of an Ingress keeps some clients out. The Gateway API defines the precedence of its own routes.
pub fn is_restricted(route: &CompiledRoute) -> bool {
    route.entry.key.group.is_empty() && !enforces(&Access::default(), &route.entry.access)
}

/// Returns whether all clients that pass one route would pass another. Client certificates apply to the whole host anyway.
pub fn enforces(own: &Access, wanted: &Access) -> bool {
    let [own_login, wanted_login] = [own, wanted].map(|access| {
        let users = access.basic.as_ref().map(|basic| &basic.secret);
        (users, access.external.as_ref().map(|auth| (&auth.host, &auth.path)))
    });
    let checks = [
        (wanted.allowed.is_some(), own.allowed == wanted.allowed),
        (wanted.basic.is_some(), own_login.0 == wanted_login.0),
        (wanted.external.is_some(), own_login.1 == wanted_login.1),
    ];
    let mut needed = checks.iter().filter(|(is_wanted, _)| *is_wanted).peekable();

    let has_checks = match (own.satisfy_any, wanted.satisfy_any) {
        _ if needed.peek().is_none() => true,
        (false, false) => needed.all(|(_, is_same)| *is_same),
        (false, true) => needed.any(|(_, is_same)| *is_same),
        (true, is_any) => is_any && checks.iter().all(|(_, is_same)| *is_same),
    };
    has_checks
        && (wanted.denied.is_empty() || own.denied == wanted.denied)
        && (wanted.filter.is_none() || own.filter == wanted.filter)
}
