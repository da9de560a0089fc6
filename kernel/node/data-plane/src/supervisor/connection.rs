//! A connection of the supervisor. It never blocks, so a stopped agent or worker holds up nothing else.
use crate::frame::{Frame, FrameReader, FrameWriter};
use rustix::event::{PollFd, PollFlags};
use std::{
    io,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

/// A connection whose other end leaves frames unread for this long is closed, which bounds their memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Connection {
    socket: UnixStream,
    reader: FrameReader,
    writer: FrameWriter,
    /// Since when the socket accepts nothing.
    stalled_since: Option<Instant>,
    pub is_closed: bool,
}

impl Connection {
    pub fn new(socket: UnixStream, reader: FrameReader) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Connection {
            socket,
            reader,
            writer: FrameWriter::default(),
            stalled_since: None,
            is_closed: false,
        })
    }

    pub fn socket(&self) -> &UnixStream {
        &self.socket
    }

    pub fn send(&mut self, frame: &Frame) {
        self.writer.push(frame);
    }

    /// Returns the next frame that has arrived.
    pub fn receive(&mut self) -> Option<Frame> {
        let read = self.reader.read(&self.socket);
        read.inspect_err(|error| self.is_closed |= error.kind() != io::ErrorKind::WouldBlock)
            .ok()
    }

    /// Writes what the socket accepts. `is_writable` says that it has made room.
    pub fn flush(&mut self, is_writable: bool) {
        if is_writable {
            self.stalled_since = None;
        }
        match self.writer.flush(&self.socket) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.is_closed |= self.stalled_since.get_or_insert_with(Instant::now).elapsed() >= STALL_TIMEOUT;
            }
            // After an error the connection ends once its remaining frames were read.
            _ => (self.writer, self.stalled_since) = (FrameWriter::default(), None),
        }
    }

    /// Returns the time at which a stalled connection is closed.
    pub fn due(&self) -> Option<Instant> {
        self.stalled_since.map(|since| since + STALL_TIMEOUT)
    }

    pub fn interest(&self) -> PollFd<'_> {
        let mut flags = PollFlags::IN;
        flags.set(PollFlags::OUT, !self.writer.is_empty());
        PollFd::new(&self.socket, flags)
    }
}
