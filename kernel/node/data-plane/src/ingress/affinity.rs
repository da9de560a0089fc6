//! Keeps a client at one backend. The cookie is a hash of the backend's address, so all nodes read it alike, and store nothing.
use super::{
    headers,
    route::{CompiledRoute, Outcome},
    routing::RoutingState,
};
use http::{HeaderMap, HeaderValue, header};
use sampan_node_plugins::ingress::Affinity;
use std::{
    hash::Hasher,
    net::{IpAddr, SocketAddr},
};

/// FNV-1a, since the hashes of the standard library may differ between versions.
fn hash(backend: SocketAddr) -> u64 {
    let address = match backend.ip() {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    };
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(&address.octets());
    hasher.write(&backend.port().to_be_bytes());
    hasher.finish()
}

/// Returns the backend that a request's cookie names, after the number of its target. None: the route has no such backend.
pub fn backend(route: &CompiledRoute, routing: &RoutingState, request: &HeaderMap) -> Option<(usize, SocketAddr)> {
    let cookie = headers::cookie(request, &route.forward()?.affinity.as_ref()?.cookie)?;
    let wanted = u64::from_str_radix(std::str::from_utf8(cookie).ok()?, 16).ok()?;
    route.targets.iter().enumerate().find_map(|(number, (_, target))| {
        let Outcome::Pool(pool) = &target.outcome else {
            return None;
        };
        Some((
            number,
            routing.addresses(pool).find(|backend| hash(*backend) == wanted)?,
        ))
    })
}

/// With `is_secure` the cookie is only for HTTPS, whatever its attributes say.
pub fn set_cookie(affinity: &Affinity, backend: SocketAddr, is_secure: bool, response: &mut HeaderMap) {
    let cookie = format!("{}={:016x}; {}", affinity.cookie, hash(backend), affinity.attributes);
    let lacks_secure = is_secure && !affinity.attributes.split("; ").any(|one| one == "Secure");
    let cookie = [
        cookie.trim_end_matches("; "),
        if lacks_secure { "; Secure" } else { "" },
    ]
    .concat();
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.append(header::SET_COOKIE, cookie);
    }
}
