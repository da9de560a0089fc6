//! The kind Table of `meta.k8s.io`: the columns and cells that `kubectl get` prints.
use sampan_api::{kinds, rpc, views::ObjectMeta};
use sampan_printers::{
    Moment,
    columns::{Column, CustomColumns, Fields, WHOLE},
};
use serde_json::{Value, json};

/// The columns of a kind.
pub enum Columns {
    /// With the fields that they read.
    BuiltIn(Vec<&'static Column>, Fields),
    Custom(CustomColumns),
}

impl Columns {
    pub fn of(kind: &rpc::Kind) -> Self {
        if let Some(built_in) = kinds::of_resource(&kind.resource).filter(|_| !kind.custom) {
            let fields = sampan_kinds::column_fields(built_in);
            return Columns::BuiltIn(sampan_kinds::columns(built_in, true).collect(), fields);
        }
        Columns::Custom(CustomColumns::of(&kind.columns))
    }

    /// Returns the columns of the kind Scale.
    pub fn of_scale() -> Self {
        let columns = [
            ("Desired", "integer", ".spec.replicas"),
            ("Available", "integer", ".status.replicas"),
            ("Age", "date", ".metadata.creationTimestamp"),
        ];
        let columns = columns.map(|(name, of, path)| rpc::PrinterColumn {
            name: name.to_owned(),
            r#type: of.to_owned(),
            json_path: path.to_owned(),
            ..Default::default()
        });
        Columns::Custom(CustomColumns::of(&columns))
    }

    pub fn definitions(&self) -> Vec<Value> {
        let plain = |name: &str, priority: i32| {
            let format = if name == "Name" { "name" } else { "" };
            json!({"name": name, "type": "string", "format": format, "description": "", "priority": priority})
        };
        match self {
            Columns::BuiltIn(columns, _) => {
                let definition = |column: &&Column| plain(&title_case(column.name), column.wide.into());
                columns.iter().map(definition).collect()
            }
            Columns::Custom(columns) => {
                let defined = columns.iter().map(|column| {
                    json!({"name": column.name, "type": column.r#type, "format": column.format,
                        "description": column.description, "priority": column.priority})
                });
                [plain("Name", 0)].into_iter().chain(defined).collect()
            }
        }
    }

    /// Returns the fields of an object that [`Columns::cells`] reads.
    pub fn fields(&self) -> Fields {
        match self {
            Columns::BuiltIn(_, fields) => *fields,
            Columns::Custom(_) => WHOLE,
        }
    }

    pub fn cells(&self, object: &Value, now: Moment) -> Vec<Value> {
        match self {
            Columns::BuiltIn(columns, _) => columns.iter().map(|column| (column.cell)(object, now).into()).collect(),
            Columns::Custom(columns) => [ObjectMeta::new(&object["metadata"]).name().into()]
                .into_iter()
                .chain(columns.cells(object, now))
                .collect(),
        }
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
