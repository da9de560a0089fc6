//! Rows of tables, as JSON with an optional file descriptor, and the changes to them. Only their writer and the worker
//! know their types.
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, os::fd::OwnedFd, sync::Arc};

/// The name of a table and the types of its rows.
pub trait Table {
    const NAME: &str;
    type Key: Serialize + DeserializeOwned;
    type Value: Serialize + DeserializeOwned;
}

/// The value of a row.
#[derive(Clone, Debug)]
pub struct Entry<V> {
    pub value: V,
    pub descriptor: Option<Arc<OwnedFd>>,
}

pub(crate) type Row = Entry<Arc<str>>;

/// The rows of all tables, by `TABLE/KEY`.
pub(crate) type Rows = BTreeMap<String, Row>;

/// Descriptors are equal if they refer to one inode, since each transfer makes new ones.
impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        let inode = |row: &Row| {
            let status = rustix::fs::fstat(row.descriptor.as_deref()?).ok()?;
            Some((status.st_dev, status.st_ino))
        };
        self.value == other.value && inode(self) == inode(other)
    }
}

impl Row {
    pub(crate) fn encode(value: &impl Serialize, descriptor: Option<Arc<OwnedFd>>) -> Row {
        let value = json(value).into();
        Entry { value, descriptor }
    }

    pub(crate) fn decode<T: Table>(&self) -> Option<Entry<T::Value>> {
        // The error is left out, since it may quote a key.
        let invalid = |_: &_| tracing::warn!(table = T::NAME, "the data plane has a row of an unknown format");
        Some(Entry {
            value: serde_json::from_str(&self.value).inspect_err(invalid).ok()?,
            descriptor: self.descriptor.clone(),
        })
    }
}

/// Encodes a type of the protocol. None of them has a map with structured keys, for which alone this would fail.
pub(crate) fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

fn prefix_of<T: Table>() -> String {
    format!("{}/", T::NAME)
}

pub(crate) fn name_of<T: Table>(key: &T::Key) -> String {
    prefix_of::<T>() + &json(key)
}

fn with_prefix<'a, V>(rows: &'a BTreeMap<String, V>, prefix: &str) -> impl Iterator<Item = (&'a String, &'a V)> {
    let from = rows.range(prefix.to_owned()..);
    from.take_while(move |(name, _)| name.starts_with(prefix))
}

pub(crate) fn has_any<T: Table>(rows: &Rows) -> bool {
    with_prefix(rows, &prefix_of::<T>()).next().is_some()
}

/// Returns the items of one table with their keys.
pub(crate) fn of_table<T: Table, V: Clone>(rows: &BTreeMap<String, V>) -> Vec<(T::Key, V)> {
    let prefix = prefix_of::<T>();
    let one = |(name, row): (&String, &V)| Some((serde_json::from_str(&name[prefix.len()..]).ok()?, row.clone()));
    with_prefix(rows, &prefix).filter_map(one).collect()
}

/// A key with its new row. None: removed.
type Changed<T> = (<T as Table>::Key, Option<Entry<<T as Table>::Value>>);

/// Changes that take effect together.
#[derive(Default)]
pub struct Changes {
    /// The prefixes of the tables that keep only the rows in `rows`.
    cleared: Vec<String>,
    /// None: removed.
    pub(crate) rows: BTreeMap<String, Option<Row>>,
}

impl Changes {
    /// Sets a row, or removes it.
    pub fn set<T: Table>(&mut self, key: &T::Key, value: Option<&T::Value>) {
        let row = value.map(|value| Row::encode(value, None));
        self.rows.insert(name_of::<T>(key), row);
    }

    /// Sets a row with a descriptor, which stays open as long as the row exists.
    pub fn set_with<T: Table>(&mut self, key: &T::Key, value: &T::Value, descriptor: Arc<OwnedFd>) {
        let row = Row::encode(value, Some(descriptor));
        self.rows.insert(name_of::<T>(key), Some(row));
    }

    /// Removes all rows of a table, except those that are set after this call.
    pub fn clear<T: Table>(&mut self) {
        let prefix = prefix_of::<T>();
        self.rows.retain(|name, _| !name.starts_with(&prefix));
        self.cleared.push(prefix);
    }

    /// Returns the changed rows of a table. One that cannot be decoded counts as removed.
    pub fn of<T: Table>(&self) -> Vec<Changed<T>> {
        let rows = of_table::<T, _>(&self.rows).into_iter();
        rows.map(|(key, row)| (key, row.and_then(|row| row.decode::<T>())))
            .collect()
    }

    /// Like [`Changes::of`], without the descriptors.
    pub fn values<T: Table>(&self) -> impl Iterator<Item = (T::Key, Option<T::Value>)> + use<T> {
        let entries = self.of::<T>().into_iter();
        entries.map(|(key, entry)| (key, entry.map(|entry| entry.value)))
    }

    /// Returns the changes that replace all of some rows by others.
    pub(crate) fn replacing_all(rows: Rows) -> Self {
        Changes {
            cleared: vec![String::new()],
            rows: rows.into_iter().map(|(name, row)| (name, Some(row))).collect(),
        }
    }

    /// Applies the changes, and returns those that have had an effect.
    pub(crate) fn apply(mut self, rows: &mut Rows) -> Changes {
        for prefix in std::mem::take(&mut self.cleared) {
            for (name, _) in with_prefix(rows, &prefix) {
                self.rows.entry(name.clone()).or_default();
            }
        }
        self.rows.retain(|name, row| match row {
            Some(row) if rows.get(name) == Some(row) => false,
            Some(row) => {
                rows.insert(name.clone(), row.clone());
                true
            }
            None => rows.remove(name).is_some(),
        });
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Short;
    struct Shorter;

    impl Table for Short {
        const NAME: &str = "ab";
        type Key = String;
        type Value = u8;
    }

    impl Table for Shorter {
        const NAME: &str = "a";
        type Key = String;
        type Value = u8;
    }

    #[test]
    fn a_cleared_table_yields_only_its_differences() {
        let (mut rows, mut changes) = (Rows::new(), Changes::default());
        for name in ["same", "other", "gone"] {
            changes.set::<Shorter>(&name.to_owned(), Some(&1));
        }
        changes.set::<Short>(&"beside".to_owned(), Some(&1));
        changes.apply(&mut rows);
        let mut changes = Changes::default();
        changes.set::<Shorter>(&"before".to_owned(), Some(&1));
        changes.clear::<Shorter>();
        changes.set::<Shorter>(&"same".to_owned(), Some(&1));
        changes.set::<Shorter>(&"other".to_owned(), Some(&2));
        let done = changes.apply(&mut rows);
        let expected = [("gone".to_owned(), None), ("other".to_owned(), Some(2))];
        assert_eq!(Vec::from_iter(done.values::<Shorter>()), expected);
        assert_eq!((done.rows.len(), rows.len()), (2, 3));
    }

    #[test]
    fn a_duplicate_of_a_descriptor_is_no_change() {
        let socket = || OwnedFd::from(std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
        let (first, mut rows) = (socket(), Rows::new());
        for (descriptor, count) in [(first.try_clone().unwrap(), 1), (first, 0), (socket(), 1)] {
            let mut changes = Changes::default();
            changes.set_with::<Short>(&String::new(), &1, Arc::new(descriptor));
            assert_eq!(changes.apply(&mut rows).rows.len(), count);
        }
    }
}
