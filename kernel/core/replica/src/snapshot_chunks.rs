//! Encodes the state as a stream of equal chunks, on demand, so that no encoded copy is held in memory.
use bytes::{Bytes, BytesMut};
use sampan_state::{Header, Store, encode_checkpoint};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Size of a chunk.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Chunks encoded but not yet taken.
const CHANNEL_CAPACITY: usize = 4;

/// Streams the bytes of a checkpoint. A blocking thread encodes them, and ends when the receiver is dropped.
pub fn stream(header: Header, store: Store) -> ReceiverStream<Bytes> {
    let (sender, receiver) = mpsc::channel(CHANNEL_CAPACITY);
    tokio::task::spawn_blocking(move || {
        for chunk in chunks(&header, &store) {
            if sender.blocking_send(chunk).is_err() {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// Joins and splits records into chunks of one size.
fn chunks<'a>(header: &Header, store: &'a Store) -> impl Iterator<Item = Bytes> + 'a {
    let mut records = encode_checkpoint(header, store);
    let mut gathered = BytesMut::with_capacity(2 * CHUNK_BYTES);
    std::iter::from_fn(move || {
        while gathered.len() < CHUNK_BYTES
            && let Some(record) = records.next()
        {
            gathered.extend_from_slice(&record);
        }
        let chunk = gathered.split_to(gathered.len().min(CHUNK_BYTES)).freeze();
        (!chunk.is_empty()).then_some(chunk)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::{ChecksumVerifier, Command, decode_checkpoint};

    #[test]
    fn chunks_are_of_one_size_and_together_the_checkpoint() {
        let mut store = Store::new("c-1");
        for (index, size) in [(1, 10), (2, 3 * CHUNK_BYTES + 7), (3, CHUNK_BYTES)] {
            let command = Command {
                blobs: vec![vec![u8::try_from(index).unwrap(); size].into()],
                ..Command::default()
            };
            store.apply(index, command);
        }
        let header = Header {
            cluster: "c-1".to_owned(),
            index: 3,
            revision: 9,
            ..Header::default()
        };
        let chunks: Vec<Bytes> = chunks(&header, &store).collect();
        let (last, rest) = chunks.split_last().unwrap();
        assert!(rest.len() == 4 && rest.iter().all(|chunk| chunk.len() == CHUNK_BYTES));
        assert!(last.len() < CHUNK_BYTES);
        let mut check = ChecksumVerifier::default();
        chunks.iter().for_each(|chunk| check.push(chunk));
        let whole = chunks.concat();
        assert_eq!(check.finish(), Ok(whole.len() as u64));
        let (read, _) = decode_checkpoint(&whole).unwrap();
        assert_eq!(read.snapshot().blobs().count(), 3);
    }
}
