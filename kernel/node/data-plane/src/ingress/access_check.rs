//! Takes a request through the checks of its route, in their order.
use super::{
    access::{
        Guard,
        limits::{self, BodyLimit, CountedRequest},
    },
    body::Body,
    client::RequestContext,
    error_response::text_response,
    external_auth,
    state::Proxy,
};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};

/// A request that has passed the checks.
#[derive(Default)]
pub struct Admitted {
    counted: Option<CountedRequest>,
    body_limit: Option<BodyLimit>,
    /// The cookies that the authentication server has set.
    cookies: Vec<HeaderValue>,
    always_sets_cookies: bool,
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
        match self.counted {
            Some(counted) => response.map(|body| body.holding(counted)),
            None => response,
        }
    }
}

impl Guard {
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
        let address = context.address;
        let mut admitted = Admitted::default();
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
            admitted.counted = counted.map_err(limits::Exceeded::response)?;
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
            external_auth::copy_headers(external, &answer, request.headers_mut());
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
        let answer = external_auth::ask(external, proxy, request, context).await;
        // A browser asks for a password only after a challenge.
        answer.map_err(|refusal| {
            challenge
                .filter(|_| refusal.status() == StatusCode::UNAUTHORIZED)
                .unwrap_or(refusal)
        })
    }
}
