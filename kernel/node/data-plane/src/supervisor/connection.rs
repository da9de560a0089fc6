//! A connection of the supervisor. It never blocks, so a stopped agent or worker holds up nothing else.
use crate::frame::{Frame, FrameReader, FrameWriter};
use rustix::event::{PollFd, PollFlags};
use std::{io, os::unix::net::UnixStream};

/// With this many bytes unread by the other end, logs and reports for it are dropped.
const MAX_BYTES_FOR_REPORTS: usize = 1 << 20;

/// With this many, the connection is closed.
const MAX_BYTES: usize = 512 << 20;

pub struct Connection {
    socket: UnixStream,
    reader: FrameReader,
    writer: FrameWriter,
    pub is_closed: bool,
}

impl Connection {
    pub fn new(socket: UnixStream, reader: FrameReader) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Connection {
            socket,
            reader,
            writer: FrameWriter::default(),
            is_closed: false,
        })
    }

    pub fn socket(&self) -> &UnixStream {
        &self.socket
    }

    pub fn send(&mut self, frame: &Frame) {
        if self.writer.bytes() < MAX_BYTES_FOR_REPORTS || !matches!(frame, Frame::Log(_) | Frame::Report(_)) {
            self.writer.push(frame);
        }
        self.is_closed |= self.writer.bytes() > MAX_BYTES;
    }

    /// Returns the next frame that has arrived.
    pub fn receive(&mut self) -> Option<Frame> {
        let read = self.reader.read(&self.socket);
        read.inspect_err(|error| self.is_closed |= error.kind() != io::ErrorKind::WouldBlock)
            .ok()
    }

    /// Writes what the socket accepts.
    pub fn flush(&mut self) {
        let flushed = self.writer.flush(&self.socket);
        if flushed.is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock) {
            // The connection ends once its remaining frames were read.
            self.writer = FrameWriter::default();
        }
    }

    pub fn interest(&self) -> PollFd<'_> {
        let mut flags = PollFlags::IN;
        flags.set(PollFlags::OUT, self.writer.bytes() > 0);
        PollFd::new(&self.socket, flags)
    }
}
