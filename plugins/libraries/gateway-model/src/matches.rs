//! Converts the matches of HTTPRoutes and GRPCRoutes, and gives each its precedence.
use crate::{NamedValue, Problem, check_fields, items, read, text};
use network_annotations::ingress::{literal_prefix, prefix_regex};
use sampan_sdk::{
    Value,
    ingress_02::{Condition, NamedMatch, Path, TextMatch},
    serde_json::json,
};
use serde::Deserialize;

/// The limit of the API's definitions for a path.
const MAX_PATH_BYTES: usize = 1024;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct HttpMatch<'a> {
    path: NamedValue<'a>,
    headers: Vec<NamedValue<'a>>,
    query_params: Vec<NamedValue<'a>>,
    method: Option<&'a str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GrpcMatch<'a> {
    #[serde(borrow)]
    method: GrpcMethod<'a>,
    headers: Vec<NamedValue<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GrpcMethod<'a> {
    #[serde(rename = "type")]
    kind: Option<&'a str>,
    service: &'a str,
    method: &'a str,
}

pub struct Match {
    pub path: Path,
    pub conditions: Vec<Condition>,
    /// Compared element by element; the higher goes first.
    pub specificity: [usize; 5],
}

/// The first element of a specificity.
enum Rank {
    Prefix,
    Regex,
    Exact,
    Grpc,
}

fn regex(pattern: &str) -> Result<String, Problem> {
    let refuse = |expected| Problem::new("UnsupportedValue", &format!("\"{pattern}\": {expected}"));
    network_annotations::nginx::regex(pattern).map_err(refuse)
}

fn is_regex(kind: Option<&str>) -> Result<bool, Problem> {
    match kind.unwrap_or_default() {
        "" | "Exact" => Ok(false),
        "RegularExpression" => Ok(true),
        other => Err(Problem::unsupported(&format!("a match of the type {other}"))),
    }
}

/// Converts matches of headers or query parameters. Of those with the same normalized name only the first counts.
fn named(list: &[NamedValue<'_>], normalize: fn(&str) -> String) -> Result<Vec<NamedMatch>, Problem> {
    let mut all: Vec<NamedMatch> = Vec::new();
    for spec in list {
        let name = normalize(spec.name);
        let value = spec.value.unwrap_or_default();
        if all.iter().all(|known| known.name != name) {
            let value = if is_regex(spec.kind)? {
                TextMatch::Regex(regex(value)?)
            } else {
                TextMatch::Exact(value.to_owned())
            };
            all.push(NamedMatch { name, value });
        }
    }
    Ok(all)
}

pub fn http(spec: &Value) -> Result<Match, Problem> {
    check_fields(spec, "path headers queryParams method")?;
    let spec: HttpMatch<'_> = read(spec)?;
    let value = spec.path.value.unwrap_or("/");
    let is_prefix = matches!(spec.path.kind.unwrap_or_default(), "" | "PathPrefix");
    let (rank, length, path) = if is_prefix {
        (
            Rank::Prefix,
            value.trim_end_matches('/').len(),
            Path::Prefix(value.to_owned()),
        )
    } else if is_regex(spec.path.kind)? {
        (Rank::Regex, value.len(), Path::Regex(regex(value)?))
    } else {
        (Rank::Exact, 0, Path::Exact(value.to_owned()))
    };
    if value.len() > MAX_PATH_BYTES || !(value.starts_with('/') || matches!(rank, Rank::Regex)) {
        return Err(Problem::unsupported("this path"));
    }

    let headers = named(&spec.headers, str::to_ascii_lowercase)?;
    let queries = named(&spec.query_params, str::to_owned)?;
    let mut conditions = Vec::from_iter(spec.method.map(|method| Condition::Method(method.to_owned())));
    let specificity = [rank as usize, length, conditions.len(), headers.len(), queries.len()];
    conditions.extend(headers.into_iter().map(Condition::Header));
    conditions.extend(queries.into_iter().map(Condition::Query));
    Ok(Match {
        path,
        conditions,
        specificity,
    })
}

pub fn grpc(spec: &Value) -> Result<Match, Problem> {
    check_fields(spec, "method headers")?;
    let spec: GrpcMatch<'_> = read(spec)?;
    let GrpcMethod { kind, service, method } = spec.method;
    if service.len().max(method.len()) > MAX_PATH_BYTES {
        return Err(Problem::unsupported("a name of this length"));
    }

    let is_regex = is_regex(kind)?;
    let or_any = |pattern: &str| {
        regex(if pattern.is_empty() {
            "[^/]+"
        } else {
            pattern.trim_matches(['^', '$'])
        })
    };
    let path = match (service, method) {
        // The API allows no special character in the name of a method.
        _ if is_regex || (service.is_empty() && !method.is_empty()) => {
            Path::Regex(format!("/{}/{}", or_any(service)?, or_any(method)?))
        }
        (_, "") => Path::Prefix(format!("/{service}")),
        _ => Path::Exact(format!("/{service}/{method}")),
    };

    let mut headers = named(&spec.headers, str::to_ascii_lowercase)?;
    let specificity = [Rank::Grpc as usize, service.len(), method.len(), headers.len(), 0];
    // Such a path would also take the requests for the host's HTTPRoutes.
    if is_regex || service.is_empty() {
        headers.push(NamedMatch {
            name: "content-type".to_owned(),
            value: TextMatch::Regex("application/grpc.*".to_owned()),
        });
    }
    let conditions = headers.into_iter().map(Condition::Header).collect();
    Ok(Match {
        path,
        conditions,
        specificity,
    })
}

/// Returns a match for all requests that an invalid one might have matched, with no lower precedence.
pub fn widened(spec: &Value, is_grpc: bool) -> Option<Match> {
    let convert = if is_grpc { grpc } else { http };
    let mut valid = json!({});
    for (field, value) in spec.as_object().into_iter().flatten() {
        let is_valid = |part: Value| convert(&json!({field: part})).is_ok();
        let part = match value {
            Value::Array(all) => all.iter().filter(|one| is_valid(json!([one]))).cloned().collect(),
            _ => value.clone(),
        };
        if is_valid(part.clone()) {
            valid[field] = part;
        }
    }
    let mut wide = convert(&valid).ok()?;
    wide.specificity[3..].copy_from_slice(&["headers", "queryParams"].map(|field| items(&spec[field]).len()));
    if is_grpc && valid["method"] != spec["method"] {
        let names = ["service", "method"].map(|field| text(&spec["method"][field]));
        wide.specificity[1..3].copy_from_slice(&names.map(str::len));
        wide.path = Path::Regex(format!("/{}", by_prefix(names[0])));
    } else if !is_grpc && valid["path"] != spec["path"] {
        let pattern = text(&spec["path"]["value"]);
        wide.specificity[..2].copy_from_slice(&[Rank::Regex as usize, pattern.len()]);
        wide.path = Path::Regex(by_prefix(pattern));
    }
    Some(wide)
}

/// Returns the expression for all texts that begin with the literal prefix of a pattern.
fn by_prefix(pattern: &str) -> String {
    prefix_regex(literal_prefix(pattern.trim_start_matches('^')))
}
