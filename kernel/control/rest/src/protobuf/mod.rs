//! Translates between Kubernetes' protobuf and JSON, by the table of messages of `sampan-kinds`.
//!
//! Typed clients of client-go send built-in kinds in no other format, and prefer it in responses.
mod decode;
mod encode;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
#[cfg(test)]
mod tests;
pub(crate) mod wire;

use decode::{Decoder, bytes, text};
use encode::put_message;
use sampan_api::ApiError;
use sampan_kinds::go_types::table::{self, Message, Table};
use std::sync::LazyLock;
use wire::{Encoded, put_field, put_nested};

pub const MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf";
pub const WATCH_MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf;stream=watch";

const META: &str = "meta.k8s.io/v1";

const MAGIC: &[u8] = b"k8s\0";

/// Returns the JSON of the object in a request body, with `apiVersion` and `kind`.
///
/// A field whose number the table does not have becomes `"protobufFieldNUMBER": true`, so `fieldValidation` treats it like
/// any unknown field. If its value is zero it is left out: Go sends those for fields that are not set.
///
/// # Errors
/// `BadRequest` for a body that is malformed, nested too deeply or of an unknown kind; `TooLarge` if its JSON is.
pub fn to_json(body: &[u8]) -> Result<Vec<u8>, ApiError> {
    let envelope = body.strip_prefix(MAGIC).ok_or_else(|| {
        ApiError::bad_request("the body is not Kubernetes' protobuf: it does not begin with the bytes 6b 38 73 00")
    })?;
    let envelope = Envelope::read(envelope);
    let envelope = envelope.ok_or_else(|| ApiError::bad_request("the protobuf body has a malformed envelope"))?;
    let Envelope { api_version, kind, .. } = envelope;
    if !envelope.encoding.is_empty() || !matches!(envelope.content_type, "" | MEDIA_TYPE) {
        return Err(ApiError::bad_request(
            "the envelope of the protobuf body has a contentEncoding or contentType: send the plain message",
        ));
    }
    // DeleteOptions come with the version of the resource that is deleted.
    let package = if kind == "DeleteOptions" { META } else { api_version };
    let message = Table::get()
        .find(package, kind)
        .filter(|it| !it.is_union)
        .ok_or_else(|| {
            ApiError::bad_request(format!(
                "no kind \"{kind:.100}\" is registered for version \"{api_version:.100}\" in protobuf: send it as JSON"
            ))
        })?;
    Decoder::object(api_version, message, envelope.object)
}

/// Returns the message PartialObjectMetadata. The table has only those that clients send.
pub fn partial_object() -> Option<&'static Message> {
    static MESSAGE: LazyLock<Option<Message>> = LazyLock::new(|| {
        let table = Table::get();
        Some(Message {
            name: "PartialObjectMetadata",
            fields: vec![*table.field(table.find("v1", "Pod")?, "metadata")?],
            ..*table.find(META, "ObjectMeta")?
        })
    });
    MESSAGE.as_ref()
}

/// Returns the body of a response with one object.
///
/// # Errors
/// `Internal` if the JSON is not an object.
pub fn object(of: &Message, json: &[u8]) -> Result<Vec<u8>, ApiError> {
    enveloped(of.api_version, of.name, json.len(), |out| put_message(out, of, json))
}

/// Returns the body of a response with a Status. Its errors are those of [`object`].
pub fn status(json: &[u8]) -> Result<Vec<u8>, ApiError> {
    let of = of_meta("Status")?;
    enveloped("v1", of.name, json.len(), |out| put_message(out, of, json))
}

/// Returns the beginning of a list, which `length` bytes of [`list_items`] follow. Its errors are those of [`object`].
pub fn list_head(of: &Message, metadata: &[u8], length: usize) -> Result<Vec<u8>, ApiError> {
    let list_meta = of_meta("ListMeta")?;
    let mut first = Vec::new();
    put_nested(&mut first, 1, |out| put_message(out, list_meta, metadata)).map_err(|error| failed("list", &error))?;
    let mut out = enveloped(of.api_version, &format!("{}List", of.name), 0, |_| Ok(()))?;
    // The last byte is the length of the empty content.
    out.pop();
    prost::encoding::encode_varint((first.len() + length) as u64, &mut out);
    out.extend(first);
    Ok(out)
}

/// Converts items of a list. Its errors are those of [`object`].
pub fn list_items(of: &Message, items: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, ApiError> {
    let mut out = Vec::with_capacity(items.iter().map(|item| item.as_ref().len()).sum());
    for item in items {
        put_nested(&mut out, 2, |out| put_message(out, of, item.as_ref())).map_err(|error| failed(of.name, &error))?;
    }
    Ok(out)
}

fn failed(kind: &str, error: &serde_json::Error) -> ApiError {
    ApiError::internal(format!("cannot convert the {kind} to protobuf: {error}"))
}

/// Appends the message WatchEvent. `object` is the result of [`object`] or [`status`].
pub fn put_event(out: &mut Vec<u8>, event_type: &str, object: &[u8]) {
    put_field(out, 1, Encoded::Bytes(event_type.as_bytes()));
    put_nested(out, 2, |out| put_field(out, 1, Encoded::Bytes(object)));
}

fn of_meta(name: &str) -> Result<&'static Message, ApiError> {
    let found = Table::get().find(META, name);
    found.ok_or_else(|| ApiError::internal(format!("the table of messages lacks {name}")))
}

fn enveloped(
    api_version: &str,
    kind: &str,
    capacity: usize,
    content: impl FnOnce(&mut Vec<u8>) -> serde_json::Result<()>,
) -> Result<Vec<u8>, ApiError> {
    let mut out = Vec::with_capacity(capacity);
    out.extend_from_slice(MAGIC);
    put_nested(&mut out, 1, |out| {
        put_field(out, 1, Encoded::Bytes(api_version.as_bytes()));
        put_field(out, 2, Encoded::Bytes(kind.as_bytes()));
    });
    put_nested(&mut out, 2, content).map_err(|error| failed(kind, &error))?;
    Ok(out)
}

/// The message `runtime.Unknown`.
struct Envelope<'a> {
    api_version: &'a str,
    kind: &'a str,
    object: &'a [u8],
    encoding: &'a str,
    content_type: &'a str,
}

impl<'a> Envelope<'a> {
    fn read(encoded: &'a [u8]) -> Option<Self> {
        let [type_meta, object, encoding, content_type] = wire::first_fields(encoded)?;
        let [api_version, kind] = wire::first_fields(bytes(type_meta)?)?;
        Some(Envelope {
            api_version: text(api_version)?,
            kind: text(kind)?,
            object: bytes(object)?,
            encoding: text(encoding)?,
            content_type: text(content_type)?,
        })
    }
}
