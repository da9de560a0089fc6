//! The columns of a custom kind, which its definition lists. They follow the name.
use crate::{Moment, json::plain, jsonpath::Path};
use sampan_api::rpc::PrinterColumn;
use serde_json::Value;

/// Columns with their parsed paths. A path that cannot be parsed gives empty cells.
pub struct CustomColumns(Vec<(PrinterColumn, Option<Path>)>);

impl CustomColumns {
    /// Returns the columns of a definition, or the age if it has none.
    pub fn of(columns: &[PrinterColumn]) -> Self {
        let age = columns.is_empty().then(|| PrinterColumn {
            name: "Age".to_owned(),
            r#type: "date".to_owned(),
            json_path: ".metadata.creationTimestamp".to_owned(),
            ..PrinterColumn::default()
        });
        let with_path = |column: PrinterColumn| {
            let path = Path::parse(&column.json_path).ok();
            (column, path)
        };
        CustomColumns(columns.iter().cloned().chain(age).map(with_path).collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = &PrinterColumn> {
        self.0.iter().map(|(column, _)| column)
    }

    /// Returns a cell for each column. It is null if the value is missing, or not of the column's type.
    pub fn cells(&self, object: &Value, now: Moment) -> Vec<Value> {
        let cell = |(column, path): &(PrinterColumn, Option<Path>)| {
            let value = path.as_ref().and_then(|path| path.find(object).first().copied());
            match (column.r#type.as_str(), value.unwrap_or(&Value::Null)) {
                ("string", value) if !value.is_null() => plain(value).into(),
                ("date", Value::String(time)) => now.since(time).into(),
                ("integer" | "number", value @ Value::Number(_)) | ("boolean", value @ Value::Bool(_)) => value.clone(),
                _ => Value::Null,
            }
        };
        self.0.iter().map(cell).collect()
    }
}
