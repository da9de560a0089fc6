//! Writes the JSON of a protobuf message while it reads it, without a tree of values in between.
use super::{
    table::{Field, Message, Shape, Table, Type},
    wire::{Encoded, first_fields, take_field, take_varint},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use sampan_api::{ApiError, Reason};
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};

/// Each message adds up to two levels to the JSON, whose parser takes 128.
pub const MAX_DEPTH: usize = 60;
/// Twice the limit of a body: names and base64 make JSON longer than protobuf.
const MAX_JSON_BYTES: usize = 6 << 20;
/// More unknown fields of one message are not named.
const MAX_UNKNOWN_FIELDS: usize = 16;

enum Failure {
    Malformed,
    TooDeep,
    TooLarge,
}

use Failure::Malformed;

pub struct Decoder {
    out: Vec<u8>,
    /// The names of the fields that are being read, for errors.
    path: Vec<&'static str>,
    depth: usize,
}

impl Decoder {
    pub fn object(api_version: &str, of: &Message, encoded: &[u8]) -> Result<Vec<u8>, ApiError> {
        let mut decoder = Decoder {
            out: Vec::with_capacity(MAX_JSON_BYTES.min(encoded.len() * 2 + 64)),
            path: vec![of.name],
            depth: 0,
        };
        match decoder.root(api_version, of, encoded) {
            Ok(()) => Ok(decoder.out),
            Err(Malformed) => Err(ApiError::bad_request(format!(
                "the protobuf body is malformed in {}",
                decoder.path.join(".")
            ))),
            Err(Failure::TooDeep) => Err(ApiError::bad_request(format!(
                "the protobuf body is nested deeper than {MAX_DEPTH} messages"
            ))),
            Err(Failure::TooLarge) => Err(ApiError::new(
                Reason::TooLarge,
                format!("the protobuf body is larger than {MAX_JSON_BYTES} bytes as JSON"),
            )),
        }
    }

    fn root(&mut self, api_version: &str, of: &Message, encoded: &[u8]) -> Result<(), Failure> {
        self.out.push(b'{');
        for (name, value) in [("apiVersion", api_version), ("kind", of.name)] {
            self.key(name)?;
            self.write(value)?;
        }
        self.fields(of, encoded)?;
        self.out.push(b'}');
        Ok(())
    }

    fn write(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Failure> {
        serde_json::to_writer(&mut self.out, value).map_err(|_| Malformed)?;
        self.check_size()
    }

    fn check_size(&self) -> Result<(), Failure> {
        if self.out.len() > MAX_JSON_BYTES {
            return Err(Failure::TooLarge);
        }
        Ok(())
    }

    fn separate(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    fn key(&mut self, name: &str) -> Result<(), Failure> {
        self.separate();
        self.write(name)?;
        self.out.push(b':');
        Ok(())
    }

    /// Writes the fields of a message into the open object.
    fn fields(&mut self, of: &Message, encoded: &[u8]) -> Result<(), Failure> {
        let (spans, unknown) = find_spans(of, encoded).ok_or(Malformed)?;
        for (field, span) in of.fields.iter().zip(spans).filter(|(_, span)| !span.is_empty()) {
            let Some(name) = field.name else {
                let inner = Table::get().message(field.value).ok_or(Malformed)?;
                self.fields(inner, only_message(field, span)?)?;
                continue;
            };
            self.path.push(name);
            let before = self.out.len();
            self.key(name)?;
            let start = self.out.len();
            self.field(field, span)?;
            if is_unset(field, &self.out[start..]) {
                self.out.truncate(before);
            }
            self.path.pop();
        }
        for number in unknown {
            self.key(&format!("protobufField{number}"))?;
            self.write(&true)?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, span: &[u8]) -> Result<(), Failure> {
        match (field.shape, field.value) {
            (Shape::One, Type::Message(_)) => self.value(field.value, Some(Encoded::Bytes(only_message(field, span)?))),
            (Shape::One, _) => self.value(field.value, values(field, span).last()),
            (Shape::List, _) => self.list(field, span),
            (Shape::Map, _) => self.map(field, span),
        }
    }

    fn list(&mut self, field: &Field, span: &[u8]) -> Result<(), Failure> {
        self.out.push(b'[');
        for item in values(field, span) {
            if let (Type::Bool | Type::Int32 | Type::Int64, Encoded::Bytes(mut packed)) = (field.value, item) {
                while !packed.is_empty() {
                    self.separate();
                    self.value(
                        field.value,
                        Some(Encoded::Varint(take_varint(&mut packed).ok_or(Malformed)?)),
                    )?;
                }
            } else {
                self.separate();
                self.value(field.value, Some(item))?;
            }
        }
        self.out.push(b']');
        Ok(())
    }

    fn map(&mut self, field: &Field, span: &[u8]) -> Result<(), Failure> {
        let mut entries = BTreeMap::new();
        for entry in values(field, span) {
            let [key, value] = parts(Some(entry))?;
            entries.insert(text(key).ok_or(Malformed)?, value);
        }
        self.out.push(b'{');
        for (key, value) in entries {
            self.key(key)?;
            self.value(field.value, value)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Writes one value. A missing one is the zero of its type.
    fn value(&mut self, of: Type, value: Option<Encoded<'_>>) -> Result<(), Failure> {
        match of {
            Type::Bool => self.write(&(integer(value)? != 0)),
            Type::Int32 => self.write(&(integer(value)? as i32)),
            Type::Int64 => self.write(&integer(value)?),
            Type::Double => match value {
                Some(Encoded::Fixed64(bits)) if f64::from_bits(bits).is_finite() => self.number(f64::from_bits(bits)),
                _ => Err(Malformed),
            },
            // Go's strings may hold any bytes. Its JSON replaces those that are not UTF-8, too.
            Type::String => self.write(&String::from_utf8_lossy(bytes(value).ok_or(Malformed)?)),
            Type::Bytes => self.write(&BASE64_STANDARD.encode(bytes(value).ok_or(Malformed)?)),
            Type::Json => match parts(value).map(|[raw]| bytes(raw))?.ok_or(Malformed)? {
                [] => self.write(&()),
                raw => self.write(serde_json::from_slice::<&RawValue>(raw).map_err(|_| Malformed)?),
            },
            Type::Quantity => match parts(value)? {
                [None] => self.write("0"),
                [quantity] => self.value(Type::String, quantity),
            },
            Type::IntOrString => match parts(value)? {
                [None | Some(Encoded::Varint(0)), number, _] => self.value(Type::Int32, number),
                [Some(Encoded::Varint(1)), _, string] => self.value(Type::String, string),
                _ => Err(Malformed),
            },
            Type::Time | Type::MicroTime => self.write(&time(of, value)?),
            Type::Message(_) => {
                let message = Table::get().message(of).ok_or(Malformed)?;
                self.message(message, bytes(value).ok_or(Malformed)?)
            }
        }
    }

    /// Writes whole numbers without a fraction, as Go does.
    fn number(&mut self, number: f64) -> Result<(), Failure> {
        if number.fract() == 0.0 && number.abs() < 9e18 {
            return self.write(&(number as i64));
        }
        self.write(&number)
    }

    fn message(&mut self, of: &Message, encoded: &[u8]) -> Result<(), Failure> {
        if self.depth == MAX_DEPTH {
            return Err(Failure::TooDeep);
        }
        self.depth += 1;
        if of.is_union {
            // The last field that is set counts: `additionalProperties` has the flag `allows` before its schema.
            let (spans, _) = find_spans(of, encoded).ok_or(Malformed)?;
            match of.fields.iter().zip(spans).rfind(|(_, span)| !span.is_empty()) {
                Some((field, span)) => self.field(field, span)?,
                None => self.write(&())?,
            }
        } else {
            self.out.push(b'{');
            self.fields(of, encoded)?;
            self.out.push(b'}');
        }
        self.depth -= 1;
        self.check_size()
    }
}

/// Returns for each field of the message the bytes from its first to its last value, and the numbers of unknown fields.
fn find_spans<'a>(of: &Message, encoded: &'a [u8]) -> Option<(Vec<&'a [u8]>, BTreeSet<u32>)> {
    let mut spans = vec![0..0; of.fields.len()];
    let mut unknown = BTreeSet::new();
    let mut rest = encoded;
    while !rest.is_empty() {
        let start = encoded.len() - rest.len();
        let (number, value) = take_field(&mut rest)?;
        if let Ok(at) = of.fields.binary_search_by_key(&number, |field| field.number) {
            let start = if spans[at].end == 0 { start } else { spans[at].start };
            spans[at] = start..encoded.len() - rest.len();
        } else if !value.is_zero() && unknown.len() < MAX_UNKNOWN_FIELDS {
            unknown.insert(number);
        }
    }
    Some((spans.into_iter().map(|span| &encoded[span]).collect(), unknown))
}

fn values<'a>(field: &Field, mut span: &'a [u8]) -> impl Iterator<Item = Encoded<'a>> + use<'a> {
    let wanted = field.number;
    std::iter::from_fn(move || take_field(&mut span))
        .filter_map(move |(number, value)| (number == wanted).then_some(value))
}

/// Returns the bytes of a field that holds one message. No client of Kubernetes splits a message into several values.
fn only_message<'a>(field: &Field, span: &'a [u8]) -> Result<&'a [u8], Failure> {
    let mut all = values(field, span);
    match (all.next(), all.next()) {
        (Some(Encoded::Bytes(message)), None) => Ok(message),
        _ => Err(Malformed),
    }
}

/// Returns true if this JSON only stands for a value that Go has not set.
fn is_unset(field: &Field, json: &[u8]) -> bool {
    let is_zero = matches!(json, b"0" | b"false" | b"\"\"") || (field.value == Type::Quantity && json == b"\"0\"");
    json == b"null" || (is_zero && !field.keeps_zero && !matches!(field.value, Type::Message(_) | Type::Json))
}

/// Returns `None` for Go's zero time, which is an empty message.
fn time(of: Type, value: Option<Encoded<'_>>) -> Result<Option<String>, Failure> {
    let [seconds, nanoseconds] = parts(value)?;
    if seconds.is_none() && nanoseconds.is_none() {
        return Ok(None);
    }
    let nanoseconds = u32::try_from(integer(nanoseconds)?)
        .ok()
        .filter(|it| *it < 1_000_000_000);
    let (time, nanoseconds) = jiff::Timestamp::from_second(integer(seconds)?)
        .ok()
        .zip(nanoseconds)
        .ok_or(Malformed)?;
    let time = time.strftime("%Y-%m-%dT%H:%M:%S");
    Ok(Some(match of {
        Type::MicroTime => format!("{time}.{:06}Z", nanoseconds / 1000),
        _ => format!("{time}Z"),
    }))
}

fn parts<const N: usize>(message: Option<Encoded<'_>>) -> Result<[Option<Encoded<'_>>; N], Failure> {
    bytes(message).and_then(first_fields).ok_or(Malformed)
}

fn integer(value: Option<Encoded<'_>>) -> Result<i64, Failure> {
    match value {
        None => Ok(0),
        Some(Encoded::Varint(value)) => Ok(value.cast_signed()),
        Some(_) => Err(Malformed),
    }
}

/// Returns no bytes for a missing value, and `None` for a value of another type.
pub fn bytes(value: Option<Encoded<'_>>) -> Option<&[u8]> {
    match value {
        None => Some(&[]),
        Some(Encoded::Bytes(bytes)) => Some(bytes),
        Some(_) => None,
    }
}

pub fn text(value: Option<Encoded<'_>>) -> Option<&str> {
    str::from_utf8(bytes(value)?).ok()
}
