//! Translates request bodies in Kubernetes' protobuf to JSON, by the table of messages in `messages.txt`.
//!
//! Typed clients of client-go send built-in kinds in no other format. They all accept JSON as the answer.
mod decode;
pub mod table;
#[cfg(test)]
mod tests;
pub mod wire;

use decode::{Decoder, bytes, text};
use sampan_api::ApiError;
use table::Table;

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
    let Envelope {
        api_version,
        kind,
        object,
        encoding,
        content_type,
    } = Envelope::read(envelope).ok_or_else(|| ApiError::bad_request("the protobuf body has a malformed envelope"))?;
    if !encoding.is_empty() || !matches!(content_type, "" | "application/vnd.kubernetes.protobuf") {
        return Err(ApiError::bad_request(
            "the envelope of the protobuf body has a contentEncoding or contentType: send the plain message",
        ));
    }
    // DeleteOptions come with the version of the resource that is deleted.
    let package = if kind == "DeleteOptions" {
        "meta.k8s.io/v1"
    } else {
        api_version
    };
    let message = Table::get()
        .find(package, kind)
        .filter(|it| !it.is_union)
        .ok_or_else(|| {
            ApiError::bad_request(format!(
                "no kind \"{kind:.100}\" is registered for version \"{api_version:.100}\" in protobuf: send it as JSON"
            ))
        })?;
    Decoder::object(api_version, message, object)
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
