//! Cross-origin resource sharing, by the Fetch standard and the Gateway API's filter.
use super::InvalidRoute;
use crate::ingress::body::Body;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
        ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
        ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
    },
};
use sampan_node_plugins::ingress::Cors;

pub struct CorsPolicy {
    origins: Vec<String>,
    methods: Names,
    headers: Names,
    exposed: Names,
    credentials: bool,
    max_age: HeaderValue,
}

/// A list of methods or headers. None: all. They are then spelled out, since `*` does not count with credentials.
struct Names(Option<HeaderValue>);

impl Names {
    fn new(names: &[String]) -> Result<Self, InvalidRoute> {
        let is_list = names.iter().all(|name| name != "*");
        Ok(Names(is_list.then(|| names.join(", ").parse()).transpose()?))
    }

    fn or_all(&self, all: impl FnOnce() -> Option<HeaderValue>) -> Option<HeaderValue> {
        self.0.clone().or_else(all).filter(|names| !names.is_empty())
    }
}

/// Returns an origin as browsers send it: in lower case, and without the port of its scheme.
fn canonical(origin: &str) -> String {
    let origin = origin.to_ascii_lowercase();
    let port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.strip_suffix(port).unwrap_or(&origin).to_owned()
}

fn matches(pattern: &str, origin: &str) -> bool {
    let is_of_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    match pattern.split_once('*') {
        None => pattern == origin,
        Some(("", "")) => true,
        Some((before, after)) => {
            let labels = origin.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
            labels.is_some_and(|labels| !labels.is_empty() && labels.bytes().all(is_of_host))
        }
    }
}

impl CorsPolicy {
    pub fn new(cors: &Cors) -> Result<Self, InvalidRoute> {
        Ok(CorsPolicy {
            origins: cors.origins.iter().map(|origin| canonical(origin)).collect(),
            methods: Names::new(&cors.methods)?,
            headers: Names::new(&cors.headers)?,
            exposed: Names::new(&cors.exposed_headers)?,
            credentials: cors.credentials,
            max_age: cors.max_age_seconds.into(),
        })
    }

    /// Returns the origin of a request, if it is allowed.
    pub fn allowed_origin(&self, request: &HeaderMap) -> Option<HeaderValue> {
        let value = request.get(ORIGIN)?;
        let origin = canonical(value.to_str().ok()?);
        let is_allowed = self.origins.iter().any(|pattern| matches(pattern, &origin));
        is_allowed.then(|| value.clone())
    }

    /// Returns the response to a preflight request, for [`CorsPolicy::finish`]. None: it is another request.
    pub fn preflight(&self, request: &Request<Body>, is_allowed: bool) -> Option<Response<Body>> {
        let asked = request.headers();
        if request.method() != Method::OPTIONS || !asked.contains_key(ORIGIN) {
            return None;
        }
        let method = asked.get(ACCESS_CONTROL_REQUEST_METHOD)?;
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        if is_allowed {
            let methods = self.methods.or_all(|| Some(method.clone()));
            let names = self
                .headers
                .or_all(|| asked.get(ACCESS_CONTROL_REQUEST_HEADERS).cloned());
            let headers = response.headers_mut();
            headers.extend(methods.map(|value| (ACCESS_CONTROL_ALLOW_METHODS, value)));
            headers.extend(names.map(|value| (ACCESS_CONTROL_ALLOW_HEADERS, value)));
            headers.insert(ACCESS_CONTROL_MAX_AGE, self.max_age.clone());
        }
        Some(response)
    }

    /// Sets the headers of a response. A backend cannot allow further origins, or credentials.
    pub fn finish(&self, allowed_origin: Option<HeaderValue>, response: &mut HeaderMap) {
        response.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        response.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        response.append(VARY, HeaderValue::from_static("Origin"));
        let Some(origin) = allowed_origin else { return };
        let all = || {
            Vec::from_iter(response.keys().map(HeaderName::as_str))
                .join(", ")
                .parse()
                .ok()
        };
        if let Some(exposed) = self.exposed.or_all(all) {
            response.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        }
        response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        if self.credentials {
            response.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
    }
}
