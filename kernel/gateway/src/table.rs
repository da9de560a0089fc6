//! The kind Table of `meta.k8s.io`: the columns and cells that `kubectl get` prints.
use sampan_api::{kinds, rpc};
use sampan_printers::{
    Moment,
    columns::{self, Column},
    json::{plain, text},
    jsonpath::Path,
};
use serde_json::{Value, json};

/// The columns of a kind.
pub enum Columns {
    BuiltIn(&'static [Column]),
    /// The columns of a definition, which follow the name. A path that cannot be parsed gives empty cells.
    Custom(Vec<(rpc::PrinterColumn, Option<Path>)>),
}

impl Columns {
    pub fn of(kind: &rpc::Kind) -> Self {
        if let Some(built_in) = kinds::of_resource(&kind.resource).filter(|_| !kind.custom) {
            return Columns::BuiltIn(columns::of(built_in));
        }
        let age = kind.columns.is_empty().then(|| rpc::PrinterColumn {
            name: "Age".to_owned(),
            r#type: "date".to_owned(),
            json_path: ".metadata.creationTimestamp".to_owned(),
            ..rpc::PrinterColumn::default()
        });
        let with_path = |column: rpc::PrinterColumn| {
            let path = Path::parse(&column.json_path).ok();
            (column, path)
        };
        Columns::Custom(kind.columns.iter().cloned().chain(age).map(with_path).collect())
    }

    pub fn definitions(&self) -> Vec<Value> {
        let plain = |name: &str, priority: i32| {
            let format = if name == "Name" { "name" } else { "" };
            json!({"name": name, "type": "string", "format": format, "description": "", "priority": priority})
        };
        match self {
            Columns::BuiltIn(columns) => {
                let definition = |column: &Column| plain(&title_case(column.name), column.wide.into());
                columns.iter().map(definition).collect()
            }
            Columns::Custom(columns) => {
                let defined = columns.iter().map(|(column, _)| {
                    json!({"name": column.name, "type": column.r#type, "format": column.format,
                        "description": column.description, "priority": column.priority})
                });
                [plain("Name", 0)].into_iter().chain(defined).collect()
            }
        }
    }

    pub fn cells(&self, object: &Value, now: Moment) -> Vec<Value> {
        match self {
            Columns::BuiltIn(columns) => columns.iter().map(|column| (column.cell)(object, now).into()).collect(),
            Columns::Custom(columns) => {
                let defined = columns.iter().map(|(column, path)| {
                    let found = path.as_ref().and_then(|path| path.find(object).first().copied());
                    found.map_or(Value::Null, |value| cell(&column.r#type, value, now))
                });
                [text(object, "/metadata/name").into()]
                    .into_iter()
                    .chain(defined)
                    .collect()
            }
        }
    }
}

/// Returns the cell of a value, which is empty if the value is not of the column's type.
fn cell(column_type: &str, value: &Value, now: Moment) -> Value {
    match (column_type, value) {
        ("string", value) if !value.is_null() => plain(value).into(),
        ("date", Value::String(time)) => now.since(time).into(),
        ("integer" | "number", Value::Number(_)) | ("boolean", Value::Bool(_)) => value.clone(),
        _ => Value::Null,
    }
}

/// Converts `NOMINATED NODE` to `Nominated Node`.
fn title_case(name: &str) -> String {
    let word = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) if word != "IP" => first.to_owned() + &rest.to_lowercase(),
        _ => word.to_owned(),
    };
    name.split(' ').map(word).collect::<Vec<_>>().join(" ")
}
