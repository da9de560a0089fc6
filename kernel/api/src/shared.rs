//! The maps and lists of an object's metadata, which are copied only when they are changed.
//!
//! The history keeps every revision of an object, and a `BTreeMap` with one label takes 600 bytes.
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    collections::BTreeMap,
    fmt,
    ops::{Deref, DerefMut},
    sync::Arc,
};

/// A map or a list.
pub trait Collection: Clone + Default + PartialEq + 'static {
    const EMPTY: &'static Self;
}

impl Collection for BTreeMap<String, String> {
    const EMPTY: &'static Self = &BTreeMap::new();
}

impl<T: Clone + PartialEq + 'static> Collection for Vec<T> {
    const EMPTY: &'static Self = &Vec::new();
}

/// A copy-on-write collection. An empty one has no allocation.
#[derive(Clone, Default)]
pub struct Shared<T>(Option<Arc<T>>);

impl<T: Collection> Shared<T> {
    pub fn is_empty(&self) -> bool {
        **self == *T::EMPTY
    }

    /// Uses the allocation of another collection, if that is equal. Returns whether it is.
    pub(crate) fn share_with(&mut self, other: &Self) -> bool {
        let is_equal = self == other;
        if is_equal {
            self.clone_from(other);
        }
        is_equal
    }

    pub fn into_inner(self) -> T {
        self.0.map(Arc::unwrap_or_clone).unwrap_or_default()
    }
}

impl<T: Collection> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::EMPTY)
    }
}

impl<T: Collection> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(self.0.get_or_insert_default())
    }
}

impl<T: Collection> From<T> for Shared<T> {
    fn from(collection: T) -> Self {
        Shared((collection != *T::EMPTY).then(|| Arc::new(collection)))
    }
}

impl<T: Collection + FromIterator<I>, I> FromIterator<I> for Shared<T> {
    fn from_iter<All: IntoIterator<Item = I>>(items: All) -> Self {
        T::from_iter(items).into()
    }
}

impl<T: Collection + IntoIterator> IntoIterator for Shared<T> {
    type Item = T::Item;
    type IntoIter = T::IntoIter;

    fn into_iter(self) -> T::IntoIter {
        self.into_inner().into_iter()
    }
}

impl<'a, T: Collection> IntoIterator for &'a Shared<T>
where
    &'a T: IntoIterator,
{
    type Item = <&'a T as IntoIterator>::Item;
    type IntoIter = <&'a T as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        (**self).into_iter()
    }
}

impl<T: Collection> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(&**self, &**other) || **self == **other
    }
}

impl<T: Collection + fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}

impl<T: Collection + Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

/// Null is an empty collection.
impl<'de, T: Collection + Deserialize<'de>> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_a_copy_leaves_the_original_as_it_was() {
        let original = Shared::from(vec![1]);
        let mut copy = original.clone();
        assert_eq!(copy.as_ptr(), original.as_ptr());
        copy.push(2);
        assert!(!copy.share_with(&original));
        assert_eq!((&original[..], &copy[..]), (&[1][..], &[1, 2][..]));
        copy.pop();
        assert!(copy.share_with(&original));
        assert_eq!(copy.as_ptr(), original.as_ptr());
    }

    #[test]
    fn all_empty_collections_are_equal() {
        let mut emptied = Shared::from(vec![1]);
        emptied.clear();
        assert!(emptied.is_empty());
        for json in ["null", "[]"] {
            let read: Shared<Vec<i32>> = serde_json::from_str(json).unwrap();
            assert!(read.0.is_none() && read == emptied, "{json}");
        }
    }
}
