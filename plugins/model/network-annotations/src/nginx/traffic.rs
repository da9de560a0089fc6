//! The annotations that say where and how requests are sent.
use super::{
    reader::Reader,
    values::{self, Parsed, Url, one_of},
};
use crate::list;

const CORS_METHODS: &str = "GET, PUT, POST, DELETE, PATCH, OPTIONS";
const CORS_HEADERS: &str = "DNT, Keep-Alive, User-Agent, X-Requested-With, If-Modified-Since, Cache-Control, Content-Type, Range, Authorization";
const CORS_MAX_AGE_SECONDS: u32 = 20 * 24 * 3600;
const MAX_TIMEOUT_SECONDS: u32 = 7 * 24 * 3600;

/// The protocol to the backends.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Upstream {
    pub is_http2: bool,
    pub tls: Option<BackendTls>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackendTls {
    /// It has the authorities, and the proxy's certificate.
    pub secret: Option<String>,
    pub verifies: bool,
    pub name: Option<String>,
}

/// A new path, in which `$1` to `$9` are the groups of the rule's.
#[derive(Debug, PartialEq)]
pub enum Rewrite {
    Path(String),
    /// The client is redirected.
    Url(Url),
}

#[derive(Debug, PartialEq)]
pub enum Redirect {
    /// A status and the whole location.
    Fixed(u16, String),
    /// The path and the query stay.
    Origin(u16, Url),
}

#[derive(Debug)]
pub struct Cors {
    pub origins: Vec<String>,
    pub methods: Vec<String>,
    pub headers: Vec<String>,
    pub exposed_headers: Vec<String>,
    pub credentials: bool,
    pub max_age_seconds: u32,
}

#[derive(Debug)]
pub struct Affinity {
    pub cookie: String,
    /// None: that of the rule.
    pub path: Option<String>,
    /// The other attributes of the cookie.
    pub attributes: String,
}

/// The requests that an Ingress takes from another with the same host and path.
#[derive(Debug)]
pub struct Canary {
    /// Without a value or an expression, `always` and `never` decide, as for the cookie.
    pub header: Option<String>,
    pub header_value: Option<String>,
    pub header_regex: Option<String>,
    pub cookie: Option<String>,
    /// At most `total`.
    pub weight: u32,
    pub total: u32,
}

impl Upstream {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        const PROTOCOLS: [(&str, (bool, bool)); 4] = [
            ("HTTP", (false, false)),
            ("HTTPS", (false, true)),
            ("GRPC", (true, false)),
            ("GRPCS", (true, true)),
        ];
        let protocol = reader.option("backend-protocol", |text| one_of(text, &PROTOCOLS));
        let (is_http2, has_tls) = protocol.unwrap_or_default();
        let tls = has_tls.then(|| {
            // A name is always sent.
            reader.option("proxy-ssl-server-name", |text| one_of(text, &[("on", ())]));
            BackendTls {
                secret: reader.secret("proxy-ssl-secret"),
                verifies: reader.restriction("proxy-ssl-verify", values::boolean) == Some(true),
                name: reader.strict("proxy-ssl-name", values::host),
            }
        });
        Upstream { is_http2, tls }
    }
}

/// Returns the seconds for which a backend may be silent. The proxy has one timeout for both directions.
pub(super) fn timeout(reader: &mut Reader<'_>) -> Option<u32> {
    const DEFAULT_SECONDS: u32 = 60;
    let seconds = |text: &str| match text.parse() {
        Ok(seconds @ 1..=MAX_TIMEOUT_SECONDS) => Ok(seconds),
        _ => Err(format!("expected 1 to {MAX_TIMEOUT_SECONDS} seconds")),
    };
    let send = reader.option("proxy-send-timeout", seconds);
    reader
        .option("proxy-read-timeout", seconds)
        .or(send.filter(|send| *send > DEFAULT_SECONDS))
}

impl Rewrite {
    pub(super) fn parse(text: &str) -> Parsed<Self> {
        let mut variables = text.split('$').skip(1);
        if !variables.all(|rest| rest.starts_with(|letter| matches!(letter, '1'..='9'))) {
            return Err("expected no other variables than $1 to $9".to_owned());
        }
        if !text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
            return Err("expected a path without spaces and #".to_owned());
        }
        if text.starts_with(['/', '$']) {
            return Ok(Rewrite::Path(text.to_owned()));
        }
        let mut url = Url::parse(text).map_err(|_| "expected a path that begins with /, or a URL")?;
        if !url.path.starts_with('/') {
            url.path.insert(0, '/');
        }
        Ok(Rewrite::Url(url))
    }
}

impl Redirect {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        const STATUSES: [(&str, u16); 5] = [("301", 301), ("302", 302), ("303", 303), ("307", 307), ("308", 308)];
        let [temporal, permanent] = [("temporal-redirect", 302), ("permanent-redirect", 301)].map(|(name, usual)| {
            let status = reader.option(&format!("{name}-code"), |text| one_of(text, &STATUSES));
            reader.option(name, |text| Redirect::parse(text, status.unwrap_or(usual)))
        });
        temporal.or(permanent)
    }

    fn parse(text: &str, status: u16) -> Parsed<Self> {
        if let Ok(path) = values::path(text) {
            return Ok(Redirect::Fixed(status, path));
        }
        match Url::parse(&values::template(text)?)? {
            _ if !text.contains('$') => Ok(Redirect::Fixed(status, text.to_owned())),
            url if url.path.trim_start_matches('/') == "${request_uri}" => Ok(Redirect::Origin(status, url)),
            _ => Err("expected a URL without variables, or with $request_uri as its whole path".to_owned()),
        }
    }
}

/// Takes a list of CORS. An invalid one allows nothing, since the default is wider than what was meant.
fn allowed(
    reader: &mut Reader<'_>,
    name: &str,
    usual: &str,
    parse: impl FnOnce(&str) -> Parsed<Vec<String>>,
) -> Vec<String> {
    if reader.has(name) {
        reader.option(name, parse).unwrap_or_default()
    } else if reader.take_misspelt(name) {
        Vec::new()
    } else {
        list(usual).map(str::to_owned).collect()
    }
}

impl Cors {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        if !reader.flag("enable-cors") {
            return None;
        }
        let mut invalid_origin = None;
        let origins = allowed(reader, "cors-allow-origin", "*", |text| {
            let valid;
            (valid, invalid_origin) = values::origins(text);
            Ok(valid)
        });
        if let Some(why) = invalid_origin {
            reader.ignore("cors-allow-origin", &why);
        }
        Some(Cors {
            origins,
            methods: allowed(reader, "cors-allow-methods", CORS_METHODS, values::tokens),
            headers: allowed(reader, "cors-allow-headers", CORS_HEADERS, values::tokens),
            exposed_headers: allowed(reader, "cors-expose-headers", "", values::tokens),
            credentials: !reader.has("cors-allow-credentials") || reader.flag("cors-allow-credentials"),
            max_age_seconds: reader
                .option("cors-max-age", values::number)
                .unwrap_or(CORS_MAX_AGE_SECONDS),
        })
    }
}

impl Affinity {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        reader.option("affinity", |text| one_of(text, &[("cookie", ())]))?;
        // A client stays at its backend until that fails.
        reader.option("affinity-mode", |text| one_of(text, &[("persistent", ())]));
        reader.option("affinity-canary-behavior", |text| one_of(text, &[("sticky", ())]));
        reader.option("session-cookie-change-on-failure", |text| one_of(text, &[("true", ())]));

        let [max_age, expires] =
            ["session-cookie-max-age", "session-cookie-expires"].map(|name| reader.option(name, values::number));
        let same_site = reader.option("session-cookie-samesite", |text| {
            one_of(text, &["None", "Lax", "Strict"].map(|name| (name, name)))
        });
        // Browsers drop a cookie for all sites unless it is secure.
        let is_secure = reader.flag("session-cookie-secure") || same_site == Some("None");
        let attributes = [
            max_age.or(expires).map(|seconds| format!("Max-Age={seconds}")),
            reader
                .option("session-cookie-domain", values::token)
                .map(|domain| format!("Domain={domain}")),
            same_site.map(|value| format!("SameSite={value}")),
            is_secure.then(|| "Secure".to_owned()),
            Some("HttpOnly".to_owned()),
        ];

        Some(Affinity {
            cookie: reader
                .option("session-cookie-name", values::token)
                .unwrap_or_else(|| "INGRESSCOOKIE".to_owned()),
            path: reader.option("session-cookie-path", values::path),
            attributes: Vec::from_iter(attributes.into_iter().flatten()).join("; "),
        })
    }
}

impl Canary {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        // An invalid value makes a canary without requests: an ordinary Ingress would lack the restrictions of the main one.
        let has_value = reader.has("canary") && !reader.is_empty("canary");
        if !reader.strict("canary", values::boolean).unwrap_or(has_value) {
            return None;
        }
        let total = reader
            .option("canary-weight-total", values::number)
            .unwrap_or(0)
            .max(100);
        Some(Canary {
            header: reader.option("canary-by-header", values::token),
            header_value: reader.option("canary-by-header-value", values::line),
            header_regex: reader.option("canary-by-header-pattern", values::search_regex),
            cookie: reader.option("canary-by-cookie", values::token),
            weight: reader.option("canary-weight", values::number).unwrap_or(0).min(total),
            total,
        })
    }
}
