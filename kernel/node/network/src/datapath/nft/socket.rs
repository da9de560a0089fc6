//! Netlink socket for nf_tables: sends batches and reads errors.
//!
//! The kernel applies a batch while it is sent, so all answers are available when sending returns; nothing here waits.
use super::{
    batch::Batch,
    message::{Received, attribute, messages},
};
use std::{
    io,
    os::fd::{AsFd, OwnedFd},
};

/// Maximum size of a batch: far above what the limits of the world `network` permit.
const MAX_BATCH_BYTES: usize = 512 << 20;

/// Receive buffer for the kernel's answers: at most one small message for each message of a batch.
const RECEIVE_BUFFER: usize = 16 << 20;

/// Maximum number of datagrams read for one answer: more than there can be, so that reading always ends.
const MAX_DATAGRAMS: usize = 2_000_000;

const ERROR: u16 = 2;
const CAPPED: u16 = 0x100;

/// An error that the kernel returned for a batch.
#[derive(Debug)]
pub(in crate::datapath) struct Refusal {
    /// Origin of the refused message, if it has one.
    pub(in crate::datapath) origin: Option<u32>,
    pub(in crate::datapath) what: String,
    pub(in crate::datapath) code: i32,
    /// The kernel's own error text, if any.
    pub(in crate::datapath) words: String,
}

#[derive(Debug)]
pub(in crate::datapath) enum SendError {
    /// Nothing was applied.
    Refused(Refusal),
    /// Another program has changed a table meanwhile; nothing was applied.
    Raced,
    TooLarge(usize),
    /// It is unknown whether the batch was applied.
    Unknown,
    Io(io::Error),
}

impl SendError {
    /// Returns whether the table may differ from the known state.
    pub(in crate::datapath) fn may_be_out_of_sync(&self) -> bool {
        match self {
            SendError::Refused(refusal) => matches!(refusal.code, libc::ENOENT | libc::EEXIST | libc::EBUSY),
            SendError::Unknown => true,
            _ => false,
        }
    }
}

impl From<SendError> for io::Error {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Io(error) => error,
            SendError::Refused(refusal) => {
                let cause = io::Error::from_raw_os_error(refusal.code);
                io::Error::other(format!("the kernel refused {}: {cause}", refusal.what))
            }
            SendError::Raced | SendError::TooLarge(_) | SendError::Unknown => {
                io::Error::other("the kernel did not confirm the change")
            }
        }
    }
}

/// A socket in the network namespace that the thread was in when it was opened.
pub(in crate::datapath) struct Socket {
    pub(super) socket: rtnetlink::sys::Socket,
    /// The socket's netlink address, which the notifications of its changes name.
    pub(in crate::datapath) port: u32,
    send_room: usize,
    pub(super) sequence: u32,
    buffer: Vec<u8>,
}

impl Socket {
    pub(in crate::datapath) fn open() -> io::Result<Self> {
        let socket = rtnetlink::sys::Socket::new(libc::NETLINK_NETFILTER)?;
        let port = socket.bind_auto()?.port_number();
        socket.set_cap_ack(true)?;
        socket.set_ext_ack(true)?;
        // Forcing the size needs CAP_NET_ADMIN. Without it the default size must do, and large batches are refused.
        let _ = rustix::net::sockopt::set_socket_recv_buffer_size_force(socket.as_fd(), RECEIVE_BUFFER);
        Ok(Socket {
            socket,
            port,
            send_room: 0,
            sequence: 0,
            buffer: vec![0; 1 << 17],
        })
    }

    /// Returns a copy of the socket's descriptor.
    pub(in crate::datapath) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.socket.as_fd().try_clone_to_owned()
    }

    /// Reads one datagram from the kernel, if there is one.
    pub(super) fn read(&mut self) -> io::Result<Option<&[u8]>> {
        loop {
            match self
                .socket
                .recv_from(&mut self.buffer, libc::MSG_DONTWAIT | libc::MSG_TRUNC)
            {
                // Any process may send to this socket; only the kernel has port 0.
                Ok((_, from)) if from.port_number() != 0 => {}
                Ok((length, _)) if length > self.buffer.len() => return Err(io::ErrorKind::InvalidData.into()),
                Ok((length, _)) => return Ok(Some(&self.buffer[..length])),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }

    /// Discards unread parts of earlier answers.
    pub(super) fn drain(&mut self) {
        for _ in 0..MAX_DATAGRAMS {
            if let Ok(None) = self.read() {
                return;
            }
        }
    }

    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        loop {
            match self.socket.send(bytes, 0) {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Submits a batch.
    pub(in crate::datapath) fn submit(&mut self, batch: &mut Batch) -> Result<(), SendError> {
        let length = batch.finish().len();
        if length > MAX_BATCH_BYTES {
            return Err(SendError::TooLarge(length));
        }
        if length + 4096 > self.send_room {
            let room = (length + 4096).next_multiple_of(1 << 20);
            rustix::net::sockopt::set_socket_send_buffer_size_force(self.socket.as_fd(), room)
                .map_err(|error| SendError::Io(error.into()))?;
            self.send_room = room;
        }
        self.drain();
        let bytes = batch.bytes();
        match self.send(bytes) {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => return Err(SendError::TooLarge(length)),
            Err(error) => return Err(SendError::Io(error)),
        }
        self.outcome(batch)
    }

    fn outcome(&mut self, batch: &Batch) -> Result<(), SendError> {
        let mut first_refusal = None::<Refusal>;
        let mut confirmed = false;

        for _ in 0..MAX_DATAGRAMS {
            match self.read() {
                Ok(Some(datagram)) => {
                    for received in messages(datagram).filter(|received| received.kind == ERROR) {
                        let code = code(&received);
                        if code == 0 {
                            confirmed |= received.sequence == batch.last();
                        } else if first_refusal.is_none() {
                            first_refusal = Some(refusal(batch, &received, code));
                        }
                    }
                }
                Ok(None) => break,
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => {
                    self.drain();
                    return Err(SendError::Unknown);
                }
                Err(error) => return Err(SendError::Io(error)),
            }
        }

        match first_refusal {
            Some(refusal) if refusal.code == libc::ERESTART => Err(SendError::Raced),
            Some(refusal) => Err(SendError::Refused(refusal)),
            None if confirmed => Ok(()),
            None => Err(SendError::Unknown),
        }
    }
}

/// Returns the error code of an error message; 0: success.
pub(super) fn code(received: &Received<'_>) -> i32 {
    let bytes = received.body.get(..4).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(libc::EPROTO, |bytes| -i32::from_ne_bytes(bytes))
}

fn refusal(batch: &Batch, received: &Received<'_>, code: i32) -> Refusal {
    // The code and the header of the refused message. Attributes follow directly if the message itself was left out.
    let more = if received.flags & CAPPED != 0 {
        received.body.get(20..).unwrap_or_default()
    } else {
        &[]
    };
    let words = attribute(more, 1).unwrap_or_default();
    let offset = attribute(more, 2)
        .and_then(|bytes| Some(u32::from_ne_bytes(bytes.try_into().ok()?)))
        .unwrap_or(0);
    Refusal {
        origin: batch.origin_at(received.sequence, usize::try_from(offset).unwrap_or(0)),
        what: batch.describe(received.sequence),
        code,
        words: String::from_utf8_lossy(words).trim_end_matches('\0').to_owned(),
    }
}
