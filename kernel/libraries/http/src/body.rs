//! Reads bodies into memory, within a limit in bytes. The caller sets the timeout.
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use std::error::Error;

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("length limit exceeded")]
    TooLarge,
    #[error(transparent)]
    Incomplete(Box<dyn Error + Send + Sync>),
}

/// Reads a whole body. One that states a larger length is refused before it arrives.
pub async fn read(body: impl Body<Error = hyper::Error>, limit: usize) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > limit as u64 {
        return Err(BodyError::TooLarge);
    }
    match Limited::new(body, limit).collect().await {
        Ok(whole) => Ok(whole.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(BodyError::TooLarge),
        Err(error) => Err(BodyError::Incomplete(error)),
    }
}

/// Reads a body until it ends, fails or reaches the limit. Returns the bytes so far, and the reason if the end was not seen.
pub async fn read_prefix(mut body: Incoming, limit: usize) -> (Vec<u8>, Option<BodyError>) {
    let mut prefix = Vec::new();
    while prefix.len() < limit {
        match body.frame().await {
            Some(Ok(frame)) => prefix.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(error)) => return (prefix, Some(BodyError::Incomplete(error.into()))),
            None => return (prefix, None),
        }
    }
    prefix.truncate(limit);
    (prefix, Some(BodyError::TooLarge))
}
