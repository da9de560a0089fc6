//! The frames between agent, supervisor and worker, on Unix stream sockets.
//!
//! A frame is the length of its text in four bytes, a byte for its kind, and the text. A descriptor travels with the
//! frame's first byte. Builds of different versions talk to each other, so kinds keep their numbers, and unknown ones are
//! skipped.
use crate::rows::{Changes, Entry};
use bytes::{Buf, BufMut, BytesMut};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use std::{
    collections::VecDeque,
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    sync::Arc,
};

const HEADER: usize = 5;

/// Limit of a frame's text, in bytes.
const MAX_TEXT: usize = 64 << 20;

/// Limit of the descriptors that have arrived without a frame for them.
const MAX_DESCRIPTORS: usize = 8;

/// Bytes that are read at once, and that a buffer keeps while it is empty.
const CHUNK: usize = 16 << 10;

/// The kinds of the frames that a [`Frame::Changes`] consists of.
const SET: u8 = 1;
const SET_WITH_DESCRIPTOR: u8 = 2;
const REMOVE: u8 = 3;
const COMMIT: u8 = 4;

/// A [`Frame::Hold`] is three frames: the row [`HELD_ROW`] with the descriptor, this kind, and the row's removal. An older reader
/// so closes the descriptor. With a frame that it does not know, it would give the descriptor to the next row.
const HOLD: u8 = 18;
const HELD_ROW: &str = "held";

/// A message.
pub enum Frame {
    /// To the worker: changed rows. From the supervisor, after [`Frame::Attach`]: all rows.
    Changes(Changes),
    /// The sender is an agent, and wants the rows and all later reports.
    Attach,
    /// A question to the worker, and its answers and events. The supervisor does not read them.
    Question(String),
    Report(String),
    /// The worker's state. The supervisor keeps the last one for the next agent, and passes it to retired workers.
    State(String),
    /// Lines of the log.
    Log(String),
    /// Why no worker runs.
    Failed(String),
    /// The worker serves all but the overlay, which only one process at a time may run.
    Ready,
    /// The worker may start the overlay.
    Proceed,
    /// A successor has the sockets. The worker stops the overlay, accepts no more, and ends with its last connection.
    Retire,
    /// The overlay has stopped.
    Retired,
    /// The data plane must end now.
    Stop,
    /// The supervisor checks that the worker still serves, which sends this back.
    Ping,
    /// No agent is connected. The supervisor repeats this before each ping.
    WithoutAgent,
    /// No worker will answer the questions so far.
    Unanswered,
    /// The supervisor keeps this descriptor open, in place of the previous one. It passes the descriptor to each agent that
    /// attaches, which sends it back. So an older agent, which could not replace the descriptor, closes it.
    Hold(Arc<OwnedFd>),
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Assembles the frames of one connection.
#[derive(Default)]
pub struct FrameReader {
    buffer: BytesMut,
    descriptors: VecDeque<OwnedFd>,
    /// The changes before their commit. A sender that ends among them changes nothing.
    changes: Changes,
    refuses_changes: bool,
}

impl FrameReader {
    /// Returns a reader of the frames of a worker, which must not be able to fill the memory of a root process.
    pub fn without_changes() -> Self {
        FrameReader {
            refuses_changes: true,
            ..Self::default()
        }
    }

    /// Returns the next frame. After `WouldBlock` it can be called again; the end of the stream is `UnexpectedEof`.
    pub fn read(&mut self, socket: &UnixStream) -> io::Result<Frame> {
        loop {
            match self.next_text()? {
                Some((kind, text)) => {
                    if let Some(frame) = self.decode(kind, text)? {
                        return Ok(frame);
                    }
                }
                None => self.receive(socket)?,
            }
        }
    }

    fn receive(&mut self, socket: &UnixStream) -> io::Result<()> {
        let mut bytes = [0; CHUNK];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let received = rustix::io::retry_on_intr(|| {
            let mut slices = [IoSliceMut::new(&mut bytes)];
            recvmsg(socket, &mut slices, &mut control, RecvFlags::CMSG_CLOEXEC)
        })?;
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                self.descriptors.extend(descriptors);
            }
        }
        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if self.descriptors.len() > MAX_DESCRIPTORS {
            return Err(invalid("too many descriptors"));
        }
        self.buffer.extend_from_slice(&bytes[..received.bytes]);
        Ok(())
    }

    fn next_text(&mut self) -> io::Result<Option<(u8, String)>> {
        let Some(&[length @ .., kind]) = self.buffer.first_chunk::<HEADER>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_TEXT {
            return Err(invalid("a frame is too long"));
        }
        let Some(text) = self.buffer.get(HEADER..HEADER + length) else {
            return Ok(None);
        };
        let text = String::from_utf8(text.to_vec()).map_err(|_| invalid("a frame is not UTF-8"))?;
        self.buffer.advance(HEADER + length);
        if self.buffer.is_empty() && length > CHUNK {
            self.buffer = BytesMut::new();
        }
        Ok(Some((kind, text)))
    }

    fn decode(&mut self, kind: u8, text: String) -> io::Result<Option<Frame>> {
        Ok(Some(match kind {
            SET..=COMMIT if self.refuses_changes => return Err(invalid("the sender may not change rows")),
            SET | SET_WITH_DESCRIPTOR => {
                let (name, value) = text.split_once('\n').ok_or_else(|| invalid("a row has no value"))?;
                let descriptor = (kind == SET_WITH_DESCRIPTOR).then(|| self.descriptors.pop_front());
                let descriptor = descriptor.map(|one| one.ok_or_else(|| invalid("a row's descriptor is missing")));
                let value = value.into();
                let descriptor = descriptor.transpose()?.map(Arc::new);
                let row = Entry { value, descriptor };
                self.changes.rows.insert(name.to_owned(), Some(row));
                return Ok(None);
            }
            REMOVE => {
                self.changes.rows.insert(text, None);
                return Ok(None);
            }
            COMMIT => Frame::Changes(std::mem::take(&mut self.changes)),
            5 => Frame::Attach,
            6 => Frame::Question(text),
            7 => Frame::Report(text),
            8 => Frame::State(text),
            9 => Frame::Log(text),
            10 => Frame::Failed(text),
            11 => Frame::Ready,
            12 => Frame::Proceed,
            13 => Frame::Retire,
            14 => Frame::Retired,
            15 => Frame::Stop,
            16 => Frame::Ping,
            17 => Frame::Unanswered,
            19 => Frame::WithoutAgent,
            HOLD => {
                let row = self.changes.rows.remove(HELD_ROW).flatten();
                return Ok(row.and_then(|row| row.descriptor).map(Frame::Hold));
            }
            _ => return Ok(None),
        }))
    }
}

/// The frames that a connection has not accepted yet.
#[derive(Default)]
pub struct FrameWriter {
    /// Each with the descriptor of its first frame.
    chunks: VecDeque<(BytesMut, Option<Arc<OwnedFd>>)>,
    bytes: usize,
}

impl FrameWriter {
    pub fn push(&mut self, frame: &Frame) {
        let (kind, text) = match frame {
            Frame::Changes(changes) => {
                self.push_rows(changes);
                (COMMIT, "")
            }
            Frame::Attach => (5, ""),
            Frame::Question(text) => (6, &**text),
            Frame::Report(text) => (7, &**text),
            Frame::State(text) => (8, &**text),
            Frame::Log(text) => (9, &**text),
            Frame::Failed(text) => (10, &**text),
            Frame::Ready => (11, ""),
            Frame::Proceed => (12, ""),
            Frame::Retire => (13, ""),
            Frame::Retired => (14, ""),
            Frame::Stop => (15, ""),
            Frame::Ping => (16, ""),
            Frame::Unanswered => (17, ""),
            Frame::WithoutAgent => (19, ""),
            Frame::Hold(descriptor) => {
                self.push_text(SET_WITH_DESCRIPTOR, &[HELD_ROW, "\n"], Some(descriptor.clone()));
                self.push_text(HOLD, &[], None);
                (REMOVE, HELD_ROW)
            }
        };
        self.push_text(kind, &[text], None);
    }

    fn push_rows(&mut self, changes: &Changes) {
        for (name, row) in &changes.rows {
            match row {
                Some(Entry { value, descriptor }) => {
                    let kind = if descriptor.is_some() { SET_WITH_DESCRIPTOR } else { SET };
                    self.push_text(kind, &[name, "\n", value], descriptor.clone());
                }
                None => self.push_text(REMOVE, &[name], None),
            }
        }
    }

    fn push_text(&mut self, kind: u8, parts: &[&str], descriptor: Option<Arc<OwnedFd>>) {
        if descriptor.is_some() || self.chunks.back().is_none_or(|(bytes, _)| bytes.len() >= CHUNK) {
            self.chunks.push_back((BytesMut::new(), descriptor));
        }
        let Some((bytes, _)) = self.chunks.back_mut() else {
            return;
        };
        let length: usize = parts.iter().map(|part| part.len()).sum();
        bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
        self.bytes += HEADER + length;
        bytes.put_u8(kind);
        parts.iter().for_each(|part| bytes.put_slice(part.as_bytes()));
    }

    /// Returns the size of the frames.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Writes all frames. After `WouldBlock` it can be called again.
    pub fn flush(&mut self, socket: &UnixStream) -> io::Result<()> {
        while let Some((bytes, descriptor)) = self.chunks.front_mut() {
            let descriptors = Vec::from_iter(descriptor.as_deref().map(AsFd::as_fd));
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            if !descriptors.is_empty() {
                control.push(SendAncillaryMessage::ScmRights(&descriptors));
            }
            let send = || sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL);
            let sent = rustix::io::retry_on_intr(send)?;
            bytes.advance(sent);
            self.bytes -= sent;
            *descriptor = None;
            if bytes.is_empty() {
                self.chunks.pop_front();
            }
        }
        Ok(())
    }
}

/// Writes a frame to a blocking socket.
pub fn write(socket: &UnixStream, frame: &Frame) -> io::Result<()> {
    let mut writer = FrameWriter::default();
    writer.push(frame);
    writer.flush(socket)
}

#[cfg(test)]
#[path = "frame_tests.rs"]
mod tests;
