//! Encodes lists: whole, or page by page, so that the memory of a long one does not grow with it.
use super::{Form, Format, Output, malformed};
use crate::{
    offload::offload,
    protobuf,
    response::{self, Content, JSON, Response},
    status::Failure,
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use sampan_api::{ApiError, Reason, rpc};
use sampan_printers::Moment;
use serde_json::{Value, json, value::RawValue};
use std::{collections::BTreeMap, io, sync::Arc};
use tonic::Streaming;

/// Limit of a list in protobuf. It begins with its length, so all of it is converted first.
const MAX_PROTOBUF_BYTES: usize = 256 << 20;

const CLOSING: &[u8] = b"]}";

fn size(list: &rpc::ListResponse) -> usize {
    list.objects.iter().map(|object| object.json.len()).sum()
}

impl Output {
    pub async fn respond_with_list(&self, list: rpc::ListResponse) -> Result<Response, Failure> {
        offload(size(&list), || self.list(list)).await
    }

    fn list(&self, list: rpc::ListResponse) -> Result<Response, Failure> {
        let head = self.head(&list);
        let items = self.items(list)?;
        let Some(of) = self.message() else {
            return self.encode(StatusCode::OK, self.with_items(&head, &items)?);
        };
        let items = protobuf::list_items(of, &items)?;
        let head = protobuf::list_head(of, head["metadata"].to_string().as_bytes(), items.len())?;
        Ok(response::bytes(
            StatusCode::OK,
            protobuf::MEDIA_TYPE,
            [head, items].concat(),
        ))
    }

    pub fn can_join_pages(&self) -> bool {
        matches!(self.format, Format::Json | Format::Protobuf(_))
    }

    /// Answers with one list of all pages. An error after the response has begun resets its stream.
    pub async fn respond_with_pages(self, mut pages: Streaming<rpc::ListResponse>) -> Result<Response, Failure> {
        let mut first = pages
            .message()
            .await?
            .ok_or_else(|| malformed("the server sent no page"))?;
        if std::mem::take(&mut first.continue_token).is_empty() {
            return self.respond_with_list(first).await;
        }

        let head = self.head(&first);
        let output = Arc::new(self);
        let message = output.message();
        let opening = output.opening(&head);
        let pages = stream::iter([Ok(first)]).chain(pages).enumerate();
        let mut chunks = pages
            .then(move |(number, page)| output.clone().chunk(page, number > 0))
            .boxed();

        let mut response = if let Some(of) = message {
            let mut all = Vec::new();
            let mut length = 0;
            while let Some(chunk) = chunks.try_next().await? {
                length += chunk.len();
                if length > MAX_PROTOBUF_BYTES {
                    let why = "the list is too long for protobuf: ask for pages, with a limit, or for JSON";
                    return Err(ApiError::new(Reason::TooLarge, why).into());
                }
                all.push(Ok(chunk));
            }
            let head = protobuf::list_head(of, head["metadata"].to_string().as_bytes(), length)?;
            all.insert(0, Ok(head.into()));
            response::streamed(protobuf::MEDIA_TYPE, stream::iter(all))
        } else {
            let chunks = chunks.map_err(|failure| {
                tracing::warn!(?failure, "a list broke off after its first page");
                io::Error::other("the list broke off")
            });
            let [opening, closing] = [opening, CLOSING.to_vec()].map(|text| stream::iter([Ok(Bytes::from(text))]));
            response::streamed(JSON, opening.chain(chunks).chain(closing))
        };
        response.extensions_mut().insert(Content::Pages);
        Ok(response)
    }

    async fn chunk(self: Arc<Self>, page: tonic::Result<rpc::ListResponse>, is_later: bool) -> Result<Bytes, Failure> {
        let page = page?;
        offload(size(&page), || {
            let items = self.items(page)?;
            let mut out = Vec::new();
            match self.message() {
                Some(of) => out = protobuf::list_items(of, &items)?,
                None => self.put_items(&items, is_later, &mut out)?,
            }
            Ok(out.into())
        })
        .await
    }

    fn head(&self, list: &rpc::ListResponse) -> Value {
        let mut head = match &self.form {
            Form::Objects => json!({"kind": self.kind.list_kind, "apiVersion": self.kind.api_version}),
            Form::Metadata => json!({"kind": "PartialObjectMetadataList", "apiVersion": self.meta}),
            Form::Table(columns, _) => {
                json!({"kind": "Table", "apiVersion": self.meta, "columnDefinitions": columns.definitions()})
            }
        };
        head["metadata"] = json!({"resourceVersion": list.revision.to_string()});
        if !list.continue_token.is_empty() {
            head["metadata"]["continue"] = list.continue_token.as_str().into();
        }
        if list.remaining > 0 {
            head["metadata"]["remainingItemCount"] = list.remaining.into();
        }
        head
    }

    fn items(&self, list: rpc::ListResponse) -> Result<Vec<Bytes>, Failure> {
        let now = Moment::now();
        list.objects
            .into_iter()
            .map(|object| self.item(object.json, now))
            .collect()
    }

    /// Returns the JSON before the first item.
    fn opening(&self, head: &Value) -> Vec<u8> {
        let mut text = head.to_string();
        text.pop();
        text += if matches!(self.form, Form::Table(..)) {
            r#","rows":["#
        } else {
            r#","items":["#
        };
        text.into_bytes()
    }

    /// Appends the items to the text of `head`, so that objects that need no conversion are not parsed.
    pub(super) fn with_items(&self, head: &Value, items: &[Bytes]) -> Result<Bytes, Failure> {
        let mut text = self.opening(head);
        self.put_items(items, false, &mut text)?;
        text.extend_from_slice(CLOSING);
        Ok(text.into())
    }

    fn put_items(&self, items: &[Bytes], follow_others: bool, text: &mut Vec<u8>) -> Result<(), Failure> {
        text.reserve(items.iter().map(|item| item.len() + 1).sum::<usize>() + CLOSING.len());
        let rpc::Kind { api_version, kind, .. } = &*self.kind;
        let omits_type = !self.kind.custom && matches!(self.form, Form::Objects);
        let start = omits_type.then(|| format!(r#"{{"apiVersion":"{api_version}","kind":"{kind}","#));
        for (at, item) in items.iter().enumerate() {
            if at > 0 || follow_others {
                text.push(b',');
            }
            match &start {
                Some(start) => put_without_type(item, start, text)?,
                None => text.extend_from_slice(item),
            }
        }
        Ok(())
    }
}

/// Appends an object without `apiVersion` and `kind`, as lists of built-in kinds have it. Stored objects have both in `start`,
/// so only translated ones are parsed.
fn put_without_type(json: &[u8], start: &str, text: &mut Vec<u8>) -> Result<(), Failure> {
    if let Some(rest) = json.strip_prefix(start.as_bytes()) {
        text.push(b'{');
        text.extend_from_slice(rest);
        return Ok(());
    }
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).map_err(malformed)?;
    fields.retain(|name, _| name != "apiVersion" && name != "kind");
    serde_json::to_writer(text, &fields).map_err(malformed)
}
