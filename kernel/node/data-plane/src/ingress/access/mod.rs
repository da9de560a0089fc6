//! The checks that a route has for its requests: the client's certificate and address, the limits, and logins.
mod basic;
mod certificate;
pub(super) mod limits;
mod passwords;
mod recent;

use certificate::CertificateCheck;
use ipnet::IpNet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use sampan_node_plugins::{
    ingress::{Access, BasicAuth, ExternalAuth, Limits, Route},
    network::Range,
};
use std::{net::IpAddr, sync::Arc};

/// The characters that nginx escapes in a part of a URL.
pub(super) const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The state that outlives changes of routes.
#[derive(Default)]
pub struct AccessState {
    pub logins: basic::Logins,
    pub counters: Arc<limits::Counters>,
}

/// The checks of one route.
#[derive(Debug)]
pub struct Guard {
    pub(super) name: Arc<str>,
    pub(super) allowed: Option<Ranges>,
    pub(super) denied: Ranges,
    pub(super) certificate: Option<CertificateCheck>,
    pub(super) basic: Option<BasicAuth>,
    pub(super) external: Option<ExternalAuth>,
    pub(super) satisfy_any: bool,
    pub(super) limits: Limits,
    pub(super) exempt: Ranges,
}

/// Ranges that are sorted, and do not overlap.
#[derive(Debug)]
pub(super) struct Ranges(Vec<IpNet>);

impl Ranges {
    fn new(ranges: &[Range]) -> Self {
        let ranges = ranges.iter().map(|range| {
            let address = IpAddr::from(range.address);
            IpNet::new(address, range.prefix).unwrap_or(address.into()).trunc()
        });
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort();
        ranges.dedup_by(|next, before| before.contains(&*next));
        Ranges(ranges)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let at = self.0.partition_point(|range| range.broadcast() < address);
        self.0.get(at).is_some_and(|range| range.contains(&address))
    }
}

impl Guard {
    /// Returns `None` if there is nothing to check. The redirect to HTTPS and the filter are not checked here.
    pub fn new(
        Route {
            name, access, limits, ..
        }: &Route,
    ) -> Option<Self> {
        let open = Access {
            https_only: access.https_only,
            filter: access.filter.clone(),
            ..Access::default()
        };
        (*access != open || *limits != Limits::default()).then(|| Guard {
            name: name.as_str().into(),
            allowed: access.allowed.as_deref().map(Ranges::new),
            denied: Ranges::new(&access.denied),
            certificate: access.client_certificate.clone().map(CertificateCheck::new),
            basic: access.basic.clone(),
            external: access.external.clone(),
            satisfy_any: access.satisfy_any && (access.basic.is_some() || access.external.is_some()),
            limits: limits.clone(),
            exempt: Ranges::new(&limits.exempt),
        })
    }

    pub fn admits_address(&self, address: IpAddr) -> bool {
        !self.denied.contains(address) && self.allowed.as_ref().is_none_or(|allowed| allowed.contains(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_may_overlap_and_have_both_families() {
        let ranges = ["fd00::/8", "10.1.0.0/16", "192.0.2.7/32", "10.0.0.0/24", "10.9.9.9/8"].map(|text| {
            let net: IpNet = text.parse().unwrap();
            Range {
                address: net.addr().into(),
                prefix: net.prefix_len(),
            }
        });
        let contains = |address: &str| Ranges::new(&ranges).contains(address.parse().unwrap());
        assert_eq!(
            ["10.0.0.0", "10.255.255.255", "::ffff:192.0.2.7", "fd12::1"].map(contains),
            [true; 4]
        );
        assert_eq!(["9.0.0.1", "192.0.2.8", "::1", "fe00::"].map(contains), [false; 4]);
    }
}
