//! Puts objects and lists into the form that the header `Accept` asks for: as they are, as a Table, or their metadata alone;
//! in JSON, YAML or protobuf.
mod lists;

use crate::{
    autoscalers, events,
    offload::offload,
    protobuf,
    query::Query,
    response::{self, JSON, Response},
    status::Failure,
    streams::tokens,
    table::Columns,
    target::{Target, kind_of_subresource},
};
use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use sampan_api::{ApiError, rpc, views::ObjectMeta};
use sampan_kinds::go_types::table::{Message, Table};
use sampan_printers::Moment;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json, value::RawValue};
use std::sync::Arc;

const YAML: &str = "application/yaml";
const META: &str = "meta.k8s.io/v1";
const META_BETA: &str = "meta.k8s.io/v1beta1";

/// Usual size of a row of a Table without the metadata of its object.
const ROW_BYTES: usize = 256;

/// An entry of the header `Accept`, such as `application/json;as=Table;g=meta.k8s.io;v=v1`.
pub struct MediaRange<'a>(pub &'a str);

impl<'a> MediaRange<'a> {
    /// Returns the entries in the order of preference. A request without any accepts everything.
    pub fn accepted(headers: &'a HeaderMap) -> Vec<Self> {
        let mut ranges: Vec<_> = tokens(headers, header::ACCEPT).map(MediaRange).collect();
        ranges.sort_by(|one, other| other.quality().total_cmp(&one.quality()));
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

    pub fn is_protobuf(&self) -> bool {
        self.media_type() == protobuf::MEDIA_TYPE
    }

    pub fn quality(&self) -> f32 {
        self.parameter("q").parse().unwrap_or(1.0)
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

#[derive(Clone, Copy)]
enum Format {
    Json,
    IndentedJson,
    Yaml,
    /// With the message of one object.
    Protobuf(&'static Message),
}

/// The form of the response to one request.
pub struct Output {
    kind: Arc<rpc::Kind>,
    form: Form,
    format: Format,
    /// The apiVersion of Tables and of metadata alone.
    meta: &'static str,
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
            let meta = match (range.parameter("g"), range.parameter("v")) {
                ("meta.k8s.io", "v1") => META,
                ("meta.k8s.io", "v1beta1") => META_BETA,
                _ => "",
            };
            let form = match range.parameter("as") {
                "" => Form::Objects,
                _ if meta.is_empty() => continue,
                "PartialObjectMetadata" | "PartialObjectMetadataList" => Form::Metadata,
                "Table" if target.subresource == "scale" => Form::Table(Columns::of_scale(), row_object(query)?),
                "Table" if has_table => Form::Table(Columns::of(&target.kind), row_object(query)?),
                _ => continue,
            };

            let (api_version, kind) = target.body_kind();
            let format = match &form {
                _ if range.is_json() && query.is_set("pretty") => Some(Format::IndentedJson),
                _ if range.is_json() => Some(Format::Json),
                _ if range.media_type() == YAML => Some(Format::Yaml),
                _ if !range.is_protobuf() => None,
                Form::Objects if !target.kind.custom => Table::get().find(api_version, kind).map(Format::Protobuf),
                Form::Metadata if meta == META => protobuf::partial_object().map(Format::Protobuf),
                _ => None,
            };

            if let Some(format) = format {
                let kind = target.kind.clone();
                return Ok(Output {
                    kind,
                    form,
                    format,
                    meta,
                });
            }
        }

        Err(Failure::not_acceptable(
            "application/json, application/yaml, and for Kubernetes' own kinds application/vnd.kubernetes.protobuf",
        ))
    }

    /// Returns the message of the objects, if they are sent as protobuf.
    pub fn message(&self) -> Option<&'static Message> {
        match self.format {
            Format::Protobuf(of) => Some(of),
            Format::Json | Format::IndentedJson | Format::Yaml => None,
        }
    }

    /// Returns the JSON of one object. Of the Tables in a watch, only the first has the definitions of the columns.
    pub fn object(&self, json: Bytes, with_columns: bool) -> Result<Bytes, Failure> {
        let columns = match &self.form {
            Form::Objects => return self.whole(json),
            Form::Metadata => return self.metadata_of(&json),
            Form::Table(columns, _) => columns,
        };
        let revision = parse(&self.metadata_of(&json)?)?["metadata"][ObjectMeta::RESOURCE_VERSION].take();
        let definitions = with_columns.then(|| columns.definitions());
        let head = json!({"kind": "Table", "apiVersion": self.meta, "metadata": {"resourceVersion": revision},
            "columnDefinitions": definitions});
        self.with_items(&head, &[self.item(json, Moment::now())?])
    }

    /// Returns the JSON of a bookmark: an object with nothing but this metadata, or a Table with the row of one.
    pub fn bookmark(&self, metadata: &Value, with_columns: bool) -> Result<Bytes, Failure> {
        let object = json!({"kind": self.kind.kind, "apiVersion": self.kind.api_version, "metadata": metadata});
        let json = Bytes::from(object.to_string());
        match self.form {
            Form::Objects => Ok(json),
            Form::Metadata | Form::Table(..) => self.object(json, with_columns),
        }
    }

    pub async fn respond(&self, code: StatusCode, object: Option<rpc::Object>) -> Result<Response, Failure> {
        let object = object.ok_or_else(|| malformed("the server sent none"))?;
        offload(object.json.len(), || self.encode(code, self.object(object.json, true)?)).await
    }

    fn item(&self, json: Bytes, now: Moment) -> Result<Bytes, Failure> {
        let (columns, row_object) = match &self.form {
            Form::Objects => return self.whole(json),
            Form::Metadata => return self.metadata_of(&json),
            Form::Table(columns, row_object) => (columns, row_object),
        };
        let (object, metadata) = match columns.fields().read(&json) {
            Some(chosen) => (chosen.object, chosen.metadata),
            None => (parse(&json)?, raw_metadata(&json)?),
        };
        let mut row = Vec::with_capacity(ROW_BYTES + metadata.get().len());
        row.extend_from_slice(b"{\"cells\":");
        serde_json::to_writer(&mut row, &columns.cells(&object, now)).map_err(malformed)?;
        row.extend_from_slice(b",\"object\":");
        match row_object {
            RowObject::None => row.extend_from_slice(b"null"),
            RowObject::Metadata => self.put_metadata(metadata, &mut row),
            RowObject::Whole => row.extend_from_slice(&self.whole(json.clone())?),
        }
        row.push(b'}');
        Ok(row.into())
    }

    fn whole(&self, json: Bytes) -> Result<Bytes, Failure> {
        let json = self.with_status(json);
        let convert = match &self.kind {
            kind if events::is_translated(kind) => events::from_stored,
            kind if autoscalers::is_translated(kind) => autoscalers::from_stored,
            _ => return Ok(json),
        };
        let mut object = parse(&json)?;
        convert(&mut object);
        Ok(object.to_string().into())
    }

    /// Adds an empty status to an object of a built-in kind that has none yet: in Kubernetes it is never missing.
    fn with_status(&self, json: Bytes) -> Bytes {
        #[derive(Deserialize)]
        struct Parts {
            status: Option<IgnoredAny>,
        }
        // Pods have a status from their creation on, and their lists are the longest.
        let kind = &self.kind;
        let may_lack = !kind.custom && kind.resource != "pods" && kind.subresources.iter().any(|name| name == "status");
        if may_lack
            && let Ok(Parts { status: None }) = serde_json::from_slice::<Parts>(&json)
            && let Some(open) = json.strip_suffix(b"}")
        {
            return [open, br#","status":{}}"#.as_slice()].concat().into();
        }
        json
    }

    fn metadata_of(&self, json: &[u8]) -> Result<Bytes, Failure> {
        let metadata = raw_metadata(json)?;
        let mut text = Vec::with_capacity(ROW_BYTES + metadata.get().len());
        self.put_metadata(metadata, &mut text);
        Ok(text.into())
    }

    /// Appends an object with nothing but this metadata.
    fn put_metadata(&self, metadata: &RawValue, text: &mut Vec<u8>) {
        let head = r#"{"kind":"PartialObjectMetadata","apiVersion":""#;
        for part in [head, self.meta, r#"","metadata":"#, metadata.get(), "}"] {
            text.extend_from_slice(part.as_bytes());
        }
    }

    fn encode(&self, code: StatusCode, json: Bytes) -> Result<Response, Failure> {
        Ok(match self.format {
            Format::Json => response::bytes(code, JSON, json),
            Format::IndentedJson => response::bytes(code, JSON, format!("{:#}\n", parse(&json)?)),
            Format::Yaml => response::bytes(code, YAML, sampan_yaml::to_text(&parse(&json)?).map_err(malformed)?),
            Format::Protobuf(of) => response::bytes(code, protobuf::MEDIA_TYPE, protobuf::object(of, &json)?),
        })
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

fn raw_metadata(json: &[u8]) -> Result<&RawValue, Failure> {
    #[derive(Deserialize)]
    struct Partial<'a> {
        #[serde(borrow)]
        metadata: &'a RawValue,
    }
    let Partial { metadata } = serde_json::from_slice(json).map_err(malformed)?;
    Ok(metadata)
}

fn parse(json: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(json).map_err(malformed)
}
