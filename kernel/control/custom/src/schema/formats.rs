//! The formats that Kubernetes checks. It ignores all others, as OpenAPI allows.
//!
//! Source: the description of `JSONSchemaProps.format` in Kubernetes' API reference.
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::is_name;
use serde_json::Value;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Returns whether a value has a format, or the format is not about values of its type.
pub fn accepts(format: &str, value: &Value) -> bool {
    if let (Some(number), "int32") = (value.as_f64(), format) {
        return (f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&number);
    }

    let Some(text) = value.as_str() else { return true };
    match format.replace('-', "").as_str() {
        "bsonobjectid" => is_hex(text, 24),
        "uri" => text.starts_with('/') || url::Url::parse(text).is_ok(),
        "email" => is_email(text),
        "hostname" => is_host_name(text),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => sampan_api::ranges::any(text).is_some(),
        "mac" => is_mac(text),
        "uuid" => is_uuid(text, None),
        "uuid3" => is_uuid(text, Some(b'3')),
        "uuid4" => is_uuid(text, Some(b'4')),
        "uuid5" => is_uuid(text, Some(b'5')),
        "isbn" => is_isbn(text, 10) || is_isbn(text, 13),
        "isbn10" => is_isbn(text, 10),
        "isbn13" => is_isbn(text, 13),
        "creditcard" => is_card_number(text),
        "ssn" => text.len() == 11 && text.split(['-', ' ']).map(digit_count).eq([Some(3), Some(2), Some(4)]),
        "hexcolor" => [3, 6]
            .iter()
            .any(|len| is_hex(text.strip_prefix('#').unwrap_or(text), *len)),
        "rgbcolor" => is_rgb(text),
        "byte" => STANDARD.decode(text).is_ok(),
        "date" => is_date(text),
        "datetime" => is_date_time(text),
        "duration" => is_duration(text),
        "k8sshortname" => text.len() <= 63 && !text.contains('.') && is_name(text),
        "k8slongname" => is_name(text),
        _ => true,
    }
}

fn is_hex(text: &str, len: usize) -> bool {
    text.len() == len && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn digit_count(text: &str) -> Option<usize> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then_some(text.len())
}

/// `a@b`, or `Name <a@b>`.
fn is_email(text: &str) -> bool {
    let bracketed = text.strip_suffix('>').and_then(|text| text.rsplit_once('<'));
    let address = bracketed.map_or(text.trim(), |(_, address)| address);
    let is_atom = |atom: &str| !atom.is_empty() && !atom.contains(|c: char| c <= ' ' || "()<>[]:;@\\,\"".contains(c));
    let parts = address.split_once('@');
    parts.is_some_and(|(local, domain)| local.split('.').chain(domain.split('.')).all(is_atom))
}

fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let has_inner_dashes = !label.starts_with('-') && !label.ends_with('-');
        (1..=63).contains(&label.len()) && has_inner_dashes && label.chars().all(|c| c.is_alphanumeric() || c == '-')
    };
    text.len() <= 255 && text.split('.').all(is_label)
}

fn is_mac(text: &str) -> bool {
    [(':', 2), ('-', 2), ('.', 4)].into_iter().any(|(separator, len)| {
        let digits = text.split(separator).count() * len;
        [12, 16, 40].contains(&digits) && text.split(separator).all(|group| is_hex(group, len))
    })
}

/// The dashes are optional.
fn is_uuid(text: &str, version: Option<u8>) -> bool {
    let mut rest = text;
    for (at, len) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        rest = rest.strip_prefix('-').filter(|_| at > 0).unwrap_or(rest);
        let Some((group, after)) = rest.split_at_checked(len).filter(|(group, _)| is_hex(group, len)) else {
            return false;
        };
        let first = group.as_bytes()[0].to_ascii_lowercase();
        match (at, version) {
            (2, Some(version)) if first != version => return false,
            (3, Some(b'4' | b'5')) if !b"89ab".contains(&first) => return false,
            _ => rest = after,
        }
    }
    rest.is_empty()
}

fn is_isbn(text: &str, len: usize) -> bool {
    let signs = text.chars().filter(|c| *c != '-' && !c.is_whitespace()).enumerate();
    let digit = |(at, c): (usize, char)| {
        if (len, at, c) == (10, 9, 'X') {
            Some(10)
        } else {
            c.to_digit(10)
        }
    };
    let digits: Vec<u32> = signs.map(digit).collect::<Option<_>>().unwrap_or_default();
    let weighted = |weight: fn(u32) -> u32| {
        digits
            .iter()
            .zip(0..)
            .map(|(digit, at)| digit * weight(at))
            .sum::<u32>()
    };
    digits.len() == len
        && match len {
            10 => weighted(|at| at + 1) % 11 == 0,
            _ => weighted(|at| 1 + at % 2 * 2) % 10 == 0,
        }
}

/// 13 to 16 digits with Luhn's checksum; other characters are ignored.
fn is_card_number(text: &str) -> bool {
    let digits: Vec<u32> = text.chars().rev().filter_map(|c| c.to_digit(10)).take(17).collect();
    let weighted = digits.iter().zip(0_u32..).map(|(digit, at)| digit << (at % 2));
    (13..=16).contains(&digits.len()) && weighted.map(|value| value / 10 + value % 10).sum::<u32>() % 10 == 0
}

fn is_rgb(text: &str) -> bool {
    let inner = text.strip_prefix("rgb(").and_then(|rest| rest.strip_suffix(')'));
    let is_byte = |part: &str| digit_count(part.trim()).is_some() && part.trim().parse::<u8>().is_ok();
    inner.is_some_and(|inner| inner.split(',').map(is_byte).eq([true; 3]))
}

fn is_date(text: &str) -> bool {
    text.split('-').map(digit_count).eq([Some(4), Some(2), Some(2)]) && text.parse::<jiff::civil::Date>().is_ok()
}

/// RFC 3339. The parser alone would also take the shorter forms of ISO 8601.
fn is_date_time(text: &str) -> bool {
    let Some((date, time)) = text.split_once(['T', 't']) else {
        return false;
    };
    let has_seconds = time
        .get(..8)
        .is_some_and(|clock| clock.split(':').map(digit_count).eq([Some(2); 3]));
    let has_zone = time.ends_with(['Z', 'z']) || time.bytes().nth_back(2) == Some(b':');
    // The parser's range ends before the last day of the year 9999.
    is_date(date) && has_seconds && has_zone && format!("2000-01-01T{time}").parse::<jiff::Timestamp>().is_ok()
}

/// Go's `1h30m`, or numbers with longer units, as in `3 days`.
fn is_duration(text: &str) -> bool {
    const SHORT: [&str; 11] = ["ns", "us", "µs", "μs", "ms", "s", "m", "h", "hr", "d", "w"];
    const LONG: [&str; 9] = ["nano", "micro", "milli", "sec", "min", "hour", "day", "wk", "week"];
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(rest, "" | "0") {
        return rest == "0";
    }
    while !rest.is_empty() {
        let number = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len());
        let after = rest[number..].trim_start();
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let unit = unit.to_lowercase();
        let is_unit = SHORT.contains(&unit.as_str()) || LONG.iter().any(|long| unit.starts_with(long));
        if rest[..number].parse::<f64>().is_err() || !is_unit {
            return false;
        }
        rest = after.trim_start();
    }
    true
}
