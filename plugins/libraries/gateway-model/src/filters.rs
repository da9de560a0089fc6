//! Converts the filters, timeouts and retries of a rule.
use crate::{Problem, check_fields, items, number, text};
use network_annotations::ingress::is_rewrite;
use sampan_sdk::{
    Value,
    ingress_02::{Cors, Header, HeaderChange, PathRewrite, Redirect, Retry, Timeouts},
};

/// The filters of a rule, or of one of its backends.
#[derive(Default)]
pub struct Filters<'a> {
    pub request_headers: Vec<HeaderChange>,
    pub response_headers: Vec<HeaderChange>,
    pub redirect: Option<Redirect>,
    pub host: Option<String>,
    pub path: Option<PathRewrite>,
    pub cors: Option<Cors>,
    pub mirrors: Vec<&'a Value>,
    pub extensions: Vec<&'a Value>,
}

impl<'a> Filters<'a> {
    pub fn new(list: &'a Value, is_of_rule: bool) -> Result<Self, Problem> {
        let mut all = Filters::default();
        for filter in items(list) {
            match text(&filter["type"]) {
                "RequestHeaderModifier" => all
                    .request_headers
                    .extend(header_changes(&filter["requestHeaderModifier"])?),
                "ResponseHeaderModifier" => all
                    .response_headers
                    .extend(header_changes(&filter["responseHeaderModifier"])?),
                "RequestRedirect" => all.redirect = Some(redirect(&filter["requestRedirect"])?),
                "URLRewrite" => {
                    all.host = owned(&filter["urlRewrite"]["hostname"]);
                    all.path = path_rewrite(&filter["urlRewrite"]["path"])?;
                }
                other if !is_of_rule => {
                    return Err(Problem::unsupported(&format!("the filter {other} of a backendRef")));
                }
                "CORS" => all.cors = Some(cors(&filter["cors"])),
                "RequestMirror" => all.mirrors.push(&filter["requestMirror"]),
                "ExtensionRef" => all.extensions.push(&filter["extensionRef"]),
                other => return Err(Problem::unsupported(&format!("the filter {other}"))),
            }
        }
        Ok(all)
    }
}

fn owned(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn texts(list: &Value) -> Vec<String> {
    items(list).iter().filter_map(owned).collect()
}

fn header_changes(spec: &Value) -> Result<Vec<HeaderChange>, Problem> {
    let header = |one: &Value| {
        let (name, value) = (text(&one["name"]).to_owned(), text(&one["value"]).to_owned());
        if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
            return Err(Problem::unsupported(&format!(
                "a control character in the header {name}"
            )));
        }
        Ok(Header { name, value })
    };
    let set = items(&spec["set"]).iter().map(|one| header(one).map(HeaderChange::Set));
    let added = items(&spec["add"]).iter().map(|one| header(one).map(HeaderChange::Add));
    let removed = texts(&spec["remove"]).into_iter().map(HeaderChange::Remove);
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

fn path_rewrite(spec: &Value) -> Result<Option<PathRewrite>, Problem> {
    let path = |value: &Value| match text(value) {
        "" => Ok("/".to_owned()),
        path if is_rewrite(path) => Ok(path.to_owned()),
        _ => Err(Problem::unsupported(&format!("the path {value}"))),
    };
    match text(&spec["type"]) {
        "" => Ok(None),
        "ReplaceFullPath" => Ok(Some(PathRewrite::Full(path(&spec["replaceFullPath"])?))),
        "ReplacePrefixMatch" => Ok(Some(PathRewrite::Prefix(path(&spec["replacePrefixMatch"])?))),
        other => Err(Problem::unsupported(other)),
    }
}

fn redirect(spec: &Value) -> Result<Redirect, Problem> {
    Ok(Redirect {
        status: number(&spec["statusCode"]).unwrap_or(302),
        scheme: owned(&spec["scheme"]),
        host: owned(&spec["hostname"]),
        port: number(&spec["port"]),
        path: path_rewrite(&spec["path"])?,
    })
}

fn cors(spec: &Value) -> Cors {
    Cors {
        origins: texts(&spec["allowOrigins"]),
        methods: texts(&spec["allowMethods"]),
        headers: texts(&spec["allowHeaders"]),
        exposed_headers: texts(&spec["exposeHeaders"]),
        credentials: spec["allowCredentials"] == true,
        max_age_seconds: number(&spec["maxAge"]).unwrap_or(5),
    }
}

/// Returns the numerator and the denominator of the requests that a mirror gets.
pub fn fraction(mirror: &Value) -> (u32, u32) {
    let numerator = number(&mirror["fraction"]["numerator"]).or(number(&mirror["percent"]));
    (
        numerator.unwrap_or(100),
        number(&mirror["fraction"]["denominator"]).unwrap_or(100),
    )
}

/// Parses a duration of GEP-2257, as `1m30s`.
fn milliseconds(duration: &Value) -> Result<Option<u32>, Problem> {
    let Some(mut rest) = duration.as_str() else {
        return Ok(None);
    };
    let mut sum = 0_u32;
    while !rest.is_empty() {
        let (digits, tail) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let mut units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)].into_iter();
        let unit = units.find_map(|(name, factor)| Some((factor, tail.strip_prefix(name)?)));
        let (Ok(count), Some((factor, tail))) = (digits.parse::<u32>(), unit) else {
            return Err(Problem::unsupported(&format!("the duration {duration}")));
        };
        (sum, rest) = (sum.saturating_add(count.saturating_mul(factor)), tail);
    }
    Ok(Some(sum))
}

pub fn timeouts(spec: &Value) -> Result<Timeouts, Problem> {
    check_fields(spec, "request backendRequest")?;
    let (request_ms, attempt_ms) = (milliseconds(&spec["request"])?, milliseconds(&spec["backendRequest"])?);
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
    let attempts = spec.get("attempts").map_or(Some(1), number);
    Ok(Retry {
        attempts: attempts.ok_or_else(|| Problem::unsupported("this number of attempts"))?,
        statuses: items(&spec["codes"]).iter().filter_map(number).collect(),
        backoff_ms: milliseconds(&spec["backoff"])?.unwrap_or_default(),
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
            assert_eq!(milliseconds(&text.into()), Ok(Some(expected)));
        }
        for text in ["1", "s", "1.5s", "-1s", "1d"] {
            assert!(milliseconds(&text.into()).is_err(), "{text}");
        }
    }
}
