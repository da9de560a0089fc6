//! The functions for strings, their encodings, and versions.
use crate::{failure::fail, sprintf::sprintf, term::Term};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER_PERMISSIVE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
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
    let text = args[0].text()?;
    let part = args[1].text().filter(|part| !part.is_empty())?;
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
    let texts = one_or_many(&args[0])?;
    let parts = one_or_many(&args[1])?;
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
    Some(HEXLOWER_PERMISSIVE.encode(args[0].text()?.as_bytes()).into())
}

pub fn from_hex(args: &[Term]) -> Option<Term> {
    let bytes = HEXLOWER_PERMISSIVE.decode(args[0].text()?.as_bytes()).ok()?;
    Some(lossy(&bytes).into())
}

/// A string of Go can hold any bytes, and one of Rust cannot.
fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub fn base64url_without_padding(args: &[Term]) -> Option<Term> {
    Some(BASE64URL_NOPAD.encode(args[0].text()?.as_bytes()).into())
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
        let name = name.text()?;
        let mut texts = one_or_many(values)?;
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
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~')
        .remove(b' ');
    utf8_percent_encode(text, RESERVED).to_string().replace(' ', "+")
}

/// Go refuses a `%` without two hexadecimal digits, which the library would keep.
fn unescape(text: &str) -> Option<String> {
    let has_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.split('%').skip(1).all(has_digits);
    is_valid.then(|| {
        percent_decode_str(&text.replace('+', " "))
            .decode_utf8_lossy()
            .into_owned()
    })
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
