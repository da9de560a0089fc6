//! Unpacks the batches in which a server sends the same events to many nodes.
use prost::{Message, bytes::Bytes};
use sampan_api::{ApiError, rpc};
use std::{cell::RefCell, fmt::Display};
use zstd::{bulk::Decompressor, zstd_safe::get_frame_content_size};

/// Limit of a batch after its decompression, far above what servers send.
const MAX_BYTES: usize = 64 << 20;

thread_local! {
    /// A new one costs more than a small batch does.
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Returns the bytes of the objects in a message, as they were sent.
pub fn bytes_of(message: &rpc::WatchEvent) -> usize {
    let json = message.object.as_ref().map_or(0, |object| object.json.len());
    json + message.patch.len() + message.batch.len()
}

/// Returns the events of a message: those of its batch, or else itself.
///
/// # Errors
/// `Internal` if the batch is malformed or too large.
pub fn events_of(message: rpc::WatchEvent) -> Result<Vec<rpc::WatchEvent>, ApiError> {
    if message.batch.is_empty() {
        return Ok(vec![message]);
    }

    let size = get_frame_content_size(&message.batch).ok().flatten();
    let size = size.and_then(|size| usize::try_from(size).ok());
    let size = size
        .filter(|size| *size <= MAX_BYTES)
        .ok_or_else(|| malformed("its size is unknown or too large"))?;

    let plain = DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress(&message.batch, size));
    let batch = rpc::WatchBatch::decode(Bytes::from(plain.map_err(malformed)?));
    Ok(batch.map_err(malformed)?.events)
}

fn malformed(why: impl Display) -> ApiError {
    ApiError::internal(format!("cannot read a batch of a watch's events: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_read_whole_or_refused() {
        let events = Vec::from_iter((1..100).map(|revision| rpc::WatchEvent {
            revision,
            ..Default::default()
        }));
        let unpack = |batch: &[u8]| {
            events_of(rpc::WatchEvent {
                batch: batch.to_vec().into(),
                ..Default::default()
            })
        };
        let plain = rpc::WatchBatch { events: events.clone() }.encode_to_vec();
        let batch = zstd::bulk::compress(&plain, 1).unwrap();

        assert!(unpack(&batch[..batch.len() - 1]).is_err());
        assert!(unpack(&plain).is_err());
        assert_eq!(unpack(&batch).unwrap(), events);
        assert_eq!(events_of(events[0].clone()).unwrap(), events[..1]);
    }
}
