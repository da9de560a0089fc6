//! Puts objects and lists into the form that the header `Accept` asks for: as they are, as a Table, or their metadata alone.
use crate::{
    autoscalers, events,
    offload::offload,
    query::Query,
    response::{self, JSON, Response},
    status::Failure,
    table::Columns,
    target::{Target, kind_of_subresource},
};
use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use sampan_api::{ApiError, rpc};
use sampan_printers::Moment;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::sync::Arc;

const YAML: &str = "application/yaml";
const META: &str = "meta.k8s.io/v1";

/// An entry of the header `Accept`, such as `application/json;as=Table;g=meta.k8s.io;v=v1`.
pub struct MediaRange<'a>(&'a str);

impl<'a> MediaRange<'a> {
    /// Returns the entries in the order of preference. A request without any accepts everything.
    pub fn accepted(headers: &'a HeaderMap) -> Vec<Self> {
        let values = headers
            .get_all(header::ACCEPT)
            .iter()
            .filter_map(|value| value.to_str().ok());
        let entries = values
            .flat_map(|value| value.split(','))
            .filter(|entry| !entry.trim().is_empty());
        let mut ranges: Vec<_> = entries.map(MediaRange).collect();
        let quality = |range: &Self| range.parameter("q").parse::<f32>().unwrap_or(1.0);
        ranges.sort_by(|one, other| quality(other).total_cmp(&quality(one)));
        if ranges.is_empty() {
            ranges.push(MediaRange("*/*"));
        }
        ranges
    }

    pub fn media_type(&self) -> &'a str {
        self.0.split(';').next().unwrap_or_default().trim()
    }

    pub fn is_json(&self) -> bool {
        matches!(self.media_type(), JSON | "application/*" | "*/*")
    }

    /// Returns the value of a parameter, or an empty text.
    pub fn parameter(&self, name: &str) -> &'a str {
        let mut pairs = self.0.split(';').filter_map(|part| part.trim().split_once('='));
        pairs.find(|(known, _)| *known == name).map_or("", |(_, value)| value)
    }
}

/// The part of an object that a row of a Table carries.
#[derive(Clone, Copy)]
enum RowObject {
    None,
    Metadata,
    Whole,
}

enum Form {
    Objects,
    Metadata,
    Table(Columns, RowObject),
}

/// The form of the response to one request.
pub struct Output {
    kind: Arc<rpc::Kind>,
    form: Form,
    is_yaml: bool,
}

fn malformed(error: impl std::fmt::Display) -> Failure {
    ApiError::internal(format!("cannot convert the object: {error}")).into()
}

impl Output {
    /// Chooses the first form that the client accepts and the target has.
    pub fn negotiate(target: &Target, headers: &HeaderMap, query: &Query) -> Result<Self, Failure> {
        let is_listed = target.kind.verbs.iter().any(|verb| verb == "list");
        let has_table = is_listed && kind_of_subresource(&target.subresource).is_none();
        for range in MediaRange::accepted(headers) {
            let is_yaml = range.media_type() == YAML;
            let form = match (range.parameter("as"), range.parameter("g"), range.parameter("v")) {
                _ if !is_yaml && !range.is_json() => continue,
                ("", ..) => Form::Objects,
                ("PartialObjectMetadata" | "PartialObjectMetadataList", "meta.k8s.io", "v1") => Form::Metadata,
                ("Table", "meta.k8s.io", "v1") if has_table => {
                    Form::Table(Columns::of(&target.kind), row_object(query)?)
                }
                _ => continue,
            };
            return Ok(Output {
                kind: target.kind.clone(),
                form,
                is_yaml,
            });
        }
        Err(Failure::not_acceptable("application/json, application/yaml"))
    }

    /// Returns the JSON of one object. Of the Tables in a watch, only the first has the definitions of the columns.
    pub fn object(&self, json: Bytes, with_columns: bool) -> Result<Bytes, Failure> {
        let columns = match &self.form {
            Form::Objects => return self.whole(json),
            Form::Metadata => return metadata_of(&json),
            Form::Table(columns, _) => columns,
        };
        let revision = parse(&metadata_of(&json)?)?["metadata"]["resourceVersion"].take();
        let definitions = with_columns.then(|| columns.definitions());
        let head = json!({"kind": "Table", "apiVersion": META, "metadata": {"resourceVersion": revision},
            "columnDefinitions": definitions});
        self.with_items(&head, "rows", [json].into_iter()).map(Bytes::from)
    }

    /// Returns the JSON of a bookmark: an object with nothing but this metadata.
    pub fn bookmark(&self, metadata: &Value) -> Value {
        let (api_version, kind) = match self.form {
            Form::Objects => (self.kind.api_version.as_str(), self.kind.kind.as_str()),
            Form::Metadata => (META, "PartialObjectMetadata"),
            Form::Table(..) => (META, "Table"),
        };
        json!({"kind": kind, "apiVersion": api_version, "metadata": metadata})
    }

    pub async fn respond(&self, code: StatusCode, object: Option<rpc::Object>) -> Result<Response, Failure> {
        let object = object.ok_or_else(|| malformed("the server sent none"))?;
        offload(object.json.len(), || self.encode(code, self.object(object.json, true)?)).await
    }

    pub async fn respond_with_list(&self, list: rpc::ListResponse) -> Result<Response, Failure> {
        let bytes = list.objects.iter().map(|object| object.json.len()).sum();
        offload(bytes, || self.list(list)).await
    }

    fn list(&self, list: rpc::ListResponse) -> Result<Response, Failure> {
        let mut head = match &self.form {
            Form::Objects => json!({"kind": self.kind.list_kind, "apiVersion": self.kind.api_version}),
            Form::Metadata => json!({"kind": "PartialObjectMetadataList", "apiVersion": META}),
            Form::Table(columns, _) => {
                json!({"kind": "Table", "apiVersion": META, "columnDefinitions": columns.definitions()})
            }
        };
        head["metadata"] = json!({"resourceVersion": list.revision.to_string()});
        if !list.continue_token.is_empty() {
            head["metadata"]["continue"] = list.continue_token.into();
        }
        if list.remaining > 0 {
            head["metadata"]["remainingItemCount"] = list.remaining.into();
        }
        let field = if matches!(self.form, Form::Table(..)) {
            "rows"
        } else {
            "items"
        };
        let text = self.with_items(&head, field, list.objects.into_iter().map(|object| object.json))?;
        self.encode(StatusCode::OK, text.into())
    }

    /// Appends the items to the text of `head`, so that objects that need no conversion are not parsed.
    fn with_items(&self, head: &Value, field: &str, objects: impl Iterator<Item = Bytes>) -> Result<Vec<u8>, Failure> {
        let now = Moment::now();
        let items: Vec<Bytes> = objects.map(|json| self.item(json, now)).collect::<Result<_, _>>()?;
        let mut text = head.to_string().into_bytes();
        text.pop();
        text.extend_from_slice(format!(",\"{field}\":[").as_bytes());
        text.reserve(items.iter().map(|item| item.len() + 1).sum::<usize>() + 2);
        for (at, item) in items.iter().enumerate() {
            if at > 0 {
                text.push(b',');
            }
            text.extend_from_slice(item);
        }
        text.extend_from_slice(b"]}");
        Ok(text)
    }

    fn item(&self, json: Bytes, now: Moment) -> Result<Bytes, Failure> {
        let (columns, row_object) = match &self.form {
            Form::Objects => return self.whole(json),
            Form::Metadata => return metadata_of(&json),
            Form::Table(columns, row_object) => (columns, row_object),
        };
        let cells = Value::from(columns.cells(&parse(&json)?, now)).to_string();
        let object = match row_object {
            RowObject::None => Bytes::from_static(b"null"),
            RowObject::Metadata => metadata_of(&json)?,
            RowObject::Whole => self.whole(json)?,
        };
        Ok([b"{\"cells\":", cells.as_bytes(), b",\"object\":", &object, b"}"]
            .concat()
            .into())
    }

    fn whole(&self, json: Bytes) -> Result<Bytes, Failure> {
        let convert = match &self.kind {
            kind if events::is_translated(kind) => events::from_stored,
            kind if autoscalers::is_translated(kind) => autoscalers::from_stored,
            _ => return Ok(json),
        };
        let mut object = parse(&json)?;
        convert(&mut object);
        Ok(object.to_string().into())
    }

    fn encode(&self, code: StatusCode, json: Bytes) -> Result<Response, Failure> {
        if !self.is_yaml {
            return Ok(response::bytes(code, JSON, json));
        }
        let yaml = serde_saphyr::to_string(&parse(&json)?).map_err(malformed)?;
        Ok(response::bytes(code, YAML, yaml))
    }
}

fn row_object(query: &Query) -> Result<RowObject, Failure> {
    match query.text("includeObject") {
        "" | "Metadata" => Ok(RowObject::Metadata),
        "None" => Ok(RowObject::None),
        "Object" => Ok(RowObject::Whole),
        other => Err(Failure::bad_request(format!(
            "includeObject must be None, Metadata or Object, not {other:?}"
        ))),
    }
}

fn parse(json: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(json).map_err(malformed)
}

fn metadata_of(json: &[u8]) -> Result<Bytes, Failure> {
    #[derive(Deserialize)]
    struct Partial<'a> {
        #[serde(borrow)]
        metadata: &'a RawValue,
    }
    let Partial { metadata } = serde_json::from_slice(json).map_err(malformed)?;
    Ok(format!(r#"{{"kind":"PartialObjectMetadata","apiVersion":"{META}","metadata":{metadata}}}"#).into())
}
