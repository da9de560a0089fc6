//! Prints tables and objects, and merges those of several contexts.
//!
//! A command with one context prints at once. With several, each runs on a thread of its own and sends its tables and lists to
//! the main thread, which has the [`Merger`].
use super::{Format, format};
use crate::{Table, terminal};
use anyhow::Result;
use sampan_api::quantity;
use sampan_manifests::doc::Doc;
use sampan_printers::jsonpath;
use serde_json::Value;
use std::cell::OnceCell;

/// The field that an object gets for the name of its context.
const FIELD: &str = "context";

/// The value by which a row is sorted among those of other contexts.
pub type SortKey = Option<Value>;

/// A part of the output of one context.
pub enum Part {
    Rows {
        columns: Vec<String>,
        rows: Vec<(SortKey, Vec<String>)>,
        headers: bool,
    },
    /// Items of the one list that is printed at the end.
    Items(Format, Vec<(SortKey, Value)>),
    /// Further rows are the changes of a watch.
    Listed,
}

type Sink = Box<dyn Fn(Part)>;

thread_local! {
    static SINK: OnceCell<Sink> = const { OnceCell::new() };
}

/// Passes this thread's tables and lists to a function, in place of printing them.
pub fn redirect(sink: impl Fn(Part) + 'static) {
    SINK.with(|cell| {
        cell.get_or_init(|| Box::new(sink));
    });
}

fn send(part: Part) {
    SINK.with(|cell| {
        if let Some(sink) = cell.get() {
            sink(part);
        }
    });
}

/// Reports whether the command runs for several contexts.
pub fn is_active() -> bool {
    terminal::context().is_some()
}

/// Says that a watch has printed the existing objects.
pub fn listed() {
    send(Part::Listed);
}

/// Pairs each element with its key. Without keys, the elements stay in the order of their contexts.
fn with_keys<T>(keys: Vec<SortKey>, elements: impl IntoIterator<Item = T>) -> Vec<(SortKey, T)> {
    keys.into_iter().chain(std::iter::repeat(None)).zip(elements).collect()
}

/// Prints and removes the rows of a table.
pub fn table(table: &mut Table, headers: bool, keys: Vec<SortKey>) {
    if is_active() {
        let columns = table.headers().to_vec();
        let rows = with_keys(keys, table.take_rows());
        send(Part::Rows { columns, rows, headers });
    } else {
        print!("{}", table.to_text(headers));
    }
}

/// Prints objects as a list, in a format that is not the table of their kind.
///
/// # Errors
/// As [`Format::many`].
pub fn list(format: &Format, docs: &[Doc], headers: bool, keys: Vec<SortKey>) -> Result<()> {
    let item = |doc: &Doc| match format {
        Format::Name => Value::from(name(&doc.full_name())),
        _ => doc.value.clone(),
    };
    match format {
        Format::Columns(columns) => table(&mut format::custom(columns, docs), headers, keys),
        _ if is_active() => items(format, docs.iter().map(item), keys),
        _ => print!("{}", format.many(docs, headers)?),
    }
    Ok(())
}

/// Adds values to the list of all contexts.
pub fn items(format: &Format, values: impl IntoIterator<Item = Value>, keys: Vec<SortKey>) {
    let values = values.into_iter().map(with_context);
    send(Part::Items(format.clone(), with_keys(keys, values)));
}

fn with_context(mut value: Value) -> Value {
    if let (Some(context), Some(fields)) = (terminal::context(), value.as_object_mut()) {
        fields.insert(FIELD.to_owned(), context.into());
    }
    value
}

/// Returns a line of `-o name`, without its line break.
pub fn name(full_name: &str) -> String {
    terminal::context().map_or_else(|| full_name.to_owned(), |context| format!("{context} {full_name}"))
}

/// As [`Format::one`], with the context if there are several.
///
/// # Errors
/// As [`Format::one`].
pub fn one(format: &Format, doc: &Doc) -> Result<String> {
    match format {
        _ if !is_active() => format.one(doc),
        Format::Table | Format::Wide | Format::Name => Ok(format!("{}\n", name(&doc.full_name()))),
        _ => format.one(&Doc {
            kind: doc.kind,
            value: with_context(doc.value.clone()),
        }),
    }
}

/// Prints an object that others may follow.
///
/// # Errors
/// As [`Format::one`].
pub fn object(format: &Format, doc: &Doc, headers: bool) -> Result<()> {
    match format {
        Format::Columns(_) => list(format, std::slice::from_ref(doc), headers, Vec::new())?,
        Format::Yaml if is_active() => print!("---\n{}", one(format, doc)?),
        _ => print!("{}", one(format, doc)?),
    }
    Ok(())
}

/// The place of a value in a sorted list: first the missing ones, then numbers and quantities by value, and then all others as text.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Missing,
    /// Billionths.
    Number(i128),
    Text(String),
}

impl Rank {
    pub fn of(value: Option<&Value>) -> Self {
        let Some(value) = value else { return Rank::Missing };
        let billionths = match value {
            Value::Number(number) => number.as_f64().map(|number| (number * 1e9) as i128),
            Value::String(text) => quantity::millis(text).ok().map(|millis| i128::from(millis) * 1_000_000),
            _ => None,
        };
        billionths.map_or_else(|| Rank::Text(jsonpath::show(value)), Rank::Number)
    }
}

/// A row or an item that is not printed yet.
struct Entry<T> {
    is_change: bool,
    key: SortKey,
    context: usize,
    content: T,
}

/// Removes all entries, and returns their content in the order of printing.
fn take_sorted<T>(entries: &mut Vec<Entry<T>>) -> Vec<T> {
    entries.sort_by_cached_key(|entry| (entry.is_change, Rank::of(entry.key.as_ref()), entry.context));
    entries.drain(..).map(|entry| entry.content).collect()
}

/// The rows of all contexts that have the same columns.
struct Group {
    table: Table,
    headers: bool,
    rows: Vec<Entry<Vec<String>>>,
}

/// The output of all contexts.
pub struct Merger {
    names: Vec<String>,
    /// For each context, whether its rows are changes.
    listed: Vec<bool>,
    groups: Vec<Group>,
    /// The group that was printed last.
    last: Option<usize>,
    format: Option<Format>,
    items: Vec<Entry<Value>>,
}

impl Merger {
    pub fn new(names: Vec<String>) -> Self {
        Merger {
            listed: vec![false; names.len()],
            names,
            groups: Vec::new(),
            last: None,
            format: None,
            items: Vec::new(),
        }
    }

    /// Reports whether all contexts have sent their first rows.
    pub fn all_listed(&self) -> bool {
        !self.listed.contains(&false)
    }

    /// Adds a part of the context with this index.
    pub fn add(&mut self, context: usize, part: Part) {
        let is_change = self.listed[context];
        match part {
            Part::Listed => self.listed[context] = true,
            Part::Items(format, items) => {
                self.format = Some(format);
                self.items.extend(items.into_iter().map(|(key, content)| Entry {
                    is_change,
                    key,
                    context,
                    content,
                }));
            }
            Part::Rows { columns, rows, headers } => {
                let group = self.group(columns, headers);
                for (key, mut content) in rows {
                    content.insert(0, self.names[context].clone());
                    self.groups[group].rows.push(Entry {
                        is_change,
                        key,
                        context,
                        content,
                    });
                }
            }
        }
    }

    /// Returns the index of the group with these columns, which is added if there is none.
    fn group(&mut self, mut columns: Vec<String>, headers: bool) -> usize {
        columns.insert(0, "CLUSTER".to_owned());
        let found = self.groups.iter().position(|group| group.table.headers() == columns);
        found.unwrap_or_else(|| {
            let mut table = Table::new(columns).coloured(terminal::colours());
            table.widen_first(self.names.iter().map(|name| name.chars().count()).max().unwrap_or(0));
            let rows = Vec::new();
            self.groups.push(Group { table, headers, rows });
            self.groups.len() - 1
        })
    }

    /// Formats and removes the rows so far. Rows that follow those of their own group get no headers.
    pub fn take_tables(&mut self) -> String {
        let mut text = String::new();
        for (index, group) in self.groups.iter_mut().enumerate() {
            if group.rows.is_empty() {
                continue;
            }
            for row in take_sorted(&mut group.rows) {
                group.table.row(row);
            }
            let before = self.last.replace(index);
            if before.is_some_and(|before| before != index) {
                text.push('\n');
            }
            text.push_str(&group.table.to_text(group.headers && before != Some(index)));
        }
        text
    }

    /// Formats the list of all contexts' items. Empty if none has sent a list.
    ///
    /// # Errors
    /// As [`Format::list`].
    pub fn take_list(&mut self) -> Result<String> {
        let items = take_sorted(&mut self.items);
        match &self.format {
            None => Ok(String::new()),
            Some(Format::Name) => Ok(items
                .iter()
                .flat_map(|line| [line.as_str().unwrap_or(""), "\n"])
                .collect()),
            Some(format) => format.list(&items.iter().collect::<Vec<_>>()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rows(column: &str, cells: &[&str], sorted: bool) -> Part {
        let row = |cell: &&str| (sorted.then(|| json!(cell)), vec![(*cell).to_owned()]);
        Part::Rows {
            columns: vec![column.to_owned()],
            rows: cells.iter().map(row).collect(),
            headers: true,
        }
    }

    #[test]
    fn rows_are_in_the_order_of_their_contexts_and_late_ones_follow() {
        let mut merger = Merger::new(vec!["a".into(), "b".into(), "far-and-slow".into()]);
        merger.add(1, rows("NAME", &["x"], false));
        merger.add(0, rows("NAME", &["y"], false));
        let first = "CLUSTER        NAME\na              y\nb              x\n";
        assert_eq!(merger.take_tables(), first);
        merger.add(2, rows("NAME", &["z"], false));
        merger.add(2, rows("COLOR", &["red"], false));
        let late = "far-and-slow   z\n\nCLUSTER        COLOR\nfar-and-slow   red\n";
        assert_eq!(merger.take_tables(), late);
    }

    #[test]
    fn keys_sort_across_contexts_and_changes_come_last() {
        let mut merger = Merger::new(vec!["a".into(), "b".into()]);
        merger.add(0, rows("SIZE", &["9", "1Gi"], true));
        merger.add(0, Part::Listed);
        merger.add(0, rows("SIZE", &["1"], false));
        merger.add(1, rows("SIZE", &["10"], true));
        let expected = "CLUSTER   SIZE\na         9\nb         10\na         1Gi\na         1\n";
        assert_eq!(merger.take_tables(), expected);
    }
}
