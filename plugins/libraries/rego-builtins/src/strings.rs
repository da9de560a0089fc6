//! The functions for strings, their encodings, and versions.
use crate::{failure::fail, sprintf::sprintf, term::Term};
use semver::{Prerelease, Version};
use std::collections::BTreeMap;

pub fn format(args: &[Term]) -> Option<Term> {
    match args {
        [Term::String(format), Term::Array(values)] => Some(sprintf(format, values).into()),
        _ => None,
    }
}

/// Joins the parts of `$"a{b}"`. An expression arrives as the set of its values.
pub fn interpolate(args: &[Term]) -> Option<Term> {
    let text = |term: &Term| term.text().map_or_else(|| term.to_string(), str::to_owned);
    let part = |part: &Term| match part {
        Term::Set(values) => match &values[..] {
            [] => Some("<undefined>".to_owned()),
            [value] => Some(text(value)),
            _ => fail("an expression in a string has several values".to_owned()),
        },
        _ => Some(text(part)),
    };
    args[0]
        .items()?
        .iter()
        .map(part)
        .collect::<Option<_>>()
        .map(Term::String)
}

pub fn count(args: &[Term]) -> Option<Term> {
    Some(Term::number(args[0].text()?.matches(args[1].text()?).count()))
}

/// The indexes count characters, and matches may overlap.
pub fn indexes(args: &[Term]) -> Option<Term> {
    let (text, part) = (args[0].text()?, args[1].text().filter(|part| !part.is_empty())?);
    let starts = text.char_indices().enumerate();
    let found = starts.filter(|(_, (at, _))| text[*at..].starts_with(part));
    Some(Term::Array(found.map(|(index, _)| Term::number(index)).collect()))
}

pub fn any_prefix(args: &[Term]) -> Option<Term> {
    any_match(args, |text, prefix| text.starts_with(prefix))
}

pub fn any_suffix(args: &[Term]) -> Option<Term> {
    any_match(args, |text, suffix| text.ends_with(suffix))
}

fn any_match(args: &[Term], matches: fn(&str, &str) -> bool) -> Option<Term> {
    let (texts, parts) = (one_or_many(&args[0])?, one_or_many(&args[1])?);
    Some(
        texts
            .iter()
            .any(|text| parts.iter().any(|part| matches(text, part)))
            .into(),
    )
}

fn one_or_many(term: &Term) -> Option<Vec<&str>> {
    term.items()
        .unwrap_or(std::slice::from_ref(term))
        .iter()
        .map(Term::text)
        .collect()
}

pub fn to_hex(args: &[Term]) -> Option<Term> {
    Some(sprintf("%x", &[args[0].text()?.into()]).into())
}

pub fn from_hex(args: &[Term]) -> Option<Term> {
    let bytes = args[0].text()?.as_bytes().chunks(2).map(hex_byte);
    Some(lossy(&bytes.collect::<Option<Vec<_>>>()?).into())
}

fn hex_byte(digits: &[u8]) -> Option<u8> {
    let [high, low] = *digits else { return None };
    Some((char::from(high).to_digit(16)? * 16 + char::from(low).to_digit(16)?) as u8)
}

/// A string of Go can hold any bytes, and one of Rust cannot.
fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub fn base64url_without_padding(args: &[Term]) -> Option<Term> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let digits = args[0].text()?.as_bytes().chunks(3).flat_map(|chunk| {
        let bits = chunk.iter().fold(0, |bits, byte| (bits << 8) | usize::from(*byte)) << (8 * (3 - chunk.len()));
        (0..=chunk.len()).map(move |index| char::from(DIGITS[(bits >> (18 - 6 * index)) & 63]))
    });
    Some(Term::String(digits.collect()))
}

pub fn to_query(args: &[Term]) -> Option<Term> {
    Some(escape(args[0].text()?).into())
}

pub fn from_query(args: &[Term]) -> Option<Term> {
    Some(unescape(args[0].text()?)?.into())
}

pub fn object_to_query(args: &[Term]) -> Option<Term> {
    let mut fields = Vec::new();
    for (name, values) in args[0].pairs()? {
        let (name, mut texts) = (name.text()?, one_or_many(values)?);
        if matches!(values, Term::Set(_)) {
            texts.sort_unstable();
        }
        fields.extend(texts.into_iter().map(|text| (name, text)));
    }
    fields.sort_by_key(|field| field.0);
    let fields = fields
        .iter()
        .map(|(name, text)| format!("{}={}", escape(name), escape(text)));
    Some(Vec::from_iter(fields).join("&").into())
}

pub fn object_from_query(args: &[Term]) -> Option<Term> {
    let mut fields = BTreeMap::<String, Vec<Term>>::new();
    let query = args[0].text().filter(|query| !query.contains(';'))?;
    for field in query.split('&').filter(|field| !field.is_empty()) {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        fields.entry(unescape(name)?).or_default().push(unescape(value)?.into());
    }
    let pairs = fields
        .into_iter()
        .map(|(name, values)| (name.into(), Term::Array(values)));
    Some(Term::Object(pairs.collect()))
}

fn escape(text: &str) -> String {
    let escaped = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escaped).collect()
}

fn unescape(text: &str) -> Option<String> {
    let (mut bytes, mut rest) = (Vec::new(), text.bytes());
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'+' => b' ',
            b'%' => hex_byte(&[rest.next()?, rest.next()?])?,
            _ => byte,
        });
    }
    Some(lossy(&bytes))
}

pub fn compare_versions(args: &[Term]) -> Option<Term> {
    Some(Term::number(version(&args[0])?.cmp(&version(&args[1])?) as i8))
}

pub fn is_version(args: &[Term]) -> Option<Term> {
    Some(version(&args[0]).is_some().into())
}

/// Returns what orders a version. OPA also takes a leading `v`, numbers with leading zeros, and a `-` before nothing.
fn version(term: &Term) -> Option<([u64; 3], Prerelease)> {
    let text = term.text()?;
    let text = text.strip_prefix('v').unwrap_or(text);
    let text = text
        .strip_suffix('-')
        .filter(|rest| !rest.contains(['-', '+']))
        .unwrap_or(text);
    let (numbers, suffix) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let numbers: Option<Vec<u64>> = numbers.split('.').map(|number| number.parse().ok()).collect();
    Some((
        numbers?.try_into().ok()?,
        Version::parse(&format!("0.0.0{suffix}")).ok()?.pre,
    ))
}
