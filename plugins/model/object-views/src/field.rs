//! The name of a field, as a constant that the compiler knows.
use crate::view::View;
use serde_json::Value;
use std::{
    fmt,
    marker::PhantomData,
    ops::{Index, IndexMut},
};

/// A field of `Parent` whose value reads as `T`, such as `PodSpec::NODE_NAME`. It indexes a `Value`, is a key in `json!`, and
/// prints as its name.
#[derive(Clone, Copy, Debug)]
pub struct Field<Parent, T> {
    /// The name in JSON.
    pub name: &'static str,
    default: Option<T>,
    parent: PhantomData<Parent>,
}

impl<'a, Parent, T: View<'a>> Field<Parent, T> {
    pub(crate) const fn new(name: &'static str, default: Option<T>) -> Self {
        Field {
            name,
            default,
            parent: PhantomData,
        }
    }

    /// Reads the value of this field, which the caller has taken from its parent.
    #[inline]
    pub fn read(self, value: &'a Value) -> T {
        match self.default {
            Some(default) => T::new_or(value, default),
            None => T::new(value),
        }
    }
}

impl<Parent, T> Index<Field<Parent, T>> for Value {
    type Output = Value;

    #[inline]
    fn index(&self, field: Field<Parent, T>) -> &Value {
        &self[field.name]
    }
}

impl<Parent, T> IndexMut<Field<Parent, T>> for Value {
    /// As with a string: null becomes an object, and any other value that is no object panics.
    #[inline]
    fn index_mut(&mut self, field: Field<Parent, T>) -> &mut Value {
        &mut self[field.name]
    }
}

impl<Parent, T> From<Field<Parent, T>> for String {
    #[inline]
    fn from(field: Field<Parent, T>) -> String {
        field.name.to_owned()
    }
}

impl<Parent, T> fmt::Display for Field<Parent, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
