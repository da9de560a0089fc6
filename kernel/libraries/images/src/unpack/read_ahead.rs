//! Decompresses a layer on a thread of its own, in large pieces, while the caller creates its files.

use std::{
    io::{self, Cursor, Read},
    sync::mpsc::{Receiver, sync_channel},
    thread,
};

const CHUNK: usize = 256 << 10;

/// Chunks that wait for the caller.
const QUEUE_CAPACITY: usize = 8;

/// The thread ends after this is dropped, once its source has delivered a further chunk.
pub(super) struct ReadAhead {
    chunks: Receiver<io::Result<Vec<u8>>>,
    current: Cursor<Vec<u8>>,
    /// A chunk that is not full is the last one.
    is_last: bool,
}

impl ReadAhead {
    pub(super) fn start(mut source: Box<dyn Read + Send>) -> io::Result<Self> {
        let (sender, chunks) = sync_channel(QUEUE_CAPACITY);
        thread::Builder::new().name("decompress".to_owned()).spawn(move || {
            loop {
                let mut chunk = Vec::with_capacity(CHUNK);
                let read = source.by_ref().take(CHUNK as u64).read_to_end(&mut chunk);
                let has_more = matches!(read, Ok(CHUNK));
                if sender.send(read.map(|_| chunk)).is_err() || !has_more {
                    return;
                }
            }
        })?;
        Ok(Self {
            chunks,
            current: Cursor::default(),
            is_last: false,
        })
    }
}

impl Read for ReadAhead {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 && !self.is_last {
            let chunk = self.chunks.recv().map_err(io::Error::other)??;
            self.is_last = chunk.len() < CHUNK;
            self.current = Cursor::new(chunk);
        }
        self.current.read(buffer)
    }
}
