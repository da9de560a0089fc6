//! Converts the filters, timeouts and retries of a rule.
use crate::{NamedValue, ObjectRef, Problem, check_fields, read, views::RouteFilter};
use network_annotations::ingress::is_rewrite;
use sampan_sdk::{
    Value,
    ingress_02::{Cors, Header, HeaderChange, PathRewrite, Redirect, Retry, Timeouts},
    views::List,
};
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Filter<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    request_header_modifier: HeaderModifier<'a>,
    response_header_modifier: HeaderModifier<'a>,
    request_redirect: UrlChange<'a>,
    url_rewrite: UrlChange<'a>,
    cors: CorsSpec,
    request_mirror: MirrorSpec<'a>,
    extension_ref: ObjectRef<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HeaderModifier<'a> {
    #[serde(borrow)]
    set: Vec<NamedValue<'a>>,
    add: Vec<NamedValue<'a>>,
    remove: Vec<String>,
}

/// A redirect, or a rewrite, which has only a host name and a path.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct UrlChange<'a> {
    status_code: Option<u16>,
    scheme: Option<String>,
    hostname: Option<String>,
    port: Option<u16>,
    #[serde(borrow)]
    path: PathModifier<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PathModifier<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    replace_full_path: &'a str,
    replace_prefix_match: &'a str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CorsSpec {
    allow_origins: Vec<String>,
    allow_methods: Vec<String>,
    allow_headers: Vec<String>,
    expose_headers: Vec<String>,
    allow_credentials: bool,
    max_age: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MirrorSpec<'a> {
    #[serde(borrow)]
    pub backend_ref: ObjectRef<'a>,
    percent: Option<u32>,
    fraction: Fraction,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fraction {
    numerator: Option<u32>,
    denominator: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TimeoutsSpec<'a> {
    request: Option<&'a str>,
    backend_request: Option<&'a str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RetrySpec<'a> {
    attempts: Option<i64>,
    codes: Vec<u16>,
    backoff: Option<&'a str>,
}

/// The filters of a rule, or of one of its backends.
#[derive(Default)]
pub struct Filters<'a> {
    pub request_headers: Vec<HeaderChange>,
    pub response_headers: Vec<HeaderChange>,
    pub redirect: Option<Redirect>,
    pub host: Option<String>,
    pub path: Option<PathRewrite>,
    pub cors: Option<Cors>,
    pub mirrors: Vec<MirrorSpec<'a>>,
    pub extensions: Vec<ObjectRef<'a>>,
}

impl<'a> Filters<'a> {
    pub fn new(list: List<'a, RouteFilter<'a>>, is_of_rule: bool) -> Result<Self, Problem> {
        // They would read as none, and one of them may be a login.
        if !list.json().is_array() && !list.json().is_null() {
            return Err(Problem::unsupported("a value of filters that is no list"));
        }

        let mut all = Filters::default();
        for filter in list {
            let filter: Filter<'_> = read(filter.json())?;
            match filter.kind {
                "RequestHeaderModifier" => all
                    .request_headers
                    .extend(header_changes(filter.request_header_modifier)?),
                "ResponseHeaderModifier" => all
                    .response_headers
                    .extend(header_changes(filter.response_header_modifier)?),
                "RequestRedirect" => all.redirect = Some(redirect(filter.request_redirect)?),
                "URLRewrite" => {
                    all.host = filter.url_rewrite.hostname;
                    all.path = path_rewrite(&filter.url_rewrite.path)?;
                }
                other if !is_of_rule => {
                    return Err(Problem::unsupported(&format!("the filter {other} of a backendRef")));
                }
                "CORS" => all.cors = Some(cors(filter.cors)),
                "RequestMirror" => all.mirrors.push(filter.request_mirror),
                "ExtensionRef" => all.extensions.push(filter.extension_ref),
                other => return Err(Problem::unsupported(&format!("the filter {other}"))),
            }
        }
        Ok(all)
    }
}

fn header_changes(spec: HeaderModifier<'_>) -> Result<Vec<HeaderChange>, Problem> {
    let header = |one: &NamedValue<'_>| {
        let name = one.name.to_owned();
        let value = one.value.unwrap_or_default().to_owned();
        if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
            return Err(Problem::unsupported(&format!(
                "a control character in the header {name}"
            )));
        }
        Ok(Header { name, value })
    };
    let set = spec.set.iter().map(|one| header(one).map(HeaderChange::Set));
    let added = spec.add.iter().map(|one| header(one).map(HeaderChange::Add));
    let removed = spec.remove.into_iter().map(HeaderChange::Remove);
    removed
        .map(Ok)
        .chain(set)
        .chain(added)
        .map(|change| check_name(change?))
        .collect()
}

/// Refuses the changes that the proxy does not make, since they would break the framing of a message.
fn check_name(change: HeaderChange) -> Result<HeaderChange, Problem> {
    let (HeaderChange::Set(Header { name, .. }) | HeaderChange::Add(Header { name, .. }) | HeaderChange::Remove(name)) =
        &change;
    match (name.to_ascii_lowercase().as_str(), &change) {
        ("content-length", _)
        | ("host", HeaderChange::Add(_))
        | (
            "connection" | "keep-alive" | "proxy-authenticate" | "proxy-connection" | "transfer-encoding" | "upgrade",
            HeaderChange::Set(_) | HeaderChange::Add(_),
        ) => Err(Problem::unsupported(&format!("this change of the header {name}"))),
        _ => Ok(change),
    }
}

fn path_rewrite(spec: &PathModifier<'_>) -> Result<Option<PathRewrite>, Problem> {
    let path = |value: &str| match value {
        "" => Ok("/".to_owned()),
        path if is_rewrite(path) => Ok(path.to_owned()),
        _ => Err(Problem::unsupported(&format!("the path {value:?}"))),
    };
    match spec.kind {
        "" => Ok(None),
        "ReplaceFullPath" => Ok(Some(PathRewrite::Full(path(spec.replace_full_path)?))),
        "ReplacePrefixMatch" => Ok(Some(PathRewrite::Prefix(path(spec.replace_prefix_match)?))),
        other => Err(Problem::unsupported(other)),
    }
}

fn redirect(spec: UrlChange<'_>) -> Result<Redirect, Problem> {
    Ok(Redirect {
        status: spec.status_code.unwrap_or(302),
        scheme: spec.scheme,
        host: spec.hostname,
        port: spec.port,
        path: path_rewrite(&spec.path)?,
    })
}

fn cors(spec: CorsSpec) -> Cors {
    Cors {
        origins: spec.allow_origins,
        methods: spec.allow_methods,
        headers: spec.allow_headers,
        exposed_headers: spec.expose_headers,
        credentials: spec.allow_credentials,
        max_age_seconds: spec.max_age.unwrap_or(5),
    }
}

/// Returns the numerator and the denominator of the requests that a mirror gets.
pub fn fraction(mirror: &MirrorSpec<'_>) -> (u32, u32) {
    let numerator = mirror.fraction.numerator.or(mirror.percent);
    (numerator.unwrap_or(100), mirror.fraction.denominator.unwrap_or(100))
}

/// Parses a duration of GEP-2257, as `1m30s`.
fn milliseconds(duration: Option<&str>) -> Result<Option<u32>, Problem> {
    let Some(duration) = duration else {
        return Ok(None);
    };
    let mut sum = 0_u32;
    let mut rest = duration;
    while !rest.is_empty() {
        let (digits, tail) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let mut units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)].into_iter();
        let unit = units.find_map(|(name, factor)| Some((factor, tail.strip_prefix(name)?)));
        let (Ok(count), Some((factor, tail))) = (digits.parse::<u32>(), unit) else {
            return Err(Problem::unsupported(&format!("the duration {duration:?}")));
        };
        (sum, rest) = (sum.saturating_add(count.saturating_mul(factor)), tail);
    }
    Ok(Some(sum))
}

pub fn timeouts(spec: &Value) -> Result<Timeouts, Problem> {
    check_fields(spec, "request backendRequest")?;
    let spec: TimeoutsSpec<'_> = read(spec)?;
    let request_ms = milliseconds(spec.request)?;
    let attempt_ms = milliseconds(spec.backend_request)?;
    // The proxy's limit for a silent backend must not end a request that the rule allows more time.
    let idle_ms = request_ms.or(attempt_ms).map(|_| 0);
    Ok(Timeouts {
        request_ms,
        attempt_ms,
        idle_ms,
    })
}

pub fn retry(spec: &Value) -> Result<Retry, Problem> {
    check_fields(spec, "codes attempts backoff")?;
    let spec: RetrySpec<'_> = read(spec)?;
    let attempts = spec.attempts.unwrap_or(1).try_into();
    Ok(Retry {
        attempts: attempts.map_err(|_| Problem::unsupported("this number of attempts"))?,
        statuses: spec.codes,
        backoff_ms: milliseconds(spec.backoff)?.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_sums_of_whole_units() {
        for (text, expected) in [
            ("0s", 0),
            ("500ms", 500),
            ("1h1m1s1ms", 3_661_001),
            ("99999h", u32::MAX),
        ] {
            assert_eq!(milliseconds(Some(text)), Ok(Some(expected)));
        }
        for text in ["1", "s", "1.5s", "-1s", "1d"] {
            assert!(milliseconds(Some(text)).is_err(), "{text}");
        }
    }
}
