//! The headers and cells of a table of objects.
use crate::Table;
use sampan_manifests::{
    custom_kinds,
    doc::{self, Doc},
};
use sampan_printers::{Moment, columns};
use std::collections::HashMap;

/// Options of a table of objects.
#[derive(Clone, Debug, Default)]
pub struct TableOptions {
    pub wide: bool,
    pub namespace: bool,
    pub no_headers: bool,
    pub show_labels: bool,
    /// Labels to show as columns.
    pub label_columns: Vec<String>,
    /// Names as `deployment.apps/web`.
    pub show_kind: bool,
    /// Adds a first column with the event type of a watch.
    pub events: bool,
    pub colours: bool,
    /// The cells of the column ASLEEP by uid. Without any there is no such column.
    pub asleep: HashMap<String, String>,
}

/// A table for objects of one kind.
pub fn for_kind(kind: &sampan_api::KindInfo, table_options: &TableOptions) -> Table {
    let mut headers: Vec<String> = Vec::new();
    headers.extend(table_options.events.then(|| "EVENT".to_owned()));
    headers.extend(table_options.namespace.then(|| "NAMESPACE".to_owned()));
    if let Some(custom) = custom_kinds::details(kind) {
        let shown = custom
            .columns
            .iter()
            .filter(|column| table_options.wide || column.priority == 0);
        headers.push("NAME".to_owned());
        headers.extend(shown.map(|column| column.name.to_uppercase()));
    } else {
        headers.extend(sampan_kinds::columns(kind, table_options.wide).map(|column| column.name.to_owned()));
    }
    headers.extend((!table_options.asleep.is_empty()).then(|| "ASLEEP".to_owned()));
    headers.extend(
        table_options
            .label_columns
            .iter()
            .map(|key| key.rsplit('/').next().unwrap_or(key).to_uppercase()),
    );
    headers.extend(table_options.show_labels.then(|| "LABELS".to_owned()));
    Table::new(headers).coloured(table_options.colours)
}

/// An object's row in its kind's table.
pub fn cells(doc: &Doc, event: &str, table_options: &TableOptions, now: Moment) -> Vec<String> {
    let mut cells: Vec<String> = Vec::new();
    cells.extend(table_options.events.then(|| event.to_owned()));
    cells.extend(table_options.namespace.then(|| doc.namespace().to_owned()));

    if let Some(custom) = custom_kinds::details(doc.kind) {
        cells.push(if table_options.show_kind {
            doc.full_name()
        } else {
            doc.name().to_owned()
        });
        let all = custom.columns.iter().zip(custom.columns.cells(&doc.value, now));
        let shown = all.filter(|(column, _)| table_options.wide || column.priority == 0);
        cells.extend(shown.map(|(_, cell)| doc::plain(&cell)));
    } else {
        for column in sampan_kinds::columns(doc.kind, table_options.wide) {
            cells.push(match column.name {
                "NAME" if table_options.show_kind => doc.full_name(),
                _ => (column.cell)(&doc.value, now),
            });
        }
    }

    if !table_options.asleep.is_empty() {
        cells.push(columns::or_none(
            table_options.asleep.get(doc.uid()).map_or("", String::as_str),
        ));
    }

    let labels = doc.metadata().labels().json();
    cells.extend(
        table_options
            .label_columns
            .iter()
            .map(|key| doc::plain(&labels[key.as_str()])),
    );
    if table_options.show_labels {
        cells.push(columns::joined(labels));
    }
    cells
}
