//! Parses the values of annotations.
use crate::list;
use pod_model::cidr;
use regex_syntax::{
    ParserBuilder,
    hir::{Hir, HirKind},
};
use std::net::{IpAddr, Ipv6Addr};

/// The error says what was expected.
pub type Parsed<T> = Result<T, String>;

/// An address and the length of its prefix.
pub type Range = (IpAddr, u8);

const MAX_TOKEN_BYTES: usize = 256;
const MAX_TEXT_BYTES: usize = 1024;

/// Far below the size at which the proxy refuses an expression, which would then match nothing.
const MAX_STATES: usize = 4096;

/// The variables that the proxy replaces for each request.
const VARIABLES: [&str; 7] = [
    "scheme",
    "host",
    "http_host",
    "request_uri",
    "escaped_request_uri",
    "request_method",
    "remote_addr",
];

fn checked(text: &str, is_valid: bool, expected: &str) -> Parsed<String> {
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| format!("expected {expected}"))
}

fn consists_of(text: &str, signs: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || signs.contains(letter);
    (1..=MAX_TOKEN_BYTES).contains(&text.len()) && text.chars().all(is_allowed)
}

pub fn one_of<T: Copy>(text: &str, choices: &[(&str, T)]) -> Parsed<T> {
    let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
    let names = || Vec::from_iter(choices.iter().map(|(name, _)| *name)).join(" or ");
    found
        .map(|(_, value)| *value)
        .ok_or_else(|| format!("expected {}", names()))
}

pub fn boolean(text: &str) -> Parsed<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "on" => Ok(true),
        "false" | "f" | "0" | "off" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

pub fn number(text: &str) -> Parsed<u32> {
    text.parse().map_err(|_| "expected a whole number".to_owned())
}

/// Parses a size of nginx into bytes.
pub fn size(text: &str) -> Parsed<u64> {
    let text = text.to_ascii_lowercase();
    let mut units = [("k", 10), ("m", 20), ("g", 30), ("", 0)].into_iter();
    units
        .find_map(|(unit, bits)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(1 << bits))
        .ok_or_else(|| "expected a size such as 512k, 8m or 1g, or 0 for no limit".to_owned())
}

/// Parses the name of a header, a cookie or a method.
pub fn token(text: &str) -> Parsed<String> {
    checked(text, consists_of(text, "-_.*"), "letters, digits, -, _ and .")
}

pub fn tokens(text: &str) -> Parsed<Vec<String>> {
    list(text).map(token).collect()
}

pub fn line(text: &str) -> Parsed<String> {
    let is_valid = text.len() <= MAX_TEXT_BYTES && !text.contains(char::is_control);
    checked(text, is_valid, "one short line")
}

pub fn path(text: &str) -> Parsed<String> {
    let is_valid = text.starts_with('/')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !b"$;".contains(&byte));
    checked(
        text,
        is_valid,
        "a path that begins with /, without spaces and variables",
    )
}

pub fn host(text: &str) -> Parsed<String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    checked(
        &name,
        crate::ingress::is_host_name(&name),
        "a host name, without variables",
    )
}

pub fn authority(text: &str) -> Parsed<String> {
    checked(text, consists_of(text, "-_.:[]"), "a host, without variables")
}

/// Returns the valid origins of a list, and what is wrong with the first invalid one.
pub fn origins(text: &str) -> (Vec<String>, Option<String>) {
    let is_valid = |one: &String| {
        one == "*" || one == "null" || one.split_once("://").is_some_and(|(_, host)| consists_of(host, "-.:*"))
    };
    let all = list(text).map(|one| one.trim_end_matches('/').to_owned());
    let (valid, invalid): (Vec<_>, Vec<_>) = all.partition(is_valid);
    let problem = |one: &String| {
        format!(
            "this holds only for its invalid entries, such as \"{one:.60}\": expected * or origins such as https://*.example.com"
        )
    };
    (valid, invalid.first().map(problem))
}

pub fn secret(text: &str, namespace: &str) -> Parsed<String> {
    let (of, name) = text.split_once('/').unwrap_or((namespace, text));
    let is_valid = of == namespace && crate::ingress::is_host_name(name);
    checked(name, is_valid, "a Secret in the namespace of the Ingress")
}

pub fn ranges(text: &str) -> Parsed<Vec<Range>> {
    let range = |text: &str| {
        let range = cidr::parse_lenient(text).or_else(|| text.parse::<IpAddr>().ok().map(Into::into))?;
        let address = range.addr();
        // Clients are compared in their canonical form, so a mapped address would match none.
        (address == address.to_canonical()).then_some((address, range.prefix_len()))
    };
    let invalid = |one: &str| {
        format!(
            "{:?} is not an address or a range such as 192.0.2.0/24",
            format!("{one:.60}")
        )
    };
    list(text).map(|one| range(one).ok_or_else(|| invalid(one))).collect()
}

/// Estimates the size of an expression's automaton.
fn states(hir: &Hir) -> usize {
    let inner = hir.kind().subs().iter().map(states).fold(1, usize::saturating_add);
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(times) => inner.saturating_mul(times.max.unwrap_or(times.min).max(1) as usize),
        _ => inner,
    }
}

/// Returns an expression as a group.
///
/// # Errors
/// If the proxy might refuse it.
pub fn regex(text: &str) -> Parsed<String> {
    let mut parser = ParserBuilder::new();
    parser.unicode(false).utf8(false).nest_limit(32);
    let compiles = |text: &str| parser.build().parse(text).is_ok_and(|hir| states(&hir) <= MAX_STATES);
    let group = format!("(?:{text})");
    // A comment is valid alone, and would hide the end of the group.
    let is_valid = text.len() <= MAX_TEXT_BYTES && [text, &group].iter().all(|text| compiles(text));
    checked(
        &group,
        is_valid,
        "a short regular expression without look-around and backreferences",
    )
}

/// Returns the expression for the whole of the texts in which this one is found.
pub fn search_regex(text: &str) -> Parsed<String> {
    Ok(format!(".*{}.*", regex(text)?))
}

/// Returns the expression for the whole of the paths whose beginning matches this one, in any case.
///
/// # Errors
/// Returns what was expected.
pub fn path_regex(text: &str) -> Parsed<String> {
    Ok(format!("(?i){}.*", regex(text)?))
}

/// Parses a URL or a part of one with nginx' variables, and writes these as `${name}`.
pub fn template(text: &str) -> Parsed<String> {
    checked(
        text,
        text.bytes().all(|byte| byte.is_ascii_graphic()),
        "a URL without spaces",
    )?;
    let mut pieces = text.split('$');
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let braced = piece.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (name, rest) = braced.unwrap_or(piece.split_at(end.unwrap_or(piece.len())));
        let name = match name {
            "pass_access_scheme" => "scheme",
            "best_http_host" => "http_host",
            "server_name" => "host",
            _ if VARIABLES.contains(&name) => name,
            _ => {
                return Err(format!(
                    "the variable ${name:.60} is none of ${}",
                    VARIABLES.join(", $")
                ));
            }
        };
        result += &format!("${{{name}}}{rest}");
    }
    Ok(result)
}

#[derive(Clone, Debug, PartialEq)]
pub struct Url {
    pub is_https: bool,
    /// None: the host of the request. An address of IPv6 has its brackets.
    pub host: Option<String>,
    pub port: Option<u16>,
    /// With the query. It may be empty.
    pub path: String,
}

impl Url {
    pub(super) fn parse(text: &str) -> Parsed<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let is_https = one_of(&format!("{scheme}://"), &[("http://", false), ("https://", true)])?;
        let ends = [rest.find(['/', '?', '#']), rest.find("${request_uri}")];
        let (authority, path) = rest.split_at(ends.into_iter().flatten().min().unwrap_or(rest.len()));
        let (name, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((name, port)) => {
                let port = port.parse().ok().filter(|port| *port != 0);
                (name, Some(port.ok_or("expected a port from 1 to 65535")?))
            }
            None => (authority, None),
        };
        let bracketed = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let host = match name {
            "${host}" | "${http_host}" => None,
            _ if bracketed.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok()) => Some(name.to_owned()),
            _ => Some(host(name)?),
        };
        Ok(Url {
            is_https,
            host,
            port,
            path: path.to_owned(),
        })
    }
}
