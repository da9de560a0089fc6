//! Tables of typed entries: the sum of the operations of a plugin, and the checks that the worlds `network` and `ingress` share.
use sampan_sandbox::{InvalidAnswer, invalid};
use std::{
    collections::BTreeMap,
    fmt::{Debug, Display},
};

/// An entry of a world's tables.
pub trait TableEntry: Clone + Debug + Eq + Send + 'static {
    /// Key of an entry in its table.
    type Key: Clone + Debug + Ord + Display + Send;
    type Table: Copy + Debug + Ord + Display + Send;
    /// Operation of a plan.
    type Op;

    fn key(&self) -> Self::Key;
    /// Returns the table of a key.
    fn table_of(key: &Self::Key) -> Self::Table;
    fn set(self) -> Self::Op;
    fn remove(key: Self::Key) -> Self::Op;
    /// Returns the key that an operation changes, and its entry afterwards.
    fn change_of(op: &Self::Op) -> (Self::Key, Option<&Self>);

    fn key_of(op: &Self::Op) -> Self::Key {
        Self::change_of(op).0
    }
}

/// An entry in one table, and the entry of the same key in another.
pub type Difference<'a, E> = (Option<&'a E>, Option<&'a E>);

/// Implements [`TableEntry`] for the generated types `Entry`, `EntryKey`, `Table` and `Op` of a world, which provides
/// `Entry::key` and `EntryKey::table`.
macro_rules! tabled {
    () => {
        impl $crate::tables::TableEntry for Entry {
            type Key = EntryKey;
            type Table = Table;
            type Op = Op;

            fn key(&self) -> EntryKey {
                Entry::key(self)
            }

            fn table_of(key: &EntryKey) -> Table {
                key.table()
            }

            fn set(self) -> Op {
                Op::Set(self)
            }

            fn remove(key: EntryKey) -> Op {
                Op::Remove(key)
            }

            fn change_of(op: &Op) -> (EntryKey, Option<&Self>) {
                match op {
                    Op::Set(entry) => (Entry::key(entry), Some(entry)),
                    Op::Remove(key) => (key.clone(), None),
                }
            }
        }
    };
}
pub(crate) use tabled;

/// Entries by key, table by table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tables<E: TableEntry>(BTreeMap<E::Table, BTreeMap<E::Key, E>>);

impl<E: TableEntry> Default for Tables<E> {
    fn default() -> Self {
        Tables(BTreeMap::new())
    }
}

impl<E: TableEntry> Tables<E> {
    /// Creates tables from entries, without checks.
    pub fn with(entries: impl IntoIterator<Item = E>) -> Self {
        let mut tables = Self::default();
        for entry in entries {
            let key = entry.key();
            tables.0.entry(E::table_of(&key)).or_default().insert(key, entry);
        }
        tables
    }

    /// Returns the entries of several tables. No two may fill the same table.
    pub fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self
    where
        E: 'a,
    {
        Tables::with(parts.into_iter().flat_map(Tables::entries).cloned())
    }

    /// Returns all entries, by table and key.
    pub fn entries(&self) -> impl Iterator<Item = &E> {
        self.all().map(|(_, entry)| entry)
    }

    pub fn get(&self, key: &E::Key) -> Option<&E> {
        self.0.get(&E::table_of(key))?.get(key)
    }

    /// Returns the tables that have entries.
    pub fn filled(&self) -> impl Iterator<Item = E::Table> {
        self.0.keys().copied().filter(|table| self.count(*table) > 0)
    }

    /// Returns the number of entries in a table.
    pub fn count(&self, table: E::Table) -> usize {
        self.0.get(&table).map_or(0, BTreeMap::len)
    }

    /// Returns the operations that turn these tables into `other`: removals first, then new and changed entries.
    pub fn changes_to(&self, other: &Self) -> Vec<E::Op> {
        let gone = self.all().filter(|(key, _)| other.get(key).is_none());
        let set = other.all().filter(|(key, entry)| self.get(key) != Some(*entry));
        let gone = gone.map(|(key, _)| E::remove(key.clone()));
        gone.chain(set.map(|(_, entry)| entry.clone().set())).collect()
    }

    /// Returns the keys whose entries differ from those in `other`, by table and key, with both entries.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a E::Key, Difference<'a, E>)> {
        let mut keys: BTreeMap<(E::Table, &E::Key), Difference<'a, E>> = BTreeMap::new();
        for (key, entry) in self.all().filter(|(key, entry)| other.get(key) != Some(*entry)) {
            keys.insert((E::table_of(key), key), (Some(entry), other.get(key)));
        }
        for (key, entry) in other.all().filter(|(key, _)| self.get(key).is_none()) {
            keys.insert((E::table_of(key), key), (None, Some(entry)));
        }
        keys.into_iter().map(|((_, key), difference)| (key, difference))
    }

    /// Applies operations that were checked.
    pub fn apply(&mut self, ops: &[E::Op]) {
        for (key, entry) in ops.iter().map(E::change_of) {
            let table = E::table_of(&key);
            let entries = self.0.entry(table).or_default();
            match entry {
                Some(entry) => entries.insert(key, entry.clone()),
                None => entries.remove(&key),
            };
            if entries.is_empty() {
                self.0.remove(&table);
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = (&E::Key, &E)> {
        self.0.values().flatten()
    }
}

/// Escapes and shortens a text for an error message.
pub(crate) fn short(text: &str) -> String {
    text.escape_debug().take(128).collect()
}

/// Limit of operations in a plan.
const MAX_OPS: usize = 200_000;

/// Limit of entries in a table.
pub const MAX_ENTRIES: usize = 200_000;

/// The result of a plan for each key that it names: the entry that will exist, and the number of its operation.
pub struct EntriesAfterPlan<'a, E: TableEntry>(BTreeMap<E::Key, (Option<&'a E>, usize)>);

impl<'a, E: TableEntry> EntriesAfterPlan<'a, E> {
    /// Checks each operation of a plugin that fills these tables, and the resulting size of each table.
    ///
    /// # Errors
    /// The first refused operation, and why.
    pub fn of(
        ops: &'a [E::Op],
        filled: &[E::Table],
        before: &Tables<E>,
        check_entry: impl Fn(&E) -> Result<(), InvalidAnswer>,
    ) -> Result<Self, InvalidAnswer> {
        if ops.len() > MAX_OPS {
            return Err(invalid!("a plan of {} operations: {MAX_OPS} are the limit", ops.len()));
        }

        let mut after = EntriesAfterPlan(BTreeMap::new());
        for (number, op) in ops.iter().enumerate() {
            let (key, entry) = E::change_of(op);
            let refused = |why: InvalidAnswer| {
                let verb = if entry.is_some() { "set" } else { "remove" };
                invalid!("operation {number} of its plan ({verb} {key}): {why}")
            };

            let table = E::table_of(&key);
            if !filled.contains(&table) {
                return Err(refused(invalid!("it does not fill the table {table}")));
            }
            match entry {
                Some(entry) => check_entry(entry).map_err(refused)?,
                None if !after.is_there(&key, before) => return Err(refused(invalid!("there is no such entry"))),
                None => {}
            }
            after.0.insert(key, (entry, number));
        }

        after.check_counts(filled, before)?;
        Ok(after)
    }

    fn is_there(&self, key: &E::Key, before: &Tables<E>) -> bool {
        let planned = self.0.get(key);
        planned.map_or(before.get(key).is_some(), |(entry, _)| entry.is_some())
    }

    fn check_counts(&self, filled: &[E::Table], before: &Tables<E>) -> Result<(), InvalidAnswer> {
        for table in filled {
            let of_table = || self.0.iter().filter(|(key, _)| E::table_of(key) == *table);
            let new = of_table().filter(|(key, (entry, _))| entry.is_some() && before.get(key).is_none());
            let gone = of_table().filter(|(key, (entry, _))| entry.is_none() && before.get(key).is_some());
            let count = (before.count(*table) + new.count()).saturating_sub(gone.count());
            if count > MAX_ENTRIES {
                return Err(invalid!(
                    "its plan leaves {count} entries in the table {table}: {MAX_ENTRIES} are the limit"
                ));
            }
        }
        Ok(())
    }

    /// Checks that referenced entries exist: those that the plan's entries name, and if it removes any of `named`,
    /// those that any entry names.
    ///
    /// # Errors
    /// The first refused operation, and why.
    pub fn check_references(
        &self,
        before: &Tables<E>,
        named: impl Fn(&E::Key) -> bool,
        names: impl Fn(&E) -> Vec<E::Key>,
    ) -> Result<(), InvalidAnswer> {
        let missing = |entry: &E| names(entry).into_iter().find(|key| !self.is_there(key, before));
        for (key, (entry, number)) in &self.0 {
            if let Some(missing) = entry.and_then(missing) {
                return Err(invalid!(
                    "operation {number} of its plan (set {key}): there is no {missing}"
                ));
            }
        }
        if !self.0.iter().any(|(key, (entry, _))| named(key) && entry.is_none()) {
            return Ok(());
        }
        for entry in before.entries().filter(|entry| !self.0.contains_key(&entry.key())) {
            if let Some(missing) = missing(entry) {
                return Err(invalid!(
                    "its plan removes the {missing}, which the {} name",
                    entry.key()
                ));
            }
        }
        Ok(())
    }
}
