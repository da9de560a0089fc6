//! Reads JSON by its value, whatever its spelling: white space, escapes, the order of keys, and repeated keys, of which the last
//! one counts.
use serde::{
    Deserialize,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Error, Value, value::RawValue};
use std::{borrow::Cow, sync::Arc};

/// The crate `serde_json` replaces an object with this key by the JSON in its string, without a limit of depth. Different readers
/// would then get different values from the same text.
const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// A string that is borrowed from the input if possible. A plain `Cow` is always deserialised as a copy.
#[derive(Deserialize)]
#[serde(transparent)]
pub(crate) struct Text<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// Reads a value that has no [view](crate::views), such as a field of a custom resource. One that is absent, or has another
/// type, reads as empty.
pub trait FieldValue {
    fn text(&self) -> &str;
    fn number(&self) -> i64;
    fn items(&self) -> &[Value];
    fn entries(&self) -> impl Iterator<Item = (&String, &Value)>;

    /// Returns the items of a list with their positions.
    fn indexed(&self) -> impl Iterator<Item = (usize, &Value)> {
        self.items().iter().enumerate()
    }

    /// Returns the items of a list that are strings.
    fn strings(&self) -> impl Iterator<Item = &str> {
        self.items().iter().filter_map(Value::as_str)
    }

    /// Joins the strings of a list with commas.
    fn joined(&self) -> String {
        Vec::from_iter(self.strings()).join(",")
    }
}

impl FieldValue for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn number(&self) -> i64 {
        self.as_i64().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map(Vec::as_slice).unwrap_or_default()
    }

    fn entries(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.as_object().into_iter().flatten()
    }
}

/// Returns false only if no key and no string in a text contains the word. Older servers have stored texts in any spelling, so
/// one with an escape may contain every word.
pub fn may_mention(json: &str, word: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let escape = if word.bytes().all(is_plain) { "\\u" } else { "\\" };
    json.contains(word) || json.contains(escape)
}

/// Parses a text from outside.
///
/// # Errors
/// If it is no JSON of this type, or has the key that `serde_json` reserves.
pub fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    if has_reserved_key(json) {
        return Err(Error::custom(format!(
            "the key {RESERVED_KEY:?} is reserved: rename it"
        )));
    }
    serde_json::from_slice(json).or_else(|error| {
        let again = without_repeated_keys(json, &error);
        again
            .and_then(|json| serde_json::from_slice(json.as_bytes()).ok())
            .ok_or(error)
    })
}

/// Returns the canonical text if repeated keys may have caused the error: derived types refuse them.
pub(crate) fn without_repeated_keys(json: &[u8], error: &Error) -> Option<String> {
    let value: Value = error.is_data().then(|| serde_json::from_slice(json).ok())??;
    Some(value.to_string())
}

/// Gives a text the one spelling of its value: sorted and unique keys, no white space, and only the necessary escapes.
///
/// # Errors
/// If the text has no value, such as a number out of range or half a surrogate pair.
pub(crate) fn make_canonical(raw: &mut Arc<RawValue>) -> Result<(), Error> {
    if !is_surely_canonical(raw.get().as_bytes()) {
        *raw = serde_json::value::to_raw_value(&serde_json::from_str::<Value>(raw.get())?)?.into();
    }
    Ok(())
}

/// Returns whether two texts have the same value; `None` if only parsing them can tell.
pub(crate) fn equal_by_text(one: &RawValue, other: &RawValue) -> Option<bool> {
    if std::ptr::eq(one, other) || one.get() == other.get() {
        return Some(true);
    }
    let is_only_spelling = |json: &[u8]| is_surely_canonical(json) && !has_reserved_key(json);
    (is_only_spelling(other.get().as_bytes()) && is_only_spelling(one.get().as_bytes())).then_some(false)
}

/// Recognises most canonical texts without building their values. The text must be valid JSON.
fn is_surely_canonical(json: &[u8]) -> bool {
    // The last key of each open object.
    let mut keys: Vec<Option<&[u8]>> = Vec::new();
    let mut rest = json;
    while let [first, after @ ..] = rest {
        rest = match first {
            b'{' => {
                keys.push(None);
                after
            }
            b'}' => {
                keys.pop();
                after
            }
            b'"' => {
                let string = Quoted::at(rest);
                let is_plain = match (string.after.first(), keys.last_mut()) {
                    (Some(b':'), Some(last)) => !string.has_escapes && last.replace(string.text) < Some(string.text),
                    _ => !string.has_optional_escapes,
                };
                if !is_plain {
                    return false;
                }
                string.after
            }
            b'-' | b'0'..=b'9' => {
                let digits = after.iter().take_while(|byte| byte.is_ascii_digit()).count();
                // Longer numbers, and -0, are read as floats.
                if digits > 17 || rest.starts_with(b"-0") || matches!(after.get(digits), Some(b'.' | b'e' | b'E')) {
                    return false;
                }
                &after[digits..]
            }
            b' ' | b'\t' | b'\r' | b'\n' => return false,
            _ => after,
        };
    }
    true
}

fn has_reserved_key(json: &[u8]) -> bool {
    // The key has a dollar sign, or an escape for it.
    if memchr::memchr2(b'$', b'\\', json).is_none() {
        return false;
    }
    let text = String::from_utf8_lossy(json);
    if !text.contains(RESERVED_KEY) && !text.contains("\\u00") {
        return false;
    }
    let mut rest = json;
    while let Some(start) = rest.iter().position(|byte| *byte == b'"') {
        let string = Quoted::at(&rest[start..]);
        let quoted = &rest[start..rest.len() - string.after.len()];
        rest = string.after;
        let is_key = string.text.len() >= RESERVED_KEY.len() && rest.trim_ascii_start().starts_with(b":");
        if is_key && serde_json::from_slice::<String>(quoted).is_ok_and(|key| key == RESERVED_KEY) {
            return true;
        }
    }
    false
}

/// A string within a text.
struct Quoted<'a> {
    /// Without the quotes.
    text: &'a [u8],
    after: &'a [u8],
    has_escapes: bool,
    /// True for `\/` and `\u`.
    has_optional_escapes: bool,
}

impl<'a> Quoted<'a> {
    /// Reads the string whose opening quote is the first byte.
    fn at(json: &'a [u8]) -> Self {
        let mut end = 1;
        let mut has_escapes = false;
        let mut has_optional_escapes = false;
        while let Some(rest) = json.get(end..) {
            end += memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            if json.get(end) != Some(&b'\\') {
                break;
            }
            has_escapes = true;
            has_optional_escapes |= matches!(json.get(end + 1), Some(b'/' | b'u'));
            end += 2;
        }
        Quoted {
            text: json.get(1..end).unwrap_or_default(),
            after: json.get(end + 1..).unwrap_or_default(),
            has_escapes,
            has_optional_escapes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(text: &str) -> Result<String, Error> {
        let mut raw = Arc::from(RawValue::from_string(text.to_owned()).unwrap());
        make_canonical(&mut raw).map(|()| raw.get().to_owned())
    }

    #[test]
    fn each_value_has_one_text() {
        for (text, expected) in [
            (r#"{"b":{"z":1},"a":[{"y":2}]}"#, r#"{"a":[{"y":2}],"b":{"z":1}}"#),
            (r#"{"a":1,"a":2}"#, r#"{"a":2}"#),
            (r#"{"a" :"\/\u00e9"}"#, r#"{"a":"/é"}"#),
            (r#"{"\u0061":"\u000a"}"#, r#"{"a":"\n"}"#),
            ("[1E2,1.50,-0]", "[100.0,1.5,-0.0]"),
        ] {
            assert_eq!(canonical(text).unwrap(), expected);
        }
        assert!(is_surely_canonical(br#"{"a":{"z":"} \"\\"},"b":[-12,true,null]}"#));
        assert!(canonical(r#"["\ud800"]"#).is_err() && canonical("1e999").is_err());
    }

    #[test]
    fn the_reserved_key_is_refused_in_any_spelling() {
        for key in [RESERVED_KEY.to_owned(), RESERVED_KEY.replace('$', "\\u0024")] {
            let error = read::<Value>(format!(r#"{{"a": {{"{key}" : "1"}}}}"#).as_bytes()).unwrap_err();
            assert!(error.to_string().contains("is reserved"), "{error}");
            assert_eq!(
                read::<Value>(format!(r#"["{key}"]"#).as_bytes()).unwrap()[0],
                RESERVED_KEY
            );
        }
        for broken in [r#"\u00""#, r#""\u00\"#, r#""\u00"#] {
            assert!(read::<Value>(broken.as_bytes()).is_err());
        }
    }
}
