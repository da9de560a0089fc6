//! Writes the protobuf message of an object while it reads its JSON, without a tree of values in between.
//!
//! Fields that the table lacks are left out, and so are values of the wrong type: some fields are stored unchecked, and one
//! such object must not make its whole list unreadable.
use super::{
    table::{Field, Message, Shape, Table, Type},
    wire::{
        Encoded::{self, Bytes, Fixed64, Varint},
        put_field, put_nested,
    },
};
use crate::scan::Name;
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;
use std::fmt;

/// Appends the fields of a JSON object.
pub fn put_message(out: &mut Vec<u8>, of: &Message, json: &[u8]) -> serde_json::Result<()> {
    serde_json::Deserializer::from_slice(json).deserialize_map(Root { out, of })
}

struct Root<'a> {
    out: &'a mut Vec<u8>,
    of: &'a Message,
}

impl<'de> Visitor<'de> for Root<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        put_fields(self.out, self.of, map)
    }
}

/// Returns the number and the type of the message whose fields belong to the JSON object of this one. There is at most one.
fn embedded(of: &Message) -> Option<(u32, &'static Message)> {
    let field = of.fields.iter().find(|field| field.name.is_none())?;
    Some((field.number, Table::get().message(field.value)?))
}

/// Returns the field with this name, and how many embedded messages it is within.
fn locate<'a>(of: &'a Message, name: &str) -> Option<(&'a Field, usize)> {
    if let Some(field) = of.fields.iter().find(|field| field.name == Some(name)) {
        return Some((field, 0));
    }
    locate(embedded(of)?.1, name).map(|(field, depth)| (field, depth + 1))
}

fn put_fields<'de, A: MapAccess<'de>>(out: &mut Vec<u8>, of: &Message, mut map: A) -> Result<(), A::Error> {
    // JSON mixes the fields of embedded messages with the others, so they are collected apart, by depth.
    let mut apart: Vec<Vec<u8>> = Vec::new();
    while let Some(Name(name)) = map.next_key::<Name<'de>>()? {
        match locate(of, &name) {
            Some((field, 0)) => map.next_value_seed(Writer::of(out, field))?,
            Some((field, depth)) => {
                apart.resize(depth.max(apart.len()), Vec::new());
                map.next_value_seed(Writer::of(&mut apart[depth - 1], field))?;
            }
            None => {
                map.next_value::<IgnoredAny>()?;
            }
        }
    }
    put_embedded(out, of, &apart);
    Ok(())
}

fn put_embedded(out: &mut Vec<u8>, of: &Message, apart: &[Vec<u8>]) {
    if let Some((fields, deeper)) = apart.split_first()
        && let Some((number, inner)) = embedded(of)
    {
        put_nested(out, number, |out| {
            out.extend_from_slice(fields);
            put_embedded(out, inner, deeper);
        });
    }
}

/// Appends one JSON value as a field.
struct Writer<'a> {
    out: &'a mut Vec<u8>,
    number: u32,
    shape: Shape,
    value: Type,
}

impl<'a> Writer<'a> {
    fn of(out: &'a mut Vec<u8>, field: &Field) -> Self {
        Writer {
            out,
            number: field.number,
            shape: field.shape,
            value: field.value,
        }
    }

    fn one(out: &'a mut Vec<u8>, number: u32, value: Type) -> Self {
        Writer {
            out,
            number,
            shape: Shape::One,
            value,
        }
    }

    /// Returns the type of the field, unless it is a list or a map.
    fn single(&self) -> Option<Type> {
        (self.shape == Shape::One).then_some(self.value)
    }

    fn message(&self) -> Option<&'static Message> {
        Table::get().message(self.single()?)
    }

    /// Returns the field of a union that takes a JSON value.
    fn alternative(&self, takes: impl Fn(&Field) -> bool) -> Option<&'static Field> {
        let union = self.message().filter(|of| of.is_union)?;
        union.fields.iter().find(|field| takes(field))
    }

    fn put(self, value: Encoded<'_>) {
        put_field(self.out, self.number, value);
    }

    /// Appends a message with these fields.
    fn put_parts(self, parts: &[(u32, Encoded<'_>)]) {
        put_nested(self.out, self.number, |out| {
            for (number, value) in parts {
                put_field(out, *number, *value);
            }
        });
    }

    fn put_time(self, text: &str) {
        let Ok(time) = text.parse::<jiff::Timestamp>() else {
            return;
        };
        let seconds = time.as_microsecond().div_euclid(1_000_000);
        let microseconds = time.as_microsecond().rem_euclid(1_000_000);
        let nanoseconds = if self.value == Type::MicroTime {
            microseconds * 1000
        } else {
            0
        };
        self.put_parts(&[
            (1, Varint(seconds.cast_unsigned())),
            (2, Varint(nanoseconds.cast_unsigned())),
        ]);
    }
}

impl<'de> DeserializeSeed<'de> for Writer<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.single() != Some(Type::Json) {
            return deserializer.deserialize_any(self);
        }
        let raw = <&RawValue as Deserialize<'de>>::deserialize(deserializer)?;
        self.put_parts(&[(1, Bytes(raw.get().as_bytes()))]);
        Ok(())
    }
}

impl<'de> Visitor<'de> for Writer<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, flag: bool) -> Result<(), E> {
        if self.single() == Some(Type::Bool) {
            self.put(Varint(flag.into()));
        } else if let Some(field) = self.alternative(|field| field.value == Type::Bool) {
            self.put_parts(&[(field.number, Varint(flag.into()))]);
        }
        Ok(())
    }

    fn visit_i64<E>(self, number: i64) -> Result<(), E> {
        let varint = Varint(number.cast_unsigned());
        match self.single() {
            Some(Type::Int32 | Type::Int64) => self.put(varint),
            Some(Type::Double) => self.put(Fixed64((number as f64).to_bits())),
            Some(Type::IntOrString) => self.put_parts(&[(1, Varint(0)), (2, varint)]),
            Some(Type::Quantity) => self.put_parts(&[(1, Bytes(number.to_string().as_bytes()))]),
            _ => {}
        }
        Ok(())
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<(), E> {
        match i64::try_from(number) {
            Ok(number) => self.visit_i64(number),
            Err(_) => self.visit_f64(number as f64),
        }
    }

    fn visit_f64<E: serde::de::Error>(self, number: f64) -> Result<(), E> {
        match self.single() {
            Some(Type::Double) => self.put(Fixed64(number.to_bits())),
            Some(Type::Quantity) => self.put_parts(&[(1, Bytes(number.to_string().as_bytes()))]),
            _ if number.fract() == 0.0 => return self.visit_i64(number as i64),
            _ => {}
        }
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        let bytes = Bytes(text.as_bytes());
        match self.single() {
            Some(Type::String) => self.put(bytes),
            Some(Type::Quantity) => self.put_parts(&[(1, bytes)]),
            Some(Type::IntOrString) => self.put_parts(&[(1, Varint(1)), (3, bytes)]),
            Some(Type::Time | Type::MicroTime) => self.put_time(text),
            Some(Type::Bytes) => {
                // Go skips line breaks in base64.
                let unbroken = |_| BASE64_STANDARD.decode(text.replace(['\r', '\n'], ""));
                if let Ok(decoded) = BASE64_STANDARD.decode(text).or_else(unbroken) {
                    self.put(Bytes(&decoded));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        if let Some(field) = self.alternative(|field| field.shape == Shape::List) {
            return put_nested(self.out, self.number, |out| Writer::of(out, field).visit_seq(items));
        }
        if self.shape != Shape::List {
            return IgnoredAny.visit_seq(items).map(|_| ());
        }
        while items
            .next_element_seed(Writer::one(self.out, self.number, self.value))?
            .is_some()
        {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        if self.shape == Shape::Map {
            let value = self.value;
            while let Some(Name(key)) = map.next_key::<Name<'de>>()? {
                put_nested(self.out, self.number, |out| {
                    put_field(out, 1, Bytes(key.as_bytes()));
                    map.next_value_seed(Writer::one(out, 2, value))
                })?;
            }
            return Ok(());
        }
        if let Some(of) = self.message().filter(|of| !of.is_union) {
            return put_nested(self.out, self.number, |out| put_fields(out, of, map));
        }
        let Some(field) = self.alternative(|field| field.shape == Shape::One && field.value != Type::Bool) else {
            return IgnoredAny.visit_map(map).map(|_| ());
        };
        // `additionalProperties` with a schema also has the flag `allows`.
        let flag = self.alternative(|field| field.value == Type::Bool);
        put_nested(self.out, self.number, |out| {
            if let Some(flag) = flag {
                put_field(out, flag.number, Varint(1));
            }
            Writer::of(out, field).visit_map(map)
        })
    }
}
