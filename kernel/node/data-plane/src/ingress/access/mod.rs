//! Decides whether a request may take its route: by the client's certificate and address, the limits, and logins.
mod basic;
mod certificate;
mod external;
mod limits;
mod passwords;
mod recent;

use super::{body::Body, error_response::text_response, proxy::RequestContext, state::Proxy};
use certificate::CertificateCheck;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use ipnet::IpNet;
use limits::{BodyLimit, Slot};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use sampan_node_plugins::{
    ingress::{Access, BasicAuth, ExternalAuth, Limits, Route},
    network::Range,
};
use std::{net::IpAddr, sync::Arc};

/// The characters that nginx escapes in a part of a URL.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The state that outlives changes of routes.
#[derive(Default)]
pub struct AccessState {
    pub logins: basic::Logins,
    counters: Arc<limits::Counters>,
}

/// The checks of one route.
#[derive(Debug)]
pub struct Guard {
    name: Arc<str>,
    allowed: Option<Ranges>,
    denied: Ranges,
    certificate: Option<CertificateCheck>,
    basic: Option<BasicAuth>,
    external: Option<ExternalAuth>,
    satisfy_any: bool,
    limits: Limits,
    exempt: Ranges,
}

/// A request that has passed the checks.
#[derive(Default)]
pub struct Admitted {
    slot: Option<Slot>,
    body_limit: Option<BodyLimit>,
    /// The cookies that the authentication server has set.
    cookies: Vec<HeaderValue>,
    always_sets_cookies: bool,
}

/// Ranges that are sorted, and do not overlap.
#[derive(Debug)]
struct Ranges(Vec<IpNet>);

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

    fn contains(&self, address: IpAddr) -> bool {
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

    /// Checks a request, and sets the headers that tell the backend who the client is.
    ///
    /// # Errors
    /// The response for a client that is refused.
    pub async fn check(
        &self,
        proxy: &Proxy,
        request: &mut Request<Body>,
        context: &RequestContext,
    ) -> Result<Admitted, Response<Body>> {
        let (address, mut admitted) = (context.address, Admitted::default());
        let is_listed = self.admits_address(address);
        if !is_listed && (!self.satisfy_any || self.denied.contains(address)) {
            return Err(text_response(
                StatusCode::FORBIDDEN,
                "the client's address may not use this path",
            ));
        }
        if let Some(certificate) = &self.certificate
            && let Some(refusal) = certificate.apply(&context.client, request.headers_mut())
        {
            return Err(refusal);
        }
        // The limits go before the logins, so that they slow down the guessing of passwords.
        if !self.exempt.contains(address) {
            let counted = proxy
                .access
                .counters
                .count(&(self.name.clone(), address), &self.limits, context.started);
            admitted.slot = counted.map_err(limits::Exceeded::response)?;
        }
        if let Some(max) = self.limits.body_bytes {
            admitted.body_limit = BodyLimit::apply(request.body_mut(), max).map_err(limits::Exceeded::response)?;
        }
        let is_satisfied = self.satisfy_any && self.allowed.is_some() && is_listed;
        let answer = if is_satisfied {
            HeaderMap::new()
        } else {
            self.log_in(proxy, request, context).await?
        };
        if self.basic.is_some() {
            request.headers_mut().remove(header::AUTHORIZATION);
        }
        if let Some(external) = &self.external {
            external::copy_headers(external, &answer, request.headers_mut());
            admitted
                .cookies
                .extend(answer.get_all(header::SET_COOKIE).iter().cloned());
            admitted.always_sets_cookies = external.always_set_cookie;
        }
        Ok(admitted)
    }

    /// Returns the headers of the authentication server's answer, if that has admitted the request.
    async fn log_in(
        &self,
        proxy: &Proxy,
        request: &mut Request<Body>,
        context: &RequestContext,
    ) -> Result<HeaderMap, Response<Body>> {
        let mut challenge = None;
        if let Some(basic) = &self.basic {
            match proxy
                .access
                .logins
                .check(basic, request.headers(), context.address)
                .await
            {
                Ok(()) if self.satisfy_any => return Ok(HeaderMap::new()),
                Ok(()) => {}
                Err(refusal) if self.satisfy_any && self.external.is_some() => challenge = Some(refusal),
                Err(refusal) => return Err(refusal),
            }
        }
        let Some(external) = &self.external else {
            return Ok(HeaderMap::new());
        };
        let answer = external::ask(external, proxy, request, context).await;
        // A browser asks for a password only after a challenge.
        answer.map_err(|refusal| {
            challenge
                .filter(|_| refusal.status() == StatusCode::UNAUTHORIZED)
                .unwrap_or(refusal)
        })
    }
}

impl Admitted {
    /// Completes the response to the request.
    pub fn finish(self, mut response: Response<Body>) -> Response<Body> {
        if self.body_limit.is_some_and(|limit| limit.is_exceeded()) {
            return limits::Exceeded::Body.response();
        }
        if self.always_sets_cookies || response.status() < StatusCode::BAD_REQUEST {
            for cookie in self.cookies {
                response.headers_mut().append(header::SET_COOKIE, cookie);
            }
        }
        match self.slot {
            Some(slot) => response.map(|body| body.holding(slot)),
            None => response,
        }
    }
}

/// Removes a header in all spellings that a backend may take for it: CGI and PHP read `_` and `.` as `-`.
fn remove_spellings(headers: &mut HeaderMap, name: &str) {
    let plain = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            byte.to_ascii_lowercase()
        } else {
            b'-'
        }
    };
    let same = headers
        .keys()
        .filter(|own| own.as_str().bytes().map(plain).eq(name.bytes().map(plain)));
    for own in Vec::from_iter(same.cloned()) {
        headers.remove(own);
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
