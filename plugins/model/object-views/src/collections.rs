//! The views of lists and maps.
use crate::{shape::Shape, view::View};
use serde_json::Value;
use std::{iter, marker::PhantomData, slice};

/// A list whose items read as `T`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct List<'a, T>(&'a Value, PhantomData<T>);

type Items<'a, T> = iter::Map<slice::Iter<'a, Value>, fn(&'a Value) -> T>;

impl<'a, T: View<'a>> List<'a, T> {
    pub fn new(value: &'a Value) -> Self {
        List(value, PhantomData)
    }

    /// Returns the list as JSON; null if it is absent.
    pub fn json(self) -> &'a Value {
        self.0
    }

    /// Returns the items as JSON.
    pub fn as_slice(self) -> &'a [Value] {
        self.0.as_array().map_or(&[], Vec::as_slice)
    }

    pub fn iter(self) -> Items<'a, T> {
        self.as_slice().iter().map(T::new)
    }

    pub fn len(self) -> usize {
        self.as_slice().len()
    }

    pub fn is_empty(self) -> bool {
        self.as_slice().is_empty()
    }

    pub fn get(self, at: usize) -> Option<T> {
        self.as_slice().get(at).map(T::new)
    }

    pub fn first(self) -> Option<T> {
        self.get(0)
    }

    pub fn to_vec(self) -> Vec<T> {
        self.iter().collect()
    }
}

impl<'a> List<'a, &'a str> {
    pub fn contains(self, text: &str) -> bool {
        self.as_slice().iter().any(|item| item == text)
    }

    pub fn join(self, separator: &str) -> String {
        self.to_vec().join(separator)
    }
}

impl<'a, T: View<'a>> IntoIterator for List<'a, T> {
    type Item = T;
    type IntoIter = Items<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T: View<'a>> View<'a> for List<'a, T> {
    const SHAPE: &'static Shape = &Shape::List(T::SHAPE);

    fn new(value: &'a Value) -> Self {
        List::new(value)
    }
}

/// A map with texts as keys, whose values read as `T`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Map<'a, T>(&'a Value, PhantomData<T>);

impl<'a, T: View<'a>> Map<'a, T> {
    pub fn new(value: &'a Value) -> Self {
        Map(value, PhantomData)
    }

    /// Returns the map as JSON; null if it is absent.
    pub fn json(self) -> &'a Value {
        self.0
    }

    pub fn get(self, key: &str) -> Option<T> {
        self.0.get(key).map(T::new)
    }

    pub fn contains_key(self, key: &str) -> bool {
        self.0.get(key).is_some()
    }

    /// Returns the entries, sorted by key.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, T)> + Clone {
        let entries = self.0.as_object().into_iter().flatten();
        entries.map(|(key, value)| (key.as_str(), T::new(value)))
    }

    pub fn keys(self) -> impl Iterator<Item = &'a str> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(self) -> impl Iterator<Item = T> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub fn len(self) -> usize {
        self.0.as_object().map_or(0, serde_json::Map::len)
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }
}

impl<'a, T: View<'a>> View<'a> for Map<'a, T> {
    const SHAPE: &'static Shape = &Shape::Map(T::SHAPE);

    fn new(value: &'a Value) -> Self {
        Map::new(value)
    }
}
