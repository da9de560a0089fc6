//! The trait of all views, and the views of scalars.
use crate::shape::Shape;
use serde_json::Value;
use std::fmt;

/// A typed reading of a JSON value.
pub trait View<'a>: Copy {
    const SHAPE: &'static Shape;

    /// Reads a value. Null, and a value of another type, read as absent.
    fn new(value: &'a Value) -> Self;

    /// As [`View::new`], for a field with a default. Only scalars have one.
    #[inline]
    fn new_or(value: &'a Value, _default: Self) -> Self {
        Self::new(value)
    }
}

impl<'a> View<'a> for &'a Value {
    const SHAPE: &'static Shape = &Shape::Any;

    #[inline]
    fn new(value: &'a Value) -> Self {
        value
    }
}

/// A number, or a text such as a percentage or the name of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntOrString<'a> {
    Int(i64),
    String(&'a str),
}

impl<'a> IntOrString<'a> {
    #[inline]
    pub fn parse(value: &'a Value) -> Option<Self> {
        match value {
            Value::String(text) => Some(IntOrString::String(text)),
            other => other.as_i64().map(IntOrString::Int),
        }
    }
}

impl Default for IntOrString<'_> {
    fn default() -> Self {
        IntOrString::Int(0)
    }
}

impl fmt::Display for IntOrString<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IntOrString::Int(number) => number.fmt(f),
            IntOrString::String(text) => text.fmt(f),
        }
    }
}

/// Implements [`View`] for a scalar and for its `Option`.
macro_rules! scalar {
    ($scalar:ty, $shape:expr, $parse:path) => {
        impl<'a> View<'a> for Option<$scalar> {
            const SHAPE: &'static Shape = &$shape;

            #[inline]
            fn new(value: &'a Value) -> Self {
                $parse(value)
            }
        }

        impl<'a> View<'a> for $scalar {
            const SHAPE: &'static Shape = &$shape;

            #[inline]
            fn new(value: &'a Value) -> Self {
                $parse(value).unwrap_or_default()
            }

            /// The server replaces an empty text with the default, too.
            #[inline]
            fn new_or(value: &'a Value, default: Self) -> Self {
                $parse(value).filter(|_| value != "").unwrap_or(default)
            }
        }
    };
}

scalar!(bool, Shape::Bool, Value::as_bool);
scalar!(i64, Shape::Integer, Value::as_i64);
scalar!(&'a str, Shape::Text, Value::as_str);
scalar!(IntOrString<'a>, Shape::IntOrString, IntOrString::parse);
