//! Runs a statement, with the types of Spin's interface.
use rusqlite::{Connection, ErrorCode, params_from_iter, types};
use wasmtime::component::{ComponentType, Lift, Lower};

/// Limit in bytes of a result, and so of a row and of a value.
pub(super) const MAX_RESULT_BYTES: usize = 16 << 20;

#[derive(Debug, PartialEq, Eq, thiserror::Error, ComponentType, Lift, Lower)]
#[component(variant)]
pub enum Error {
    #[error("its name may have only letters, digits, - and _")]
    #[component(name = "no-such-database")]
    NoSuchDatabase,
    #[error("access denied")]
    #[component(name = "access-denied")]
    AccessDenied,
    #[error("invalid connection")]
    #[component(name = "invalid-connection")]
    InvalidConnection,
    #[error("the volume is full")]
    #[component(name = "database-full")]
    DatabaseFull,
    #[error("{0}")]
    #[component(name = "io")]
    Io(String),
}

impl Error {
    pub(super) fn other(cause: impl std::fmt::Display) -> Self {
        Error::Io(cause.to_string())
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Error::DatabaseFull,
            _ => Error::other(error),
        }
    }
}

#[derive(Clone, Debug, PartialEq, ComponentType, Lift, Lower)]
#[component(variant)]
pub enum Value {
    #[component(name = "integer")]
    Integer(i64),
    #[component(name = "real")]
    Real(f64),
    #[component(name = "text")]
    Text(String),
    #[component(name = "blob")]
    Blob(Vec<u8>),
    #[component(name = "null")]
    Null,
}

#[derive(ComponentType, Lift, Lower)]
#[component(record)]
pub struct Row {
    pub values: Vec<Value>,
}

#[derive(ComponentType, Lower)]
#[component(record)]
pub struct QueryResult {
    pub columns: Vec<String>,
    pub rows: Vec<Row>,
}

/// Blocks.
pub(super) fn run(connection: &Connection, sql: &str, parameters: Vec<Value>) -> Result<QueryResult, Error> {
    let mut statement = connection.prepare(sql)?;
    let columns: Vec<String> = statement.column_names().map(str::to_owned).collect();
    let parameters = parameters.into_iter().map(|value| match value {
        Value::Integer(number) => types::Value::Integer(number),
        Value::Real(number) => types::Value::Real(number),
        Value::Text(text) => types::Value::Text(text),
        Value::Blob(bytes) => types::Value::Blob(bytes),
        Value::Null => types::Value::Null,
    });

    let mut found = statement.query(params_from_iter(parameters))?;
    let mut rows = Vec::new();
    let mut bytes = 0;

    while let Some(row) = found.next()? {
        let mut values = Vec::with_capacity(columns.len());
        for column in 0..columns.len() {
            let value = row.get_ref(column)?;
            bytes += size_of::<Value>() + value.as_bytes().map_or(0, <[u8]>::len);
            if bytes > MAX_RESULT_BYTES {
                return Err(Error::Io(format!(
                    "the result exceeds the limit of {MAX_RESULT_BYTES} bytes: use LIMIT"
                )));
            }
            values.push(match value {
                types::ValueRef::Integer(number) => Value::Integer(number),
                types::ValueRef::Real(number) => Value::Real(number),
                types::ValueRef::Text(text) => Value::Text(str::from_utf8(text).map_err(Error::other)?.to_owned()),
                types::ValueRef::Blob(bytes) => Value::Blob(bytes.to_owned()),
                types::ValueRef::Null => Value::Null,
            });
        }
        rows.push(Row { values });
    }

    Ok(QueryResult { columns, rows })
}
