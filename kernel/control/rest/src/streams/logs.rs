//! `pods/log`: translates `Runtime.Logs` to a body of text, or to WebSocket messages.
use super::connection::{Handshake, Transport};
use crate::{
    backend::Backend,
    query::Query,
    response::{self, Response},
    target::Target,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use futures::{StreamExt, future::ready, stream::BoxStream};
use sampan_api::{ApiError, Cause, rpc};
use std::io;

const BASE64: &str = "base64.binary.k8s.io";

pub async fn serve<B>(api: Backend, target: &Target, mut request: http::Request<B>) -> Result<Response, ApiError> {
    let query = Query::of(request.uri());
    let limit = number(&query, "limitBytes", 1)?.unwrap_or(u64::MAX);
    let asked = translate(target, &query)?;
    let handshake = match Transport::of(request.headers()) {
        Some(Transport::WebSocket) => Some(Handshake::new(
            &mut request,
            Transport::WebSocket,
            &["binary.k8s.io", BASE64],
        )?),
        _ => None,
    };
    let chunks = limited(sampan_relay::logs(api, asked).await?.into_inner(), limit);
    let Some(handshake) = handshake else {
        return Ok(response::streamed("text/plain", chunks));
    };
    let is_base64 = handshake.protocol == BASE64;
    let encode = move |chunk: Bytes| {
        if is_base64 {
            BASE64_STANDARD.encode(chunk).into()
        } else {
            chunk
        }
    };
    let messages = chunks
        .take_while(|chunk| ready(chunk.is_ok()))
        .map(move |chunk| encode(chunk.unwrap_or_default()));
    Ok(handshake.accept(move |connection| connection.send_all(messages.boxed())))
}

fn translate(target: &Target, query: &Query) -> Result<rpc::LogsRequest, ApiError> {
    if query.all("stream").next().is_some_and(|stream| stream != "All") {
        return Err(invalid("stream", "Forbidden: stdout and stderr are only read together"));
    }

    let since_time = query
        .all("sinceTime")
        .next()
        .map(str::parse::<jiff::Timestamp>)
        .transpose();
    let since_time = since_time.map_err(|_| invalid("sinceTime", "Invalid value: must be a time in RFC 3339"))?;
    let since_seconds = number(query, "sinceSeconds", 1)?;
    if since_time.is_some() && since_seconds.is_some() {
        return Err(invalid(
            "sinceTime",
            "Forbidden: at most one of `sinceTime` or `sinceSeconds` may be specified",
        ));
    }

    let shorten = |number| u32::try_from(number).unwrap_or(u32::MAX);
    Ok(rpc::LogsRequest {
        namespace: target.namespace.clone(),
        pod: target.name.clone(),
        container: query.text("container").to_owned(),
        follow: query.is_set("follow"),
        tail: number(query, "tailLines", 0)?.map(shorten),
        previous: query.is_set("previous"),
        timestamps: query.is_set("timestamps"),
        since_seconds: since_seconds.map_or(0, shorten),
        since_time: since_time.map(jiff::Timestamp::as_second),
        ..rpc::LogsRequest::default()
    })
}

fn number(query: &Query, name: &str, least: u64) -> Result<Option<u64>, ApiError> {
    let Some(text) = query.all(name).next() else {
        return Ok(None);
    };
    let number = text.parse().ok().filter(|number| *number >= least);
    number.map(Some).ok_or_else(|| {
        invalid(
            name,
            &format!("Invalid value: {text}: must be greater than or equal to {least}"),
        )
    })
}

fn invalid(field: &str, message: &str) -> ApiError {
    ApiError::invalid("PodLogOptions is invalid", vec![Cause::new(field, message)])
}

/// Ends after `limit` bytes, without waiting for more.
fn limited(responses: tonic::Streaming<rpc::LogsResponse>, limit: u64) -> BoxStream<'static, io::Result<Bytes>> {
    let chunks = futures::stream::try_unfold((responses, limit), |(mut responses, left)| async move {
        if left == 0 {
            return Ok(None);
        }
        let next = responses.message().await.map_err(io::Error::other)?;
        Ok(next.map(|rpc::LogsResponse { mut data }| {
            data.truncate(usize::try_from(left).unwrap_or(usize::MAX));
            let left = left - data.len() as u64;
            (data, (responses, left))
        }))
    });
    chunks.boxed()
}
