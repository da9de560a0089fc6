//! Decides which hosts an instance may reach. A socket connects to an address, so an instance's access records the names
//! by which the instance has found its addresses.
use crate::error::WorkloadError;
use parking_lot::Mutex;
use sampan_api::allowed_hosts::AllowedHost;
use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// Limit of the results of name lookups that are recorded for an instance. The oldest is dropped first.
const MAX_RESOLVED: usize = 1024;

/// The lists of patterns of a component. A destination must match each list that exists.
#[derive(Default)]
pub(crate) struct Allowlist {
    of_pod: Option<Vec<AllowedHost>>,
    of_route: Option<Vec<AllowedHost>>,
}

impl Allowlist {
    /// Returns None if there is no list.
    ///
    /// # Errors
    /// If a pattern is invalid.
    pub fn parse(of_pod: Option<&[String]>, of_route: Option<&[String]>) -> Result<Option<Arc<Self>>, WorkloadError> {
        let parse = |list: &[String]| {
            let patterns: Result<Vec<AllowedHost>, _> = list.iter().map(|text| text.parse()).collect();
            patterns.map_err(|error| WorkloadError::Setting(format!("the allowed host {error}")))
        };
        let lists = Allowlist {
            of_pod: of_pod.map(parse).transpose()?,
            of_route: of_route.map(parse).transpose()?,
        };
        Ok(of_pod.or(of_route).map(|_| Arc::new(lists)))
    }

    fn each_has(&self, matches: impl Fn(&AllowedHost) -> bool) -> bool {
        let mut lists = self.of_pod.iter().chain(&self.of_route);
        lists.all(|list| list.iter().any(&matches))
    }
}

/// The network access of one instance. Each refusal is logged, since WASI's error codes have no text.
pub struct Access {
    allowlist: Arc<Allowlist>,
    resolved: Mutex<VecDeque<(IpAddr, String)>>,
}

impl Access {
    pub(crate) fn new(allowlist: Arc<Allowlist>) -> Arc<Self> {
        Arc::new(Access {
            allowlist,
            resolved: Mutex::default(),
        })
    }

    pub fn may_request(&self, scheme: &str, host: &str, port: u16) -> bool {
        let allowed = self.allowlist.each_has(|pattern| pattern.allows(scheme, host, port));
        logged(allowed, format_args!("a request to {scheme}://{host}:{port}"))
    }

    /// As `may_request`, for a component of the same application. The pod's list does not apply: nothing leaves the pod.
    pub fn may_call(&self, scheme: &str, host: &str, port: u16) -> bool {
        let mut patterns = self.allowlist.of_route.iter().flatten();
        let allowed = patterns.any(|pattern| pattern.allows(scheme, host, port));
        logged(allowed, format_args!("a request to {scheme}://{host}:{port}"))
    }

    /// As `may_call`, for the application's own routes. As in Spin, both names and both schemes mean the same.
    pub fn may_call_self(&self, port: u16) -> bool {
        let ways = [("http", 80), ("https", 443), ("http", port), ("https", port)];
        let allows =
            |pattern: &AllowedHost, host| ways.iter().any(|(scheme, port)| pattern.allows(scheme, host, *port));
        let mut patterns = self.allowlist.of_route.iter().flatten();
        let allowed = patterns.any(|pattern| allows(pattern, "self") || allows(pattern, "self.alt"));
        logged(allowed, format_args!("a request to http://self"))
    }

    pub fn may_resolve(&self, name: &str) -> bool {
        // An address resolves to itself, without a query.
        let allowed = name.parse::<IpAddr>().is_ok() || self.allowlist.each_has(|pattern| pattern.matches_host(name));
        logged(allowed, format_args!("the lookup of {name:.256?}"))
    }

    pub fn record(&self, address: IpAddr, name: &str) {
        let entry = (address.to_canonical(), name.chars().take(256).collect());
        let mut resolved = self.resolved.lock();
        resolved.retain(|known| *known != entry);
        resolved.truncate(MAX_RESOLVED - 1);
        resolved.push_front(entry);
    }

    /// `protocol` is `tcp` or `udp`.
    pub fn may_send(&self, protocol: &str, to: SocketAddr) -> bool {
        let address = to.ip().to_canonical();
        let literal = address.to_string();
        let resolved = self.resolved.lock();
        let allowed = self.allowlist.each_has(|pattern| {
            let names = resolved.iter().filter(|entry| entry.0 == address);
            let mut hosts = std::iter::once(&literal).chain(names.map(|entry| &entry.1));
            hosts.any(|host| pattern.allows(protocol, host, to.port()))
        });
        logged(allowed, format_args!("a socket to {protocol}://{to}"))
    }
}

fn logged(allowed: bool, what: std::fmt::Arguments<'_>) -> bool {
    if !allowed {
        eprintln!("{what} is denied: it is not among the allowed hosts");
    }
    allowed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(of_pod: &str, of_route: Option<&str>) -> Arc<Access> {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let lists = Allowlist::parse(Some(&list(of_pod)), of_route.map(list).as_deref());
        Access::new(lists.unwrap().unwrap())
    }

    #[test]
    fn patterns_match_scheme_host_and_port() {
        for (pattern, scheme, host, port, expected) in [
            ("api.example.com", "tcp", "API.example.com.", 7, true),
            ("api.example.com", "https", "xapi.example.com", 443, false),
            ("https://*.example.com/", "https", "a.b.example.com", 443, true),
            ("https://*.example.com", "https", "example.com", 443, false),
            ("https://*.example.com", "https", "other.org/.example.com", 443, false),
            ("https://example.com", "https", "example.com", 8443, false),
            ("https://example.com", "tcp", "example.com", 443, false),
            ("*://*:8000..9000", "udp", "10.1.1.1", 8999, true),
            ("*://*:8000..9000", "udp", "10.1.1.1", 9000, false),
            ("10.0.0.0/8:5432", "tcp", "::ffff:10.1.1.1", 5432, true),
            ("10.0.0.0/8", "tcp", "11.0.0.1", 5432, false),
            ("*.0.0.1", "tcp", "10.0.0.1", 1, false),
            ("http://[fd00::1]:81", "http", "fd00::1", 81, true),
            ("http://[fd00::1]:81", "http", "fd00::1", 80, false),
            ("[fd00::1]:81", "http", "fd00::1:81", 81, false),
            ("fd00::/8", "tcp", "fd00::1", 80, true),
        ] {
            let found = access(pattern, None).may_request(scheme, host, port);
            assert_eq!(found, expected, "{pattern} {scheme}://{host}:{port}");
        }
        for pattern in [
            "",
            "https://",
            "a.com/path",
            "a.com:x",
            "a.com:9..9",
            "a.*.com",
            "://a",
            "u@a.com",
            "[a]",
        ] {
            assert!(pattern.parse::<AllowedHost>().is_err(), "{pattern}");
        }
    }

    #[test]
    fn a_socket_reaches_the_addresses_of_allowed_names_in_both_lists() {
        let access = access("10.0.0.0/8 db.example", Some("tcp://db.example:5432"));
        let to = |text: &str| access.may_send("tcp", text.parse().unwrap());
        assert!(access.may_resolve("db.example") && !access.may_resolve("other.example"));
        assert!(!to("10.0.0.1:5432"));
        access.record([10, 0, 0, 1].into(), "db.example");
        assert!(to("10.0.0.1:5432") && !to("10.0.0.1:22") && !to("10.0.0.2:5432"));
    }
}
